import { type Clock, timeOfDay } from '../../common/clock.ts'

/**
 * A point in time by both clocks. The monotonic clock stands still while the machine is suspended. The wall clock does
 * not, but it can be stepped, so it only ever justifies a suspicion.
 */
export interface Moment {
  readonly monotonicMs: number
  readonly wallMs: number
}

export function currentMoment(clock: Clock): Moment {
  return { monotonicMs: clock.now(), wallMs: timeOfDay(clock) }
}

/** The most time that may have passed between two moments. */
export function maxElapsedMs(from: Moment, to: Moment): number {
  return Math.max(to.monotonicMs - from.monotonicMs, to.wallMs - from.wallMs)
}

/** How much of that time the monotonic clock has missed. */
export function suspendedMs(from: Moment, to: Moment): number {
  return maxElapsedMs(from, to) - (to.monotonicMs - from.monotonicMs)
}
