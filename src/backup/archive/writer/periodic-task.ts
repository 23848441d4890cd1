import type { Clock, Timer } from '../../../common/clock.ts'

/** A task that repeats at an interval, even after failures, and never runs concurrently with itself. */
export class PeriodicTask {
  /** Why the last run failed, or empty if it succeeded. */
  error = ''
  readonly #clock: Clock
  readonly #signal: AbortSignal
  readonly #intervalMs: number
  readonly #work: () => Promise<void>
  readonly #onRunEnd: () => void
  #last = Promise.resolve()
  #isQueued = false
  #timer: Timer | undefined

  /** @param onRunEnd called after each run */
  constructor(
    clock: Clock,
    signal: AbortSignal,
    intervalMs: number,
    work: () => Promise<void>,
    onRunEnd: () => void,
  ) {
    this.#clock = clock
    this.#intervalMs = intervalMs
    this.#work = work
    this.#onRunEnd = onRunEnd
    this.#signal = signal
    signal.addEventListener('abort', () => this.#timer?.cancel())
  }

  /** Runs the task now. Resolves after a run that started after this call. Never rejects. */
  run(): Promise<void> {
    if (!this.#isQueued) this.#last = this.#last.then(() => this.#run())
    this.#isQueued = true
    return this.#last
  }

  async #run(): Promise<void> {
    if (this.#signal.aborted) return
    this.#isQueued = false
    this.#timer?.cancel()
    const nextAt = this.#clock.now() + this.#intervalMs
    this.error = await this.#work().then(
      () => '',
      (error: Error) => error.message || String(error),
    )
    if (this.#signal.aborted) return
    this.#onRunEnd()
    this.#timer = this.#clock.after(
      this.error ? this.#intervalMs : Math.max(0, nextAt - this.#clock.now()),
      () => void this.run(),
    )
  }
}
