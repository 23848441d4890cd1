import { timerDelay } from '../common/clock.ts'

/** The units of `grpc-timeout`, in milliseconds. */
const UNITS: Readonly<Record<string, number>> = Object.freeze({
  H: 3_600_000,
  M: 60_000,
  S: 1000,
  m: 1,
  u: 0.001,
  n: 0.000_001,
})

/** A `grpc-timeout` has at most eight digits. */
const MAX_COUNT = 99_999_999

/** Decodes a `grpc-timeout` to milliseconds. Returns undefined if it is malformed. */
export function parseTimeout(timeout: string): number | undefined {
  const [, count, unit] = /^(\d{1,8})([HMSmun])$/.exec(timeout) ?? []
  return unit === undefined ? undefined : Number(count) * UNITS[unit]!
}

/** Encodes milliseconds as a `grpc-timeout`. */
export function formatTimeout(milliseconds: number): string {
  for (const unit of 'mSMH') {
    const count = Math.max(0, Math.ceil(milliseconds / UNITS[unit]!))
    if (count <= MAX_COUNT) return `${count}${unit}`
  }
  return `${MAX_COUNT}H`
}

/**
 * Starts a timer for a deadline, which may have passed or be beyond the range of `setTimeout`. The margin covers clock
 * drift and timers that fire early: etcd's Go client repeats even a write if it expires here first.
 */
export function startTimer(milliseconds: number, run: () => void): NodeJS.Timeout {
  return setTimeout(run, timerDelay(Math.ceil(milliseconds * 1.001) + 5))
}
