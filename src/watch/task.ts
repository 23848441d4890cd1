import type { Clock } from '../clock.ts'

/** A task holds up other work for this long, in milliseconds. */
const TURN_MS = 2
/** The clock is read once per this many steps, so that small jobs always finish in one turn. */
const STEPS_PER_CHECK = 16

/** Yielded to end the turn, however short it was. */
export const NEXT_TURN = 'next turn'

/** Work that may be interrupted wherever it yields. It yields true after a step that may have been expensive. */
export type Steps = Generator<true | typeof NEXT_TURN | void, void, void>

/** Runs a job in short turns, and never twice at the same time. */
export class Task {
  readonly #clock: Clock
  readonly #job: () => Steps
  readonly #failed: (error: unknown) => void
  #steps: Steps | undefined
  #isWanted = false

  /** @param failed is called if the job throws. The task never runs again. */
  constructor(clock: Clock, job: () => Steps, failed: (error: unknown) => void) {
    this.#clock = clock
    this.#job = job
    this.#failed = failed
  }

  /** True from the start of the job until its end. */
  get isRunning(): boolean {
    return this.#steps !== undefined
  }

  /** Starts the job now. If it is running, it runs once more afterward. */
  run(): void {
    if (this.#start()) this.#turn()
  }

  /** The same, at the end of this turn of the event loop. */
  schedule(): void {
    if (this.#start()) this.#clock.soon(this.#turn)
  }

  #start(): boolean {
    this.#isWanted = this.isRunning
    this.#steps ??= this.#job()
    return !this.#isWanted
  }

  readonly #turn = (): void => {
    const began = this.#clock.now()
    try {
      for (let count = 1; ; count++) {
        const { done, value } = this.#steps!.next()
        if (done === true) {
          this.#steps = undefined
          if (!this.#isWanted) return
          this.#start()
        }
        if (value === NEXT_TURN) return this.#clock.soon(this.#turn)
        const mustCheck = value === true || count % STEPS_PER_CHECK === 0
        if (mustCheck && this.#clock.now() - began >= TURN_MS) return this.#clock.soon(this.#turn)
      }
    } catch (error) {
      this.#failed(error)
    }
  }
}
