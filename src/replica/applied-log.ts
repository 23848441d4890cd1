import type { LogIndex } from '../raft/types.ts'
import type { CurrentState } from './state/current-state.ts'

/** Tracks how far this node has applied the log, for requests that must wait for a given entry. */
export class AppliedLog {
  readonly #state: CurrentState
  #waiters: { readonly upTo: LogIndex; readonly run: () => void }[] = []

  constructor(state: CurrentState) {
    this.#state = state
  }

  /** The index of the last fully applied entry. */
  get index(): LogIndex {
    return this.#state.machine.applied.index
  }

  /** Calls `run` once all entries up to `upTo` are applied. Returns a function that cancels the wait. */
  whenReached(upTo: LogIndex, run: () => void): () => void {
    const waiter = { upTo, run }
    this.#waiters.push(waiter)
    return () => (this.#waiters = this.#waiters.filter((other) => other !== waiter))
  }

  /** Call after more entries have been applied. */
  advanced(): void {
    if (this.#waiters.length === 0) return
    const { index } = this
    const waiters = this.#waiters
    this.#waiters = []
    for (const waiter of waiters) if (waiter.upTo > index) this.#waiters.push(waiter)
    for (const { upTo, run } of waiters) if (upTo <= index) run()
  }
}
