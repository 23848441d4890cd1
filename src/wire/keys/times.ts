import {
  bool,
  list,
  message,
  type MessageType,
  optional,
  packed,
  uint,
  unlessZero,
  uintItem,
} from '../encoding/codec.ts'

/** A leader appends no write more than this many milliseconds after its last timestamp. */
export const STAMP_VALID_MS = 1500

/** The maximum number of revisions in a query, and of spans in a response. */
export const MAX_TIME_SPANS = 1000

/** Consecutive revisions, and the period in which all of them were written, in Unix milliseconds. */
export interface TimeSpan {
  readonly firstRevision: number
  readonly lastRevision: number
  /** The time that is shown for these revisions. */
  readonly earliestMs: number
  readonly latestMs: number
}

/** True if the revisions may have been written more than two seconds after the time that is shown for them. */
export function isApproximate({ earliestMs, latestMs }: TimeSpan): boolean {
  return latestMs - earliestMs > 2000
}

/** The year 10000. The table could not encode times that are far beyond it. */
const MAX_TIME_MS = Date.UTC(10_000, 0)

/** Validates a span from another cluster or from a file. It may be empty. */
export function isValidSpan({ firstRevision, lastRevision, earliestMs, latestMs }: TimeSpan): boolean {
  return (
    firstRevision > 0 && firstRevision <= lastRevision + 1 && earliestMs <= latestMs && latestMs < MAX_TIME_MS
  )
}

/** Finds a revision's span among spans in ascending order. */
export function spanOf<Span extends Pick<TimeSpan, 'firstRevision' | 'lastRevision'>>(
  spans: readonly Span[],
  revision: number,
): Span | undefined {
  let [low, high] = [0, spans.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (spans[middle]!.lastRevision < revision) low = middle + 1
    else high = middle
  }
  const span = spans[low]
  return span !== undefined && span.firstRevision <= revision ? span : undefined
}

/** The store's position at a time. It may have been compacted since. */
export interface PointInTime {
  /** The revision to read. It includes the changes that are shown with this very time, unless that is approximate. */
  readonly revision: number
  /** The last revision that was certainly written before the time. All changes since the time come after it. */
  readonly revisionBefore: number
  /** The changes around this time have approximate or unknown times, so the store may have been further ahead. */
  readonly isApproximate: boolean
  /** A leader's clock was set back, so the time occurred more than once. This is the likeliest occurrence. */
  readonly isAmbiguous: boolean
}

/** A query of the table of times. */
export interface TimesQuery {
  /** Requests the spans of these revisions. */
  readonly revisions: readonly number[]
  /** Instead of `revisions`: requests a page of all spans, from the one with this revision on. */
  readonly fromRevision?: number | undefined
  /** Requests the store's position at this Unix time in milliseconds. */
  readonly atMs?: number | undefined
}

export interface TimesResult {
  /** In ascending order. The time of a revision that is in none of them is unknown. */
  readonly spans: readonly TimeSpan[]
  /** Undefined without `atMs`, or if that precedes all known times. */
  readonly point?: PointInTime | undefined
  /** With `atMs`: the earliest time whose revisions are not compacted. Undefined if no such time is known. */
  readonly earliestMs?: number | undefined
  readonly compactedRevision: number
}

export const timeSpan: MessageType<TimeSpan> = message<TimeSpan>({
  firstRevision: [1, uint],
  lastRevision: [2, uint],
  earliestMs: [3, uint],
  latestMs: [4, uint],
})

export const timesQuery: MessageType<TimesQuery> = message<TimesQuery>({
  revisions: [1, packed(uintItem, 'revisions')],
  fromRevision: [2, unlessZero(uint)],
  atMs: [3, optional(uint)],
})

const pointInTime = message<PointInTime>({
  revision: [1, uint],
  revisionBefore: [2, uint],
  isApproximate: [3, bool],
  isAmbiguous: [4, bool],
})

export const timesResult: MessageType<TimesResult> = message<TimesResult>({
  spans: [1, list(timeSpan, 'spans')],
  point: [2, optional(pointInTime)],
  earliestMs: [3, unlessZero(uint)],
  compactedRevision: [4, uint],
})
