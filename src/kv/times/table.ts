import { type TimeSpan, isApproximate } from '../../wire/keys/times.ts'
import { Prefix, prefixBytes } from '../layout.ts'
import { ElementKind, SetHash } from '../set-hash.ts'
import type { StateChange, StateReader } from '../types.ts'
import { pageKey, TimePage } from './page.ts'
import type { TimeLimits } from '../limits.ts'

/**
 * A list of spans with a bounded size. It is thinned by the number of newer spans, and not by the time of day, so a
 * clock that jumps ahead destroys nothing, and a store with few writes keeps exact times for years.
 *
 * When a tier has too many pages, its two oldest become one page of the next tier. A checkpoint therefore usually
 * writes only the last page.
 */
export class TimeTable {
  readonly #limits: TimeLimits
  /** Oldest first, and so by descending tier. */
  readonly #pages: TimePage[] = []
  readonly #hash = new SetHash()
  /** The records that the next checkpoint writes or deletes, by their first revision. */
  readonly #dirty = new Map<number, Uint8Array | undefined>()

  constructor(limits: TimeLimits) {
    this.#limits = limits
  }

  /** @throws DamagedDataError */
  static async restore(reader: StateReader, limits: TimeLimits): Promise<TimeTable> {
    const table = new TimeTable(limits)
    for await (const records of reader.scan(prefixBytes(Prefix.Times)))
      for (const [key, record] of records) table.#splice(table.pages.length, 0, TimePage.decode(key, record))
    table.#dirty.clear()
    return table
  }

  get pages(): readonly TimePage[] {
    return this.#pages
  }

  get hash(): bigint {
    return this.#hash.value
  }

  /** Adds a span after all others. One that continues the last span, with the same time, extends it. */
  append(span: TimeSpan): void {
    this.appendAll([span])
  }

  /** Has the effect of `append` for each span, but does not encode the last page every time. */
  appendAll(added: readonly TimeSpan[]): void {
    if (added.length === 0) return
    let spans = this.#pages.at(-1)?.spans() ?? []
    for (const span of added) {
      const last = spans.at(-1)
      if (last !== undefined && continues(last, span)) spans[spans.length - 1] = union(last, span)
      else if (spans.length < this.#limits.spansPerPage) spans.push(span)
      else {
        this.#splice(-1, 1, new TimePage(0, spans), new TimePage(0, [span]))
        this.#thin()
        spans = [span]
      }
    }
    this.#splice(-1, 1, new TimePage(0, spans))
  }

  clear(): void {
    this.#splice(0, this.#pages.length)
  }

  /** The changes for the next checkpoint. */
  freeze(): StateChange[] {
    const changes = [...this.#dirty].map(([revision, record]): StateChange => [pageKey(revision), record])
    this.#dirty.clear()
    return changes
  }

  #thin(): void {
    const { spansPerPage, exactPages, pagesPerTier, maxTier } = this.#limits
    for (let tier = 0; tier <= maxTier; tier++) {
      const oldest = this.#pages.findIndex((page) => page.tier === tier)
      if (this.#pages[oldest + (tier === 0 ? exactPages : pagesPerTier)]?.tier !== tier) return
      const spans = this.#pages.slice(oldest, oldest + 2).flatMap((page) => page.spans())
      while (spans.length > spansPerPage) joinClosest(spans)
      this.#splice(oldest, 2, new TimePage(Math.min(tier + 1, maxTier), spans))
    }
  }

  #splice(start: number, count: number, ...added: TimePage[]): void {
    for (const { checksum, firstRevision } of this.#pages.splice(start, count, ...added)) {
      this.#hash.subtract(ElementKind.Times, checksum, 0, 0, 0, 0)
      this.#dirty.set(firstRevision, undefined)
    }
    for (const { checksum, firstRevision, record } of added) {
      this.#hash.add(ElementKind.Times, checksum, 0, 0, 0, 0)
      this.#dirty.set(firstRevision, record)
    }
  }
}

/** Joins the two neighbors with the shortest common period, so that pauses and jumps of the clock are blurred last. */
function joinClosest(spans: TimeSpan[]): void {
  let [closest, shortestMs] = [0, Infinity]
  for (let i = 0; i + 1 < spans.length; i++) {
    const { earliestMs, latestMs } = union(spans[i]!, spans[i + 1]!)
    if (latestMs - earliestMs < shortestMs) [closest, shortestMs] = [i, latestMs - earliestMs]
  }
  spans.splice(closest, 2, union(spans[closest]!, spans[closest + 1]!))
}

function continues(older: TimeSpan, newer: TimeSpan): boolean {
  return (
    older.lastRevision + 1 === newer.firstRevision &&
    older.earliestMs === newer.earliestMs &&
    isApproximate(older) === isApproximate(newer)
  )
}

function union(older: TimeSpan, newer: TimeSpan): TimeSpan {
  return {
    firstRevision: older.firstRevision,
    lastRevision: newer.lastRevision,
    earliestMs: Math.min(older.earliestMs, newer.earliestMs),
    latestMs: Math.max(older.latestMs, newer.latestMs),
  }
}
