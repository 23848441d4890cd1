import { now, type Span } from './tenures.ts'

/** Tracks the periods without any change that could delay a participant. */
export class QuietTimes {
  readonly #ended: Span[] = []
  #state: string | undefined
  #since = now()

  /** Records the current state, which is polled often. Undefined means that a fault is active. */
  record(state: string | undefined): void {
    if (state === this.#state) return
    if (this.#state !== undefined) this.#ended.push({ from: this.#since, until: now() })
    this.#state = state
    this.#since = now()
  }

  get spans(): Span[] {
    return this.#state === undefined ? this.#ended : [...this.#ended, { from: this.#since, until: now() }]
  }
}
