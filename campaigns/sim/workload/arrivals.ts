import type { Clock } from '../../../src/clock.ts'
import type { Dice } from '../engine/dice.ts'

/**
 * An open-loop workload: operations arrive at random times, whether or not earlier ones have completed. A struggling
 * cluster therefore gets as much load as a healthy one, and faces a backlog when it recovers.
 */
export class Arrivals {
  readonly #clock: Clock
  readonly #gapMs: number
  readonly #dice: Dice
  /** When the next operation arrives. */
  #due: number
  /** The number of operations that have arrived but have not been picked up. */
  #waiting = 0
  /** The workers waiting for an operation, in order. */
  readonly #takers: (() => void)[] = []

  /** @param rate the mean number of operations per second */
  constructor(clock: Clock, rate: number, dice: Dice) {
    this.#clock = clock
    this.#gapMs = 1000 / rate
    this.#dice = dice
    this.#due = clock.now()
    this.#arm()
  }

  /** Resolves when there is an operation for the caller to run. */
  next(): Promise<void> {
    if (this.#waiting > 0) {
      this.#waiting--
      return Promise.resolve()
    }
    return new Promise((resolve) => this.#takers.push(resolve))
  }

  /** Schedules relative to the previous due time, so that no arrivals are skipped after a pause. */
  #arm(): void {
    this.#due += this.#dice.exponential(this.#gapMs)
    this.#clock.after(Math.max(0, this.#due - this.#clock.now()), () => {
      const take = this.#takers.shift()
      if (take === undefined) this.#waiting++
      else take()
      this.#arm()
    })
  }
}
