import type { LogIndex } from '../raft/types.ts'
import type { StateInForce } from './state/state-in-force.ts'

/** The part of the log that this node has applied, for requests that have to wait for it. */
export class AppliedLog {
  readonly #state: StateInForce
  #waiting: { readonly upTo: LogIndex; readonly run: () => void }[] = []

  constructor(state: StateInForce) {
    this.#state = state
  }

  /** The last entry that is applied as a whole. */
  get index(): LogIndex {
    return this.#state.machine.applied.index
  }

  /** Calls `run` once everything up to an entry is applied. Returns what cancels that. */
  whenReached(upTo: LogIndex, run: () => void): () => void {
    const waiting = { upTo, run }
    this.#waiting.push(waiting)
    return () => (this.#waiting = this.#waiting.filter((other) => other !== waiting))
  }

  /** More is applied. */
  advanced(): void {
    if (this.#waiting.length === 0) return
    const { index } = this
    const waiting = this.#waiting
    this.#waiting = waiting.filter(({ upTo }) => upTo > index)
    for (const { upTo, run } of waiting) if (upTo <= index) run()
  }
}
