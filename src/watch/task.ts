import type { Priority, Scheduler } from '../common/scheduler.ts'

/** The clock is only checked every this many steps, so that small jobs always finish in one turn. */
const STEPS_PER_CHECK = 16

/** Yield this to end the turn early. */
export const NEXT_TURN = 'next turn'

/** Work that can be suspended wherever it yields. It yields true after a potentially expensive step. */
export type Steps = Generator<true | typeof NEXT_TURN | void, void, void>

/** Runs a job in short turns, and never concurrently with itself. */
export class Task {
  readonly #scheduler: Scheduler
  readonly #priority: Priority
  readonly #job: () => Steps
  readonly #onError: (error: unknown) => void
  #steps: Steps | undefined
  #shouldRerun = false

  /** @param onError called if the job throws. The next run starts the job anew. */
  constructor(scheduler: Scheduler, priority: Priority, job: () => Steps, onError: (error: unknown) => void) {
    this.#scheduler = scheduler
    this.#priority = priority
    this.#job = job
    this.#onError = onError
  }

  /** True from the start of the job until it finishes. */
  get isRunning(): boolean {
    return this.#steps !== undefined
  }

  /** Starts the job now. If it is already running, it runs once more afterward. */
  run(): void {
    if (this.#start()) this.#turn()
  }

  /** Like `run`, but in the next turn. */
  schedule(): void {
    if (this.#start()) this.#continueLater()
  }

  #continueLater(): void {
    this.#scheduler.later(this.#priority, this, this.#turn)
  }

  #start(): boolean {
    this.#shouldRerun = this.isRunning
    this.#steps ??= this.#job()
    return !this.#shouldRerun
  }

  readonly #turn = (): void => {
    const startedAt = this.#scheduler.clock.now()
    try {
      for (let count = 1; ; count++) {
        const { done, value } = this.#steps!.next()
        if (done === true) {
          this.#steps = undefined
          if (!this.#shouldRerun) return
          this.#start()
        }
        if (value === NEXT_TURN) return this.#continueLater()
        const mustCheck = value === true || count % STEPS_PER_CHECK === 0
        if (mustCheck && !this.#scheduler.spend(this.#priority, startedAt)) return this.#continueLater()
      }
    } catch (error) {
      this.#steps = undefined
      this.#onError(error)
    }
  }
}
