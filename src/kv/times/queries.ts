import { rateTimes } from '../../common/time-order.ts'
import {
  isApproximate,
  MAX_TIME_SPANS,
  type PointInTime,
  spanOf,
  type TimeSpan,
  type TimesQuery,
  type TimesResult,
} from '../../wire/keys/times.ts'
import type { Lineage } from '../history/lineage.ts'
import type { TimePage } from './page.ts'

/** A recorded time that is this far ahead of the leader's clock is taken for a mistake. A wrong time zone is less. */
const MAX_AHEAD_MS = 24 * 3_600_000

/** The times of a store at one applied index. */
export interface TimesView {
  readonly pages: readonly TimePage[]
  /** The span that follows the pages. */
  readonly open: TimeSpan | undefined
  /** The time of the last stamp. */
  readonly nowMs: number | undefined
  /** The revision of the last change. */
  readonly revision: number
  readonly compactedRevision: number
  readonly lineage: Lineage
  /** If true, later changes may have been made, but not have arrived yet. */
  readonly isStandby?: boolean
}

export function queryTimes(view: TimesView, { revisions, fromRevision, atMs }: TimesQuery): TimesResult {
  const { compactedRevision } = view
  const spans =
    fromRevision === undefined ? spansOf(view, revisions) : spansFrom(view, fromRevision, MAX_TIME_SPANS)
  if (atMs === undefined) return { spans, compactedRevision }
  return { spans, compactedRevision, point: pointAt(view, atMs), earliestMs: earliestReadable(view) }
}

function spansOf({ pages, open }: TimesView, revisions: readonly number[]): TimeSpan[] {
  const found: TimeSpan[] = []
  let decoded: readonly TimeSpan[] = []
  for (const revision of revisions.toSorted((a, b) => a - b)) {
    if (revision > (decoded.at(-1)?.lastRevision ?? 0)) decoded = spanOf(pages, revision)?.spans() ?? []
    const span = spanOf(decoded, revision) ?? (open && spanOf([open], revision))
    if (span !== undefined && span !== found.at(-1)) found.push(span)
  }
  return found
}

function spansFrom({ pages, open }: TimesView, revision: number, limit: number): TimeSpan[] {
  const isWanted = ({ lastRevision }: TimeSpan | TimePage): boolean => lastRevision >= revision
  const found: TimeSpan[] = []
  for (const page of pages)
    if (isWanted(page) && found.length < limit) found.push(...page.spans().filter(isWanted))
  if (open !== undefined && isWanted(open)) found.push(open)
  return found.slice(0, limit)
}

/** The last change before a restore or a promotion may be compacted, while its state is still readable after the gap. */
function readableAs({ lineage, compactedRevision }: TimesView, revision: number): number {
  const isSameState = lineage.ordinal(revision) === lineage.ordinal(compactedRevision)
  return isSameState ? lineage.beyondGap(compactedRevision) : revision
}

function earliestReadable(view: TimesView): number | undefined {
  const { lineage, compactedRevision } = view
  const oldestChange = lineage.revisionOf(lineage.ordinal(compactedRevision))
  const [span] = spansFrom(view, oldestChange, 1)
  if (span === undefined) return undefined
  return span.firstRevision > oldestChange ? span.earliestMs : span.latestMs + 1
}

/**
 * Finds the two neighboring spans between which the clock passed a time. If a clock was ever set back, there can be
 * several such pairs. The closest pair wins, because a wide one is more likely the jump itself.
 */
function pointAt(view: TimesView, atMs: number): PointInTime | undefined {
  const { pages, open, nowMs = atMs, revision } = view
  // The inner spans of a page do not matter if all are on the same side of the time.
  const spans = pages.flatMap((page) =>
    page.minMs <= atMs && atMs <= page.maxMs ? page.spans() : [page.first, page.last],
  )
  if (open !== undefined) spans.push(open)
  const nextMs = (i: number): number => spans[i + 1]?.earliestMs ?? Math.max(nowMs, atMs + 1)
  const widthOf = (i: number): number => nextMs(i) - spans[i]!.earliestMs
  const passes = [...spans.keys()].filter((i) => spans[i]!.earliestMs <= atMs && atMs < nextMs(i))
  if (passes.length === 0) return undefined
  // A standby's own clock says nothing about its source's.
  const lastStamp = view.isStandby === true || view.nowMs === undefined ? [] : [view.nowMs]
  const maxMs = Math.max(nowMs, atMs) + MAX_AHEAD_MS
  const ratings = rateTimes([...spans.map(({ earliestMs }) => earliestMs), ...lastStamp], maxMs)
  const isDisputed = (i: number): boolean => i < spans.length && ratings[i] !== 'sound'
  const chosen = passes.reduce((best, i) => (widthOf(i) <= widthOf(best) ? i : best))
  // The time may also have occurred before the first span.
  const rivals = [-1, ...passes].filter((i) => i !== chosen && atMs < nextMs(i))
  const span = spans[chosen]!
  const includesTime = (i: number): boolean =>
    i >= 0 && spans[i]!.earliestMs <= atMs && atMs <= spans[i]!.latestMs
  let revisionBefore = span.lastRevision
  for (let i = chosen; includesTime(i); i--) revisionBefore = spans[i]!.firstRevision - 1
  const isBlurred = includesTime(chosen) && isApproximate(span)
  const precedesUnknown = span.lastRevision + 1 < (spans[chosen + 1]?.firstRevision ?? revision + 1)
  const mayLag = view.isStandby === true && span.lastRevision >= revision
  const isAmbiguous = isDisputed(chosen) || rivals.some((i) => nextMs(i) <= maxMs)
  return {
    revision: readableAs(view, isBlurred ? span.firstRevision - 1 : span.lastRevision),
    revisionBefore: readableAs(view, revisionBefore),
    isApproximate: isBlurred || precedesUnknown || mayLag || (!isAmbiguous && isDisputed(chosen + 1)),
    isAmbiguous,
  }
}
