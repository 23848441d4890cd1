import { PROBATION_MS } from './clock-witness.ts'

/** Recorded times may be this far out of order without a wrong clock: nodes differ a little, and so do stamps. */
export const ORDER_TOLERANCE_MS = 2000

/** `likely` and `unlikely` times contradict each other, and either side may be the one from a wrong clock. */
export type Credibility = 'sound' | 'likely' | 'unlikely' | 'wrong'

/**
 * Rates the times of things that are known to have happened in this order. Where the times go backward, the clock was
 * either ahead before that point or behind after it. A clock is seldom wrong for long, so the side that lasts longer
 * wins.
 *
 * @param latestMs a time by which all of them had happened
 */
export function rateTimes(times: readonly number[], latestMs = Infinity): Credibility[] {
  const ratings = times.map((ms): Credibility => (ms > latestMs + ORDER_TOLERANCE_MS ? 'wrong' : 'sound'))
  /** The indexes of the times that are believed so far. */
  const believed: number[] = []
  const durationOf = (side: readonly number[]): number => times[side.at(-1)!]! - times[side[0]!]!
  for (const [i, ms] of times.entries()) {
    if (!isBelieved(ratings[i]!)) continue
    const start = believed.findLastIndex((each) => times[each]! <= ms + ORDER_TOLERANCE_MS) + 1
    if (start < believed.length) {
      const before = believed.slice(start)
      const after: number[] = []
      for (let next = i; next < times.length; next++) {
        if (ratings[next] === 'wrong') continue
        const hasCaughtUp = times[next]! >= times[before.at(-1)!]! - ORDER_TOLERANCE_MS
        if (hasCaughtUp || times[next]! < ms - ORDER_TOLERANCE_MS) break
        after.push(next)
      }
      const wasAhead = durationOf(before) <= durationOf(after)
      const [winner, loser] = wasAhead ? [after, before] : [before, after]
      const isClear = durationOf(winner) >= PROBATION_MS && durationOf(loser) < PROBATION_MS
      for (const each of loser) ratings[each] = isClear ? 'wrong' : 'unlikely'
      if (!isClear) for (const each of winner) ratings[each] = 'likely'
      if (!wasAhead) continue
      believed.length = start
    }
    believed.push(i)
  }
  return ratings
}

export function isBelieved(rating: Credibility): boolean {
  return rating === 'sound' || rating === 'likely'
}
