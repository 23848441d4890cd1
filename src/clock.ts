// Imported, because jsdom and test runners replace the global timers.
import { performance } from 'node:perf_hooks'
import { clearTimeout, setImmediate, setTimeout } from 'node:timers'

/** A timer that can be cancelled. */
export interface Timer {
  cancel(): void
}

/**
 * The clock for all code outside the core. It is passed in, so that a simulation can run the same code on a virtual
 * clock. It is monotonic.
 */
export interface Clock {
  /** Milliseconds since some fixed moment. Never goes back. */
  now(): number
  /** Calls `run` once, `milliseconds` from now. A negative delay counts as 0. */
  after(milliseconds: number, run: () => void): Timer
  /** Calls `run` at the end of this turn of the event loop, when everything that has already arrived is handled. */
  soon(run: () => void): void
  /** Replaces the machine's time of day in a simulation. Read it with the function `timeOfDay`. */
  timeOfDay?(): number
}

/** The machine's clock. Its timers do not keep the process alive by themselves unless `keepAlive` is set. */
export function systemClock(options: { keepAlive?: boolean } = {}): Clock {
  return {
    now: () => performance.now(),
    after(milliseconds, run) {
      const timer = setTimeout(run, timerDelay(milliseconds))
      if (!options.keepAlive) timer.unref()
      return { cancel: () => clearTimeout(timer) }
    },
    soon: (run) => void setImmediate(run),
  }
}

/** The maximum delay of a timer, in milliseconds: almost 25 days. */
const MAX_DELAY_MS = 2 ** 31 - 1

/** Limits a computed delay to the range of `setTimeout`, which otherwise prints a warning and fires immediately. */
export function timerDelay(milliseconds: number): number {
  return milliseconds > 0 ? Math.min(milliseconds, MAX_DELAY_MS) : 0
}

/** Like the global function, which Jest's fake timers replace and no module of Node exports. */
export function queueMicrotask(run: () => void): void {
  void Promise.resolve().then(run)
}

/** Returns milliseconds since 1970, with fractions. Never goes back, and so may drift from the time of day. */
export function machineTime(): number {
  return performance.timeOrigin + performance.now()
}

/** Returns milliseconds since 1970. It can jump, so it only labels things and never times them. */
export function timeOfDay(clock?: Clock): number {
  return clock?.timeOfDay?.() ?? Date.now()
}

/** Waits for `done`, but not longer than this time. Rejects if `done` does. */
export async function atMost(clock: Clock, milliseconds: number, done: Promise<void>): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    const timer = clock.after(milliseconds, resolve)
    done.finally(() => timer.cancel()).then(resolve, reject)
  })
}

/** The upper bounds of the classes of `Durations`, in milliseconds. */
export const DURATION_BOUNDS_MS: readonly number[] = Object.freeze([
  ...[0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500],
  ...[1000, 2500, 5000, 10_000],
])

/** Durations, counted by length, for a histogram. To add one allocates nothing. */
export class Durations {
  /** The number in each class. One more class, the last, has those above all bounds. */
  readonly counts: Float64Array = new Float64Array(DURATION_BOUNDS_MS.length + 1)
  sumMs = 0

  add(milliseconds: number): void {
    let i = 0
    while (i < DURATION_BOUNDS_MS.length && milliseconds > DURATION_BOUNDS_MS[i]!) i++
    this.counts[i]!++
    this.sumMs += milliseconds
  }
}

/** Times things that happen one after the other. */
export class Stopwatch {
  readonly durations = new Durations()
  /** The time that the last one took, in milliseconds. */
  lastMs = 0
  readonly #clock: Clock
  #began: number | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** The time since the one in progress began, in milliseconds; 0 if there is none. */
  get runningMs(): number {
    return this.#began === undefined ? 0 : this.#clock.now() - this.#began
  }

  start(): void {
    this.#began = this.#clock.now()
  }

  stop(): void {
    this.lastMs = this.runningMs
    this.durations.add(this.lastMs)
    this.#began = undefined
  }
}

/**
 * The most by which the clock of one node may be faster than that of another, as a part of the faster one's speed. Ordinary
 * clocks differ by less than a thousandth of that. Lease reads rely on it, and so do the holders of leases on keys.
 */
export const CLOCK_DRIFT = 0.1
