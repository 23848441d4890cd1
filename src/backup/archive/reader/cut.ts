import { PROBATION_MS } from '../../../common/clock-witness.ts'
import { DamagedDataError, InvalidArgumentError } from '../../../common/errors.ts'
import { type Credibility, isBelieved, ORDER_TOLERANCE_MS, rateTimes } from '../../../common/time-order.ts'
import type { RevisionRecord } from '../../../wire/recovery/revision-record.ts'
import type { Base, Catalog, Span } from '../catalog.ts'

// Finds where a time falls in an archive. Any of the archive's times may come from a wrong clock, so none decides
// alone. The objects' names narrow the search, and the records in between settle it.

/** An object's claim that the cluster had reached a revision by a time. */
export interface Mark {
  readonly revision: number
  readonly timeMs: number
  readonly rating: Credibility
  /** Undefined for a segment. */
  readonly base: Base | undefined
}

/** Lists the marks in the order of their revisions. A time after `nowMs` is taken for wrong. */
export function marksOf({ bases, segments }: Catalog, nowMs: number): Mark[] {
  const marks = [
    ...bases.map((base) => ({ revision: base.revision, timeMs: base.timeMs, base })),
    ...segments
      .filter(({ last }) => last >= bases[0]!.revision)
      .map(({ last, timeMs }) => ({ revision: last, timeMs, base: undefined })),
  ].sort((a, b) => a.revision - b.revision || a.timeMs - b.timeMs)
  const times = marks.map(({ timeMs }) => timeMs)
  const ratings = rateTimes(times, nowMs)
  return marks.map((mark, i) => ({ ...mark, rating: ratings[i]! }))
}

/** The undisputed marks around a time. */
export interface Bracket {
  readonly before: Mark | undefined
  /** The second one after the time, because the first may be ahead by too little to contradict another name. */
  readonly after: Mark | undefined
  /** A record that follows `before` with an earlier time than this is from a clock that was behind. */
  readonly floorMs: number
}

export function bracketOf(marks: readonly Mark[], atMs: number): Bracket {
  const sound = marks.filter(({ rating }) => rating === 'sound')
  const later = sound.findIndex(({ timeMs }) => timeMs > atMs)
  const count = later < 0 ? sound.length : later
  const [before, after] = [sound[count - 1], sound[count + 1]]
  if (before === undefined) return { before, after, floorMs: 0 }
  const between = marks.slice(marks.indexOf(before) + 1, after && marks.indexOf(after))
  const wasSetBack = between.some(({ timeMs }) => timeMs < before.timeMs - ORDER_TOLERANCE_MS)
  // A record can also be older than an earlier name because its writer, or a standby, lagged.
  return { before, after, floorMs: before.timeMs - (wasSetBack ? ORDER_TOLERANCE_MS : PROBATION_MS) }
}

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
}

/** Consecutive records of one kind, from the same second and the same side of the time. */
interface Run {
  readonly kind: 'change' | 'event' | 'access'
  readonly first: number
  revision: number
  sequence: number | undefined
  timeMs: number | undefined
}

/**
 * Reads records until the bracket ends, and finds a time among them.
 *
 * @param nowMs the reader's time, or Infinity if it cannot be compared with the archive's
 */
export async function findCut(
  records: AsyncIterable<RevisionRecord>,
  atMs: number,
  { before, after, floorMs }: Bracket,
  nowMs: number,
): Promise<Cut> {
  const runs = await readRuns(records, atMs, after?.revision ?? Infinity)
  const dated = runs.filter(({ timeMs }) => timeMs !== undefined)
  const times = dated.map(({ timeMs }) => timeMs!)
  const ratings = new Map(rateTimes(times, after?.timeMs ?? nowMs).map((rating, i) => [dated[i]!, rating]))
  let reached: Run | undefined
  let undated = 0
  let undatedAccess: number | undefined
  let disputed: Run[] = []
  let hasDisputedEvent = false
  let isPast = false
  for (const run of runs) {
    const { kind, revision, timeMs } = run
    const rating = ratings.get(run)
    if (timeMs === undefined || rating === undefined) {
      if (kind === 'change' && !isPast) undated = revision
      if (kind === 'access' && !isPast) undatedAccess = revision
      continue
    }
    // Either this record or the name of its segment has a wrong time.
    const contradictsName =
      before !== undefined &&
      (kind === 'change' ? run.first <= before.revision : revision < before.revision) &&
      timeMs > before.timeMs + ORDER_TOLERANCE_MS
    const isTooEarly = revision > (before?.revision ?? 0) && timeMs < floorMs
    const isSound = rating === 'sound' && !contradictsName && !isTooEarly
    if (isSound && timeMs > atMs && (kind === 'change' ? revision : revision + 1) > (before?.revision ?? 0))
      break
    if (isSound && timeMs <= atMs) disputed = []
    if (!isSound) disputed.push(run)
    hasDisputedEvent ||= !isSound && kind !== 'change'
    if (isPast || !isBelieved(rating) || contradictsName) continue
    if (timeMs <= atMs) [reached, undatedAccess] = [run, undefined]
    else isPast = !isSound
  }
  return {
    revision: reached?.revision,
    lastEvent: hasDisputedEvent ? (reached?.sequence ?? 0) : undefined,
    doubtful: disputed[0] && { first: disputed[0].first, last: disputed.at(-1)!.revision },
    undated,
    undatedAccess,
  }
}

/** Reads up to a revision, and then on to the first record after the time, because segments may be written late. */
async function readRuns(records: AsyncIterable<RevisionRecord>, atMs: number, upTo: number): Promise<Run[]> {
  const runs: Run[] = []
  const periodOf = (ms: number | undefined): number | undefined => ms && Math.ceil((ms - atMs) / 1000)
  let hasLater = false
  try {
    for await (const { changes, revision, rights, sequence, timeMs } of records) {
      const isLater = timeMs !== undefined && timeMs > atMs
      // Events without a number have no certain order.
      if (changes.length === 0 && sequence === undefined && (isLater || timeMs === undefined)) continue
      if (isLater && revision > upTo) break
      hasLater = isLater
      const kind = changes.length > 0 ? 'change' : rights === undefined ? 'event' : 'access'
      const last = runs.at(-1)
      if (last?.kind === kind && periodOf(last.timeMs) === periodOf(timeMs))
        Object.assign(last, { revision, sequence, timeMs })
      else runs.push({ kind, first: revision, revision, sequence, timeMs })
    }
  } catch (error) {
    // What follows the time is only read for comparison, so it may be damaged or need another key.
    if (!hasLater || !(error instanceof DamagedDataError || error instanceof InvalidArgumentError))
      throw error
  }
  return runs
}
