import type { KeyRange } from '../wire/keys/range.ts'
import { keyString, lowerBound } from '../wire/keys/transaction.ts'
import type { Step } from '../wire/types.ts'
import type { KeySpace } from './key-space.ts'
import type { KeyEntry } from './types.ts'
import { partitionPoint } from '../common/binary-search.ts'
import { type LongWork, Cost } from './long-work.ts'

type PutStep = Extract<Step, { readonly type: 'put' }>

/** Stands in for a lease that the transaction has yet to grant. No real lease has this id. */
const FUTURE_LEASE = 1n << 64n

/**
 * The keys as they would be after some of a transaction's steps, without changing them. A valid transaction never
 * puts a key twice, and never puts a key that it deletes.
 */
export class DryRun {
  /** Sorted, with an existing key between any two. A range may extend over keys that do not exist. */
  readonly deletes: KeyRange[] = []
  readonly #keys: KeySpace
  readonly #revision: number
  /** Sorted by key. */
  readonly #puts: [name: string, step: PutStep, cell: number, after: KeyEntry][] = []

  /** @param revision the revision of the transaction's changes */
  constructor(keys: KeySpace, revision: number) {
    this.#keys = keys
    this.#revision = revision
  }

  get puts(): PutStep[] {
    return this.#puts.map(([, step]) => step)
  }

  put(step: PutStep): void {
    const name = keyString(step.key)
    const cell = this.#keys.find(step.key)
    this.#puts.splice(lowerBound(this.#puts, name), 0, [name, step, cell, this.#entryAfter(step, cell)])
  }

  delete({ from, to }: KeyRange): void {
    if (!isBefore(from, to)) return
    // A condition then passes no more deletes than keys, however many steps delete nothing or adjacent keys.
    const start = this.#firstKeyFrom(from)
    if (start === undefined || !isBefore(start, to)) return
    from = start
    to &&= this.#firstKeyFrom(to)
    const first = partitionPoint(this.deletes.length, (i) => !isAtOrBefore(from, this.deletes[i]!.to))
    let next = first
    for (; next < this.deletes.length && isAtOrBefore(this.deletes[next]!.from, to); next++) {
      const other = this.deletes[next]!
      if (isBefore(other.from, from)) from = other.from
      if (to !== undefined && isBefore(to, other.to)) to = other.to
    }
    this.deletes.splice(first, next - first, { from, to })
  }

  #firstKeyFrom(from: Uint8Array): Uint8Array | undefined {
    const [cell] = this.#keys.firstOf({ from, to: undefined }, 1)
    return cell === undefined ? undefined : this.#keys.key(cell)
  }

  /**
   * Like `KeySpace.every`, in no particular order. It visits an entry for each key that the steps have put, and the
   * cell of each that they have not changed.
   */
  *every(range: KeyRange, visit: (key: KeyEntry | number) => boolean): LongWork<boolean> {
    const end = range.to === undefined ? this.#puts.length : lowerBound(this.#puts, keyString(range.to))
    const replaced = new Set<number>()
    for (let i = lowerBound(this.#puts, keyString(range.from)); i < end; i++) {
      const [, , cell, after] = this.#puts[i]!
      if (cell !== 0) replaced.add(cell)
      if (!visit(after)) return false
      this.#keys.work.total += Cost.cell
      if (this.#keys.work.isSliceSpent) yield
    }
    for (const part of this.#undeleted(range))
      if (!(yield* this.#keys.every(part, (cell) => replaced.has(cell) || visit(cell)))) return false
    return true
  }

  #entryAfter({ key, value, lease = 0n, ttlMs }: PutStep, cell: number): KeyEntry {
    const before = cell === 0 ? undefined : this.#keys.metadata(cell)
    return {
      key,
      value,
      createRevision: before?.createRevision ?? this.#revision,
      modRevision: this.#revision,
      version: (before?.version ?? 0) + 1,
      lease: ttlMs ? FUTURE_LEASE : lease,
    }
  }

  *#undeleted({ from, to }: KeyRange): Iterable<KeyRange> {
    for (let i = this.#firstDeleteEndingAfter(from); i < this.deletes.length; i++) {
      const deleted = this.deletes[i]!
      if (!isBefore(deleted.from, to)) break
      if (isBefore(from, deleted.from)) yield { from, to: deleted.from }
      if (deleted.to === undefined) return
      from = deleted.to
    }
    if (isBefore(from, to)) yield { from, to }
  }

  #firstDeleteEndingAfter(key: Uint8Array): number {
    return partitionPoint(this.deletes.length, (i) => !isBefore(key, this.deletes[i]!.to))
  }
}

function isBefore(key: Uint8Array, end: Uint8Array | undefined): boolean {
  return end === undefined || Buffer.compare(key, end) < 0
}

function isAtOrBefore(key: Uint8Array, end: Uint8Array | undefined): boolean {
  return end === undefined || Buffer.compare(key, end) <= 0
}
