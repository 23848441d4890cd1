import type { Clock, Timer } from '../../src/common/clock.ts'

/** A clock that advances only when the test advances it. */
export class ManualClock implements Clock {
  readonly #realTurns: boolean
  #now = 0
  #timers: { at: number; order: number; run: () => void }[] = []
  #soon: (() => void)[] = []
  #order = 0

  /** @param realTurns for tests with real I/O: `soon` waits for the turn of the event loop, not for `settle` */
  constructor({ realTurns = false } = {}) {
    this.#realTurns = realTurns
  }

  now(): number {
    return this.#now
  }

  after(milliseconds: number, run: () => void): Timer {
    const timer = { at: this.#now + milliseconds, order: this.#order++, run }
    this.#timers.push(timer)
    return { cancel: () => (this.#timers = this.#timers.filter((other) => other !== timer)) }
  }

  soon(run: () => void): void {
    if (this.#realTurns) setImmediate(run)
    else this.#soon.push(run)
  }

  get timerCount(): number {
    return this.#timers.length
  }

  /** The pending timers, in milliseconds from now. */
  get timers(): number[] {
    return this.#timers.map(({ at }) => at - this.#now)
  }

  /** Advances time in one jump, and synchronously runs the timers that are due. */
  pass(milliseconds: number): void {
    this.#now += milliseconds
    for (const timer of this.#timers.filter(({ at }) => at <= this.#now)) {
      if (!this.#timers.includes(timer)) continue
      this.#timers = this.#timers.filter((other) => other !== timer)
      timer.run()
    }
  }

  /** Advances time within a turn, without running anything. */
  spend(milliseconds: number): void {
    this.#now += milliseconds
  }

  /** Runs the callbacks that are due now, and the promises that they trigger. */
  async settle(): Promise<void> {
    do {
      const due = this.#soon
      this.#soon = []
      for (const run of due) run()
      await new Promise((resolve) => setImmediate(resolve))
    } while (this.#soon.length > 0)
  }

  /** Timers due at the same time run in one turn, before `soon` callbacks. */
  async advance(milliseconds: number): Promise<void> {
    const end = this.#now + milliseconds
    await this.settle()
    for (;;) {
      const at = Math.min(...this.#timers.map((timer) => timer.at))
      if (at > end) break
      this.#now = Math.max(this.#now, at)
      const due = this.#timers
        .filter((timer) => timer.at === at)
        .sort((one, other) => one.order - other.order)
      for (const timer of due) {
        if (!this.#timers.includes(timer)) continue
        this.#timers = this.#timers.filter((other) => other !== timer)
        timer.run()
      }
      await this.settle()
    }
    this.#now = end
  }
}

/** Also has a wall clock. To the code under test, adding to `skewMs` looks like a suspension of its machine. */
export class SkewedClock extends ManualClock {
  skewMs = 0

  timeOfDay(): number {
    return this.now() + this.skewMs
  }
}

/** A promise's outcome, readable synchronously. */
export class Outcome<T> {
  value: T | undefined
  error: Error | undefined
  settled = false
  times = 0

  constructor(promise: Promise<T>) {
    promise.then(
      (value) => {
        this.value = value
        this.settled = true
        this.times++
      },
      (reason: unknown) => {
        this.error = reason as Error
        this.settled = true
        this.times++
      },
    )
  }
}
