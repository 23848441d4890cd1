import type { KeyRange } from '../../wire/keys/range.ts'
import type { Permission } from '../../wire/access/access-control.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import { partitionPoint } from '../../common/binary-search.ts'

/**
 * The keys in [`from`, `to`), as latin1 strings, which sort like the bytes. Without `to`, the span has no upper
 * bound.
 */
interface Span {
  readonly from: string
  readonly to: string | undefined
}

/**
 * The keys that a user may read or write. Adjacent ranges are merged, so two permissions together allow a range that
 * spans both.
 */
export class KeyRangeSet {
  readonly #spans: readonly Span[]
  /** The same spans as bytes. */
  readonly #bounds: readonly (readonly [from: Uint8Array, to: Uint8Array | undefined])[]

  constructor(permissions: readonly Permission[]) {
    const spans = permissions.map(({ from, to }): Span => ({
      from: keyString(from),
      to: to.length === 0 ? undefined : keyString(to),
    }))
    this.#spans = mergeSpans(spans.sort((a, b) => (a.from < b.from ? -1 : a.from > b.from ? 1 : 0)))
    this.#bounds = this.#spans.map(({ from, to }) => [
      Buffer.from(from, 'latin1'),
      to === undefined ? undefined : Buffer.from(to, 'latin1'),
    ])
  }

  /** True if the set contains a key. `compare` compares that key with another, which avoids copying it. */
  includes(compare: (key: Uint8Array) => number): boolean {
    // The ranges are sorted and disjoint, so only the last one that starts at or before the key can contain it.
    const low = partitionPoint(this.#bounds.length, (i) => compare(this.#bounds[i]![0]) >= 0)
    if (low === 0) return false
    const [, to] = this.#bounds[low - 1]!
    return to === undefined || compare(to) < 0
  }

  /** The parts of a range that are in the set, in order. */
  within(range: KeyRange): KeyRange[] {
    const isBefore = (key: Uint8Array, end: Uint8Array | undefined): boolean =>
      end === undefined || Buffer.compare(key, end) < 0
    return this.#bounds
      .map(([from, to]) => ({
        from: isBefore(from, range.from) ? range.from : from,
        to: to !== undefined && isBefore(to, range.to) ? to : range.to,
      }))
      .filter(({ from, to }) => isBefore(from, to))
  }

  /** True if the set contains every key in this range. */
  covers(range: KeyRange): boolean {
    const from = keyString(range.from)
    const to = range.to === undefined ? undefined : keyString(range.to)
    return this.#spans.some(
      (span) => span.from <= from && (span.to === undefined || (to !== undefined && to <= span.to)),
    )
  }
}

function mergeSpans(sorted: readonly Span[]): Span[] {
  const spans: Span[] = []
  for (const span of sorted) {
    const last = spans.at(-1)
    if (last === undefined || (last.to !== undefined && last.to < span.from)) spans.push(span)
    else if (last.to !== undefined && (span.to === undefined || span.to > last.to))
      spans[spans.length - 1] = { from: last.from, to: span.to }
  }
  return spans
}
