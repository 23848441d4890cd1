import type { Clock } from '../../../src/common/clock.ts'
import type { Rng } from '../engine/rng.ts'

/**
 * An open-loop workload: operations arrive at random times, whether or not earlier ones have completed. A struggling
 * cluster therefore gets as much load as a healthy one, and faces a backlog when it recovers.
 */
export class Arrivals {
  readonly #clock: Clock
  readonly #gapMs: number
  readonly #rng: Rng
  /** When the next operation arrives. */
  #due: number
  /** The number of operations that have arrived but have not been picked up. */
  #backlog = 0
  /** The workers waiting for an operation, in order. */
  readonly #waiters: (() => void)[] = []

  /** @param rate the mean number of operations per second */
  constructor(clock: Clock, rate: number, rng: Rng) {
    this.#clock = clock
    this.#gapMs = 1000 / rate
    this.#rng = rng
    this.#due = clock.now()
    this.#arm()
  }

  /** Resolves when there is an operation for the caller to run. */
  next(): Promise<void> {
    if (this.#backlog > 0) {
      this.#backlog--
      return Promise.resolve()
    }
    return new Promise((resolve) => this.#waiters.push(resolve))
  }

  /** Schedules relative to the previous due time, so that no arrivals are skipped after a pause. */
  #arm(): void {
    this.#due += this.#rng.exponential(this.#gapMs)
    this.#clock.after(Math.max(0, this.#due - this.#clock.now()), () => {
      const waiter = this.#waiters.shift()
      if (waiter === undefined) this.#backlog++
      else waiter()
      this.#arm()
    })
  }
}
