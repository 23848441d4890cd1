import type { LogIndex } from '../../raft/types.ts'

/** A follower may wait this many times as long as the leader has, before it counts as slower. */
const TOLERANCE_FACTOR = 3

/** A wait counts half after this many milliseconds. That outlasts the time between the stalls of a slow disk. */
const HALF_LIFE_MS = 30_000

/** Shorter waits excuse nothing, and need not be reported. In milliseconds. */
const MIN_WAIT_MS = 1000

/** A write that took longer was hung rather than slow, and must not excuse other nodes for minutes. In milliseconds. */
const MAX_WRITE_MS = 10_000

/** A longer interval between samples was a pause of this process. In milliseconds. */
const MAX_INTERVAL_MS = 2000

export interface WaitSample {
  readonly now: number
  /** For each store, the age of the write in progress, in milliseconds. */
  readonly writingMs: readonly number[]
  /** The last entry that this node could apply. */
  readonly applicable: LogIndex
  readonly applied: LogIndex
}

/**
 * The longest that a node has recently waited for its disk, or for an entry to be applied. The leader sends it in its
 * heartbeats, so that followers know what the current load does to a healthy node.
 */
export class RecentWait {
  #peakMs = 0
  #sampledAt: number | undefined
  #writingMs: readonly number[] = []
  /** The entry that is being timed. */
  #awaited = { index: 0, forMs: 0 }

  /** In whole milliseconds; 0 if there was no long wait. */
  get ms(): number {
    return this.#peakMs < MIN_WAIT_MS ? 0 : Math.round(this.#peakMs)
  }

  update({ now, writingMs, applicable, applied }: WaitSample): void {
    const elapsedMs = now - (this.#sampledAt ?? now)
    this.#sampledAt = now
    if (applied >= this.#awaited.index) this.#awaited = { index: applicable, forMs: 0 }
    else this.#awaited.forMs += Math.min(elapsedMs, MAX_INTERVAL_MS)
    // A write counts only once it has ended. One that hangs for good says nothing about the load.
    const writtenMs = Math.max(0, ...this.#writingMs.filter((ms, store) => writingMs[store]! < ms))
    this.#writingMs = writingMs
    const fadedMs = this.#peakMs * 0.5 ** (elapsedMs / HALF_LIFE_MS)
    this.#peakMs = Math.max(fadedMs, this.#awaited.forMs, Math.min(writtenMs, MAX_WRITE_MS))
  }

  /** Forgets waits that were this node's own fault. */
  reset(): void {
    this.#peakMs = 0
    this.#writingMs = []
    this.#awaited = { index: 0, forMs: 0 }
  }
}

/** The longest wait that does not count as a fault, in milliseconds. */
export function toleranceOf(leaderWaitMs: number): number {
  return TOLERANCE_FACTOR * leaderWaitMs
}
