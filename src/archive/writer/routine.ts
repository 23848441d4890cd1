import type { Clock, Timer } from '../../clock.ts'

/** Work that is repeated after a pause, whether or not it fails, and never runs twice at once. */
export class Routine {
  /** The reason why the last run failed; empty if it did not. */
  error = ''
  readonly #clock: Clock
  readonly #pauseMs: number
  readonly #work: () => Promise<void>
  readonly #ended: () => void
  #last = Promise.resolve()
  #isQueued = false
  #isStopped = false
  #timer: Timer | undefined

  /** @param ended is called after each run */
  constructor(clock: Clock, pauseMs: number, work: () => Promise<void>, ended: () => void) {
    this.#clock = clock
    this.#pauseMs = pauseMs
    this.#work = work
    this.#ended = ended
  }

  /** Skips the pause. Resolves after a run that began after this call, and never rejects. */
  run(): Promise<void> {
    if (!this.#isQueued) this.#last = this.#last.then(() => this.#run())
    this.#isQueued = true
    return this.#last
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  async #run(): Promise<void> {
    if (this.#isStopped) return
    this.#isQueued = false
    this.#timer?.cancel()
    this.error = await this.#work().then(
      () => '',
      (error: Error) => error.message || String(error),
    )
    if (this.#isStopped) return
    this.#ended()
    this.#timer = this.#clock.after(this.#pauseMs, () => void this.run())
  }
}
