import type { LogIndex } from '../../raft/types.ts'

/** A node has caught up once it lags by at most this or an election timeout, in milliseconds. */
const CAUGHT_UP_MS = 1000

/** It has fallen behind again at this multiple. The gap keeps a node under heavy load from flapping. */
const BEHIND_FACTOR = 5

/**
 * Decides whether a node keeps up with the leader. Lag is measured in time, as the age of the newest commit index
 * that the node has reached, because under load a node is always some entries behind.
 */
export class Lag {
  isCaughtUp = false
  readonly #limitMs: number
  #target = Infinity
  #targetAt = -Infinity
  #reachedAt = -Infinity

  constructor(electionMs: number) {
    this.#limitMs = Math.max(CAUGHT_UP_MS, electionMs)
  }

  /**
   * @param commit the leader's commit index, or undefined if it is unknown
   * @param toleranceMs a node that has caught up may always take this long to reach an entry
   */
  update(now: number, position: LogIndex, commit: LogIndex | undefined, toleranceMs = 0): void {
    if (commit !== undefined && (position >= this.#target || this.#target === Infinity)) {
      this.#reachedAt = position >= commit ? now : this.#targetAt
      this.#target = commit
      this.#targetAt = now
    }
    const lagMs = now - this.#reachedAt
    const isTolerated = this.isCaughtUp && now - this.#targetAt < toleranceMs
    this.isCaughtUp = isTolerated || lagMs <= this.#limitMs * (this.isCaughtUp ? BEHIND_FACTOR : 1)
  }
}
