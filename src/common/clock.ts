// Imported explicitly, because jsdom and test runners replace the global timers.
import { performance } from 'node:perf_hooks'
import { clearTimeout, setImmediate, setTimeout } from 'node:timers'
import { type ErrorHandler, guarded } from './error-handler.ts'

/** A cancelable timer. */
export interface Timer {
  cancel(): void
}

/**
 * The monotonic clock for all code outside the core. It is injected, so that a simulation can run the same code on a
 * virtual clock.
 */
export interface Clock {
  /** Milliseconds since an arbitrary fixed point. Never decreases. */
  now(): number
  /** Calls `run` once, `milliseconds` from now. A negative delay counts as 0. */
  after(milliseconds: number, run: () => void): Timer
  /** Calls `run` at the end of this turn of the event loop, after all input that has already arrived is handled. */
  soon(run: () => void): void
  /** Overrides the wall clock in a simulation. Read it through the `timeOfDay` function. */
  timeOfDay?(): number
  /** The total time that the event loop has spent working instead of waiting, in milliseconds. Default: 0. */
  busyMs?(): number
}

/** The system clock. Its timers do not keep the process alive unless `keepAlive` is set. */
export function systemClock(options: { keepAlive?: boolean } = {}): Clock {
  return {
    now: () => performance.now(),
    after(milliseconds, run) {
      const timer = setTimeout(run, timerDelay(milliseconds))
      if (!options.keepAlive) timer.unref()
      return { cancel: () => clearTimeout(timer) }
    },
    soon: (run) => void setImmediate(run),
    busyMs: () => Math.max(0, performance.eventLoopUtilization().active),
  }
}

/** Wraps a clock so that the errors of its callbacks go to `onError`, instead of ending the process. */
export function guardedClock(clock: Clock, onError: ErrorHandler): Clock {
  return {
    ...clock,
    after: (milliseconds, run) => clock.after(milliseconds, guarded(run, onError)),
    soon: (run) => clock.soon(guarded(run, onError)),
  }
}

/** The maximum delay of a timer, in milliseconds: almost 25 days. */
const MAX_DELAY_MS = 2 ** 31 - 1

/** Clamps a computed delay to the range of `setTimeout`, which otherwise prints a warning and fires immediately. */
export function timerDelay(milliseconds: number): number {
  return milliseconds > 0 ? Math.min(milliseconds, MAX_DELAY_MS) : 0
}

/** Like the global function, which Jest's fake timers replace and no Node module exports. */
export function queueMicrotask(run: () => void): void {
  void Promise.resolve().then(run)
}

/** Returns fractional milliseconds since the Unix epoch. Never decreases, and so may drift from the wall clock. */
export function machineTime(): number {
  return performance.timeOrigin + performance.now()
}

/**
 * Returns wall clock milliseconds since the Unix epoch. It can jump, so use it only for timestamps, never for
 * durations.
 */
export function timeOfDay(clock?: Clock): number {
  return clock?.timeOfDay?.() ?? Date.now()
}

/** Resolves after this many milliseconds. */
export function sleep(clock: Clock, milliseconds: number): Promise<void> {
  return new Promise((resolve) => clock.after(milliseconds, resolve))
}

/** Resolves at the end of this turn of the event loop. */
export function nextTurn(clock: Clock): Promise<void> {
  return new Promise((resolve) => clock.soon(resolve))
}

/** Resolves to the result of `done`, or to undefined once the time is up. Rejects if `done` rejects. */
export async function waitAtMost<T = void>(
  clock: Clock,
  milliseconds: number,
  done: Promise<T>,
): Promise<T | undefined> {
  return await new Promise<T | undefined>((resolve, reject) => {
    const timer = clock.after(milliseconds, () => resolve(undefined))
    done.finally(() => timer.cancel()).then(resolve, reject)
  })
}

/** The upper bounds of the `DurationHistogram` buckets, in milliseconds. */
export const DURATION_BOUNDS_MS: readonly number[] = Object.freeze([
  ...[0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500],
  ...[1000, 2500, 5000, 10_000],
])

/** A histogram of durations. Adding one does not allocate. */
export class DurationHistogram {
  /** The count per bucket. The extra last bucket holds durations above all bounds. */
  readonly counts: Float64Array = new Float64Array(DURATION_BOUNDS_MS.length + 1)
  sumMs = 0

  add(milliseconds: number): void {
    let i = 0
    while (i < DURATION_BOUNDS_MS.length && milliseconds > DURATION_BOUNDS_MS[i]!) i++
    this.counts[i]!++
    this.sumMs += milliseconds
  }
}

const SLOW_MS = 1000

/** Times sequential operations. */
export class Stopwatch {
  readonly durations = new DurationHistogram()
  /** The duration of the last operation, in milliseconds. */
  lastMs = 0
  readonly #clock: Clock
  #startedAt: number | undefined
  #slow = { ms: 0, endedAt: -Infinity }

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The duration of the last operation that took a second or more, if it is running or ended within this time. */
  slowWithin(milliseconds: number): number | undefined {
    if (this.runningMs >= SLOW_MS) return this.runningMs
    return this.#clock.now() - this.#slow.endedAt < milliseconds ? this.#slow.ms : undefined
  }

  /** The elapsed time of the current operation, in milliseconds; 0 if there is none. */
  get runningMs(): number {
    return this.#startedAt === undefined ? 0 : this.#clock.now() - this.#startedAt
  }

  start(): void {
    this.#startedAt = this.#clock.now()
  }

  stop(): void {
    this.lastMs = this.runningMs
    this.durations.add(this.lastMs)
    if (this.lastMs >= SLOW_MS) this.#slow = { ms: this.lastMs, endedAt: this.#clock.now() }
    this.#startedAt = undefined
  }
}

/**
 * The maximum rate difference between two nodes' clocks, as a fraction of the faster clock's rate. Ordinary clocks
 * differ by less than a thousandth of this. Both lease reads and the holders of key leases rely on it.
 */
export const MAX_CLOCK_DRIFT = 0.1
