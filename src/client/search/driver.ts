import type { Clock, Timer } from '../../common/clock.ts'
import { type Attempt, type Goal, Search, type SearchEvent } from './search.ts'
import type { Topology } from './topology.ts'

/** A goal, and the I/O for it. The optional methods are named after the actions of a search. */
export interface SearchOwner extends Goal {
  /** Starts an attempt, whose outcome must not be reported before this returns. Returns a function that closes it. */
  dial(attempt: Attempt): () => void
  late?(): void
  roundEnded?(): void
  exhausted?(): void
}

/** Runs a search: opens and closes its attempts, and keeps its only timer. */
export class SearchDriver {
  readonly search: Pick<Search, 'errors' | 'hasOvertaken' | 'pending' | 'state'>
  readonly #search: Search
  readonly #clock: Clock
  readonly #owner: SearchOwner
  readonly #closers = new WeakMap<Attempt, () => void>()
  #timer: Timer | undefined
  #wakeAt = Infinity

  constructor(topology: Topology, clock: Clock, owner: SearchOwner) {
    this.search = this.#search = new Search(topology, owner)
    this.#clock = clock
    this.#owner = owner
  }

  /** Reports an event. Call `step` once the goal is up to date. */
  notify(event: SearchEvent): void {
    for (const attempt of this.#search.handle(event, this.#clock.now())) this.#closers.get(attempt)!()
    if (event.type === 'cancel') this.#sleep(Infinity)
  }

  /** Does what is due. */
  step(): void {
    for (;;) {
      const action = this.#search.next(this.#clock.now())
      if (action.type === 'sleep') return this.#sleep(action.until)
      if (action.type === 'dial') this.#closers.set(action.attempt, this.#owner.dial(action.attempt))
      else this.#owner[action.type]?.()
    }
  }

  #sleep(until: number): void {
    if (until === this.#wakeAt) return
    this.#timer?.cancel()
    this.#wakeAt = until
    if (until === Infinity) return
    this.#timer = this.#clock.after(Math.ceil(until - this.#clock.now()), () => {
      this.#wakeAt = Infinity
      // If this process was stalled, a response may have arrived already. Handle that first.
      this.#clock.soon(() => this.step())
    })
  }
}
