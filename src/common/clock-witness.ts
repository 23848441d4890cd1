import { type Clock, MAX_CLOCK_DRIFT, timeOfDay } from './clock.ts'

/** A wall clock is believed once it has run this long without a jump. NTP corrects a wrong one much sooner. */
export const PROBATION_MS = 3_600_000

/** A smaller difference between two readings is drift, or a pause between reading the two clocks. */
const JUMP_MS = 1000

/** The time according to the recent readings of a wall clock, in Unix milliseconds. */
export interface TimeBounds {
  /** `new`: the clock has not been watched for the whole probation. `jumped`: it has jumped within it. */
  readonly state: 'new' | 'jumped' | 'steady'
  readonly nowMs: number
  /** It is at least this late, if any of the readings was right. 0 if they cover less than the probation. */
  readonly earliestMs: number
  readonly latestMs: number
  /**
   * The clocks of a majority of the voters have passed this time. 0 while too few of them are known, as just after an
   * election. It may only delay what this node's own clock allows.
   */
  readonly majorityMs: number
}

/**
 * Compares the wall clock with the monotonic one and with other nodes, so that nothing is deleted for good because of
 * one reading, or one clock. Whatever only refuses, such as the expiry of a token, reads the wall clock directly.
 */
export class ClockWitness {
  readonly #clock: Clock
  readonly #majorityAt: (nowMs: number) => number
  /** The periods between jumps, oldest first. `offsetMs` is the wall clock minus the monotonic one. */
  readonly #periods: { readonly since: number; until: number; offsetMs: number }[] = []

  /** @param majorityAt returns `majorityMs` for a reading of this clock. Default: there are no other voters. */
  constructor(clock: Clock, majorityAt = (nowMs: number): number => nowMs) {
    this.#clock = clock
    this.#majorityAt = majorityAt
  }

  /** Takes a reading, and returns it. Call it regularly for as long as `bounds` may be needed. */
  sample(): number {
    const [now, nowMs, periods] = [this.#clock.now(), timeOfDay(this.#clock), this.#periods]
    const offsetMs = nowMs - now
    const last = periods.at(-1)
    if (last !== undefined && Math.abs(offsetMs - last.offsetMs) < JUMP_MS)
      [last.until, last.offsetMs] = [now, offsetMs]
    else periods.push({ since: now, until: now, offsetMs })
    while (periods.length > 1 && periods[1]!.since <= now - PROBATION_MS) periods.shift()
    return nowMs
  }

  /** @param probationMs for what is kept for less than `PROBATION_MS` anyway */
  bounds(probationMs = PROBATION_MS): TimeBounds {
    const nowMs = this.sample()
    const { until: now, offsetMs: currentMs } = this.#periods.at(-1)!
    const start = now - Math.min(probationMs, PROBATION_MS)
    const first = this.#periods.findLastIndex(({ since }) => since <= start)
    const recent = this.#periods.slice(Math.max(0, first))
    const times = recent.map(({ offsetMs }) => nowMs + Math.round(offsetMs - currentMs))
    // Since the end of its period, a reading has only been carried forward, by a clock that may run fast.
    const lowerBounds = recent.map(({ until }, i) => times[i]! - Math.ceil(MAX_CLOCK_DRIFT * (now - until)))
    return {
      state: recent.length > 1 ? 'jumped' : first < 0 ? 'new' : 'steady',
      nowMs,
      earliestMs: first < 0 ? 0 : Math.min(...lowerBounds),
      latestMs: Math.max(...times),
      majorityMs: this.#majorityAt(nowMs),
    }
  }
}
