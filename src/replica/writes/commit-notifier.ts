import type { Clock, Timer } from '../../common/clock.ts'

/**
 * Writes less than this many milliseconds apart form a burst. During a burst, notifications are delayed by this long.
 */
export const PAUSE_MS = 2

/**
 * A burst is more than this many writes. A client that waits for the watch event of its last write is therefore only
 * occasionally delayed.
 */
export const BURST_WRITES = 8

/**
 * After this many writes in a burst, the delay is up to LONG_BURST_DELAY_MS, and a write no longer cancels it. Node wakes
 * up even for a canceled timer, so a new one for each write would cost an event loop turn per write.
 */
export const LONG_BURST_WRITES = 32
export const LONG_BURST_DELAY_MS = 10

export interface CommitNotifierDeps {
  readonly clock: Clock
  /** True if a follower has not been notified of a commit, and no entries are about to carry it. */
  needsNotice(): boolean
  notify(): void
}

/**
 * Decides when a leader notifies its followers of a commit. Otherwise their clients would have to wait until the next
 * heartbeat for a watch event or for their own write.
 *
 * On a quiet cluster, it notifies them immediately. During a burst, the next entries carry the commit index for free,
 * whereas a separate message would wake every follower once more per write. So the notification briefly waits for
 * those entries.
 */
export class CommitNotifier {
  readonly #deps: CommitNotifierDeps
  /** The number of writes since the last pause. */
  #burstWrites = 0
  #appliedAt = -Infinity
  #isScheduled = false
  #delayTimer: Timer | undefined

  constructor(deps: CommitNotifierDeps) {
    this.#deps = deps
  }

  /**
   * Call when a write arrives. Its entry will carry the commit index.
   *
   * @param isOnlyWrite true if no other write is in progress
   * @param isForwarded true if a follower responds only after learning of the commit, so the client's next write
   *   cannot carry it
   */
  writeArrived(isOnlyWrite: boolean, isForwarded: boolean): void {
    const hasPaused = isOnlyWrite && this.#deps.clock.now() - this.#appliedAt >= PAUSE_MS
    this.#burstWrites = isForwarded || hasPaused ? 0 : this.#burstWrites + 1
    if (this.#burstWrites >= LONG_BURST_WRITES) return
    this.#delayTimer?.cancel()
    this.#delayTimer = undefined
  }

  /** Call after entries have been applied and their writes acknowledged. */
  applied(): void {
    this.#appliedAt = this.#deps.clock.now()
  }

  /** Schedules a notification if one is needed. It is sent only after the responses to this node's own clients. */
  notifySoon(): void {
    const { clock } = this.#deps
    if (this.#isScheduled || !this.#deps.needsNotice()) return
    if (this.#burstWrites < BURST_WRITES) {
      this.#isScheduled = true
      clock.soon(() => {
        this.#isScheduled = false
        this.#notify()
      })
    } else {
      const delayMs = this.#burstWrites < LONG_BURST_WRITES ? PAUSE_MS : LONG_BURST_DELAY_MS
      this.#delayTimer ??= clock.after(delayMs, () => {
        this.#delayTimer = undefined
        this.#notify()
      })
    }
  }

  #notify(): void {
    if (this.#deps.needsNotice()) this.#deps.notify()
  }
}
