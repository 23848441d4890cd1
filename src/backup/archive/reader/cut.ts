import { PROBATION_MS } from '../../../common/clock-witness.ts'
import { DamagedDataError, InvalidArgumentError } from '../../../common/errors.ts'
import { isBelieved, ORDER_TOLERANCE_MS } from '../../../common/time-order.ts'
import type { RevisionRecord } from '../../../wire/recovery/revision-record.ts'
import type { Span } from '../catalog.ts'
import { type Bracket, isEarlier, isLater, type Mark, type RatedTime, rateInOrder, widen } from './marks.ts'

// Finds where a time falls among the records of a bracket: after the last one that is certain to be earlier, and before
// the first one that is certain to be later. Those in between are doubtful.

/** The place among the records at which the clock passed a time. */
export interface Cut {
  /** The likeliest revision at that time. Undefined if no record seems to precede it. */
  readonly revision: number | undefined
  /** The number of events by then. Set only if their times cannot select them. */
  readonly lastEvent: number | undefined
  /** The revisions that may be on either side, because of a wrong clock. */
  readonly doubtful: Span | undefined
  /** The last change without a time that may precede the time, or 0. */
  readonly undated: number
  /** The revision of a change of users that has no time, and may be on either side. */
  readonly undatedAccess: number | undefined
  /** False if nothing in the bracket is certain to be earlier, so that the doubt may begin before it. */
  readonly hasSoundStart: boolean
}

/**
 * Consecutive records of one kind, from the same second and the same side of the time. A gap stands for the revisions
 * that are missing before a base, and has the base's time.
 */
export interface Run {
  readonly kind: 'change' | 'event' | 'access' | 'gap'
  readonly first: number
  revision: number
  sequence: number | undefined
  timeMs: number | undefined
}

/** `index` is its place among all runs. */
type DatedRun = Run & RatedTime & { readonly index: number }

/** Finds a time, and widens the bracket until its start is sound. */
export async function findCut(bracket: Bracket, read: (bracket: Bracket) => Promise<Run[]>): Promise<Cut> {
  let cut = cutOf(await read(bracket), bracket)
  for (let wider = bracket; !cut.hasSoundStart;) {
    wider = widen(wider)
    const runs = await read(wider).catch(ignoreUnreadable)
    if (runs === undefined) break
    cut = cutOf(runs, wider)
  }
  return cut
}

/** Records that are only read for comparison may be damaged, or need another key. */
export function ignoreUnreadable(error: unknown): undefined {
  if (error instanceof DamagedDataError || error instanceof InvalidArgumentError) return undefined
  throw error
}

function cutOf(runs: readonly Run[], bracket: Bracket): Cut {
  const { atMs, before } = bracket
  const dated = rateRuns(runs, bracket)
  const isNamed = (run: Run): boolean => before !== undefined && precedes(run, before)
  const isNameSound = !dated.some(
    (run) => isNamed(run) && run.rating !== 'wrong' && run.timeMs > before!.timeMs + ORDER_TOLERANCE_MS,
  )
  const later = dated.findIndex((run) => isLater(run, atMs) && !isNamed(run) && run.kind !== 'gap')
  const candidates = later < 0 ? dated : dated.slice(0, later)
  const earlier = candidates.findLastIndex((run) => isEarlier(run, atMs) || (isNameSound && isNamed(run)))
  const disputed = candidates.slice(earlier + 1)

  // Among the disputed runs, the likelier side of each contradiction decides.
  const stop =
    disputed.find((run) => isBelieved(run.rating) && run.timeMs > atMs && !isNamed(run)) ?? dated[later]
  const reached = dated
    .slice(0, stop && dated.indexOf(stop))
    .findLast((run) => isEarlier(run, atMs) || (isBelieved(run.rating) && run.timeMs <= atMs))
  const undated = runs.slice(0, stop?.index).map((run) => (run.timeMs === undefined ? run : undefined))
  const hasDisputedEvent = candidates.some((run) => !hasChanges(run) && (run.mayBeAhead || run.mayBeBehind))
  return {
    revision: reached?.revision,
    lastEvent: hasDisputedEvent ? (reached?.sequence ?? 0) : undefined,
    doubtful: disputed[0] && { first: disputed[0].first, last: disputed.at(-1)!.revision },
    undated: undated.findLast((run) => run?.kind === 'change')?.revision ?? 0,
    undatedAccess: undated.slice(reached?.index).findLast((run) => run?.kind === 'access')?.revision,
    hasSoundStart: isNameSound || earlier >= 0,
  }
}

/** Compares the runs that have a time with each other, and with the names. */
function rateRuns(runs: readonly Run[], { before, marks, nowMs }: Bracket): DatedRun[] {
  const dated = runs.flatMap((run, index) =>
    run.timeMs === undefined ? [] : { ...run, index, timeMs: run.timeMs },
  )
  const names = marks.filter(
    (mark, i) => mark.rating !== 'wrong' && !isOutlier(mark, marks[i - 1], marks[i + 1]),
  )
  const [start = 0, end = 0] = [runs[0]?.first, runs.at(-1)?.revision]
  const previous = names.filter(({ revision }) => revision < start)
  // The names around the records show how long the times lasted on each side of a jump. Late ones would only confuse.
  const head = previous.filter(
    ({ rating, timeMs }) => isBelieved(rating) && timeMs <= (dated[0]?.timeMs ?? 0),
  )
  const tail = names.filter(({ revision }) => revision > end)
  const times = [...head, ...dated, ...tail].map(({ timeMs }) => timeMs)
  const rated = rateInOrder(times, nowMs).slice(head.length)
  const ceilings = names.map(({ timeMs }) => timeMs + ORDER_TOLERANCE_MS)
  for (let i = names.length - 2; i >= 0; i--) ceilings[i] = Math.min(ceilings[i]!, ceilings[i + 1]!)
  const floorMs = previous.reduce((max, mark) => Math.max(max, floorOf(mark)), -Infinity)
  let covering = 0
  return dated.map((run, i) => {
    const opening = { ...run, revision: run.first }
    while (covering < names.length && !precedes(opening, names[covering]!)) covering++
    const isBelowName =
      before !== undefined && run.first > before.revision && run.timeMs < floorOf(before, true)
    const { mayBeAhead, mayBeBehind, rating } = rated[i]!
    return {
      ...run,
      rating,
      mayBeAhead: mayBeAhead || run.timeMs > (ceilings[covering] ?? Infinity),
      mayBeBehind: mayBeBehind || isBelowName || run.timeMs < floorMs,
    }
  })
}

/** A record that follows a name with an earlier time than this may be from a clock that was behind. */
function floorOf(mark: Mark, startsBracket = false): number {
  if (startsBracket && mark.mayBeAhead) return mark.timeMs - ORDER_TOLERANCE_MS
  // It can also be older because the archive's writer, or a standby, lagged.
  return isBelieved(mark.rating) ? mark.timeMs - PROBATION_MS : -Infinity
}

/** One name far behind two neighbors that agree: it would take two similar jumps for it to be the right one. */
function isOutlier({ rating, timeMs }: Mark, previous?: Mark, next?: Mark): boolean {
  if (previous === undefined || next === undefined || isBelieved(rating)) return false
  return timeMs < previous.timeMs - PROBATION_MS && previous.timeMs <= next.timeMs && !next.mayBeAhead
}

function hasChanges({ kind }: Run): boolean {
  return kind === 'change' || kind === 'gap'
}

/** True if a run happened before the object was named. Events may go on at the object's revision. */
function precedes(run: Run, mark: Mark): boolean {
  return hasChanges(run) ? run.revision <= mark.revision : run.revision < mark.revision
}

/** Reads to the end of a bracket, and then on to the first record after the time, because segments may be late. */
export async function readRuns(
  records: AsyncIterable<RevisionRecord>,
  { after, atMs, before }: Bracket,
): Promise<Run[]> {
  const runs: Run[] = []
  const periodOf = (ms: number | undefined): number | undefined => ms && Math.ceil((ms - atMs) / 1000)
  let isPast = false
  try {
    for await (const { changes, revision, rights, sequence, timeMs } of records) {
      const seemsLater = timeMs !== undefined && timeMs > atMs
      // Events without a number have no certain order.
      if (changes.length === 0 && sequence === undefined && (seemsLater || timeMs === undefined)) continue
      isPast = seemsLater
      const kind = changes.length > 0 ? 'change' : rights === undefined ? 'event' : 'access'
      const last = runs.at(-1)
      const endsAtName = last !== undefined && last.revision === before?.revision && revision > last.revision
      if (last?.kind === kind && periodOf(last.timeMs) === periodOf(timeMs) && !endsAtName)
        Object.assign(last, { revision, sequence, timeMs })
      else runs.push({ kind, first: revision, revision, sequence, timeMs })
      if (isPast && after !== undefined && revision > after.revision) break
    }
  } catch (error) {
    if (!isPast) throw error
    ignoreUnreadable(error)
  }
  return runs
}
