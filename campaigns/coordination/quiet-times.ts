import { now, type Span } from './tenures.ts'

/** The times in which nothing changed that could hold anybody up. */
export class QuietTimes {
  readonly #ended: Span[] = []
  #state: string | undefined
  #since = now()

  /** Takes the state of things, which is asked often. Undefined: there is trouble. */
  note(state: string | undefined): void {
    if (state === this.#state) return
    if (this.#state !== undefined) this.#ended.push({ from: this.#since, until: now() })
    this.#state = state
    this.#since = now()
  }

  get spans(): Span[] {
    return this.#state === undefined ? this.#ended : [...this.#ended, { from: this.#since, until: now() }]
  }
}
