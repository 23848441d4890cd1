import { PROBATION_MS } from '../../../common/clock-witness.ts'
import { type Credibility, ORDER_TOLERANCE_MS, rateTimes } from '../../../common/time-order.ts'
import type { Base, Catalog } from '../catalog.ts'

// Any of an archive's times may come from a wrong clock. A clock that is ahead cannot make something seem earlier than
// it was, and one that is behind cannot make it seem later. So each time proves one side or both, unless another time
// contradicts it in that direction. The objects' names choose the records to read, and `cut.ts` decides among those.

/** One long step between two times may be a second jump, so it takes two to outlast a wrong clock. */
const MAX_STEP_MS = PROBATION_MS / 2

/** A recorded time, and how it compares with the others. */
export interface RatedTime {
  readonly timeMs: number
  readonly rating: Credibility
  /** Something that happened before it has a later time. */
  readonly mayBeBehind: boolean
  /** Something that happened after it has an earlier time. */
  readonly mayBeAhead: boolean
}

/** An object's claim that the cluster had reached a revision by a time. */
export interface Mark extends RatedTime {
  readonly revision: number
  /** Undefined for a segment. */
  readonly base: Base | undefined
}

/** Rates the times of things that happened in this order, and before `nowMs`. A wrong time contradicts no other. */
export function rateInOrder(times: readonly number[], nowMs: number): RatedTime[] {
  const ratings = rateTimes(times, nowMs)
  const rated = times.map((timeMs, i) => {
    const isUnproven =
      ratings[i] === 'wrong' && timeMs <= nowMs + ORDER_TOLERANCE_MS && !isOutlasted(i, times, ratings)
    const rating = isUnproven ? 'unlikely' : ratings[i]!
    return { timeMs, rating, mayBeBehind: rating === 'wrong', mayBeAhead: rating === 'wrong' }
  })
  const possible = rated.filter(({ rating }) => rating !== 'wrong')
  let [maxMs, minMs] = [-Infinity, Infinity]
  for (const each of possible) {
    maxMs = Math.max(maxMs, each.timeMs)
    each.mayBeBehind = each.timeMs < maxMs - ORDER_TOLERANCE_MS
  }
  for (const each of possible.reverse()) {
    minMs = Math.min(minMs, each.timeMs)
    each.mayBeAhead = each.timeMs > minMs + ORDER_TOLERANCE_MS
  }
  return rated
}

/**
 * True if the times that contradict this very one last longer than a wrong clock does. Where one jump follows another,
 * a right time can be on the losing side although it agrees with nearly all others.
 */
function isOutlasted(index: number, times: readonly number[], ratings: readonly Credibility[]): boolean {
  for (const step of [1, -1]) {
    let durationMs = 0
    let lastMs: number | undefined
    for (let i = index + step; i in times && durationMs < PROBATION_MS; i += step) {
      const ms = times[i]!
      if (ratings[i] === 'wrong' || step * (times[index]! - ms) <= ORDER_TOLERANCE_MS) continue
      durationMs += Math.min(MAX_STEP_MS, step * (ms - (lastMs ?? ms)))
      lastMs = ms
    }
    if (durationMs >= PROBATION_MS) return true
  }
  return false
}

/** True if it is certain to have happened by `atMs`. */
export function isEarlier({ mayBeBehind, timeMs }: RatedTime, atMs: number): boolean {
  return timeMs <= atMs && !mayBeBehind
}

/** True if its time is certain to be after `atMs`. */
export function isLater({ mayBeAhead, timeMs }: RatedTime, atMs: number): boolean {
  return timeMs > atMs && !mayBeAhead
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
  return rateInOrder(times, nowMs).map((rated, i) => ({ ...marks[i]!, ...rated }))
}

/** A time to find, and the marks around it. */
export interface Bracket {
  readonly atMs: number
  /** The reader's time, or Infinity if it cannot be compared with the archive's. */
  readonly nowMs: number
  /** All marks of the archive. */
  readonly marks: readonly Mark[]
  /** The last one that is certain to be earlier, as far as the names show. */
  readonly before: Mark | undefined
  /** The second later one, because the first may be ahead by too little to contradict another name. */
  readonly after: Mark | undefined
}

export function bracketOf(catalog: Catalog, atMs: number, nowMs: number): Bracket {
  const marks = marksOf(catalog, nowMs)
  const index = marks.findLastIndex((mark) => isEarlier(mark, atMs))
  const after = marks.slice(index + 1).filter((mark) => isLater(mark, atMs))[1]
  return { atMs, nowMs, marks, before: marks[index], after }
}

/** Moves the start of a bracket back, so that it has about twice as many marks. */
export function widen(bracket: Bracket): Bracket {
  const { after, atMs, before, marks } = bracket
  const index = marks.indexOf(before!)
  const width = (after ? marks.indexOf(after) : marks.length) - index
  const earlier = marks.slice(0, Math.max(0, index - width + 1))
  return { ...bracket, before: earlier.findLast((mark) => isEarlier(mark, atMs)) }
}
