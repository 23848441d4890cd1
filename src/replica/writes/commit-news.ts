import type { Clock, Timer } from '../../clock.ts'

/**
 * Writes less than this many milliseconds apart form a burst. During a burst, notifications are delayed by this long.
 */
export const PAUSE_MS = 2

/**
 * A burst is more than this many writes. A client that waits for the watch event of its last write is therefore only
 * occasionally delayed.
 */
export const BURST_WRITES = 8

export interface NewsParts {
  readonly clock: Clock
  /** True if a follower has not been notified of a commit, and no entries are about to carry it. */
  hasNews(): boolean
  tell(): void
}

/**
 * Decides when a leader notifies its followers of a commit. Otherwise their clients would have to wait until the next
 * heartbeat for a watch event or for their own write.
 *
 * On a quiet cluster, it notifies them immediately. During a burst, the next entries carry the commit index for free,
 * whereas a separate message would wake every follower once more per write. So the notification briefly waits for
 * those entries.
 */
export class CommitNews {
  readonly #parts: NewsParts
  /** The number of writes since the last pause. */
  #burst = 0
  #appliedAt = -Infinity
  #isSoon = false
  #waiting: Timer | undefined

  constructor(parts: NewsParts) {
    this.#parts = parts
  }

  /**
   * Call when a write arrives. Its entry will carry the commit index.
   *
   * @param isOnlyWrite true if no other write is in progress
   * @param isForwarded true if a follower responds only after learning of the commit, so the client's next write
   *   cannot carry it
   */
  wrote(isAlone: boolean, isForwarded: boolean): void {
    const hasPaused = isAlone && this.#parts.clock.now() - this.#appliedAt >= PAUSE_MS
    this.#burst = isForwarded || hasPaused ? 0 : this.#burst + 1
    this.#waiting?.cancel()
    this.#waiting = undefined
  }

  /** Call after entries have been applied and their writes acknowledged. */
  applied(): void {
    this.#appliedAt = this.#parts.clock.now()
  }

  /** Schedules a notification if one is needed. It is sent only after the responses to this node's own clients. */
  tellSoon(): void {
    const { clock } = this.#parts
    if (this.#isSoon || !this.#parts.hasNews()) return
    if (this.#burst < BURST_WRITES) {
      this.#isSoon = true
      clock.soon(() => {
        this.#isSoon = false
        this.#tell()
      })
    } else {
      this.#waiting ??= clock.after(PAUSE_MS, () => {
        this.#waiting = undefined
        this.#tell()
      })
    }
  }

  #tell(): void {
    if (this.#parts.hasNews()) this.#parts.tell()
  }
}
