import type { LogIndex } from '../raft/types.ts'
import type { StateInForce } from './state/state-in-force.ts'

/** Tracks how far this node has applied the log, for requests that must wait for a given entry. */
export class AppliedLog {
  readonly #state: StateInForce
  #waiting: { readonly upTo: LogIndex; readonly run: () => void }[] = []

  constructor(state: StateInForce) {
    this.#state = state
  }

  /** The index of the last fully applied entry. */
  get index(): LogIndex {
    return this.#state.machine.applied.index
  }

  /** Calls `run` once all entries up to `upTo` are applied. Returns a function that cancels the wait. */
  whenReached(upTo: LogIndex, run: () => void): () => void {
    const waiting = { upTo, run }
    this.#waiting.push(waiting)
    return () => (this.#waiting = this.#waiting.filter((other) => other !== waiting))
  }

  /** Call after more entries have been applied. */
  advanced(): void {
    if (this.#waiting.length === 0) return
    const { index } = this
    const waiting = this.#waiting
    this.#waiting = waiting.filter(({ upTo }) => upTo > index)
    for (const { upTo, run } of waiting) if (upTo <= index) run()
  }
}
