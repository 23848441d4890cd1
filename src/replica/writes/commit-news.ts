import type { Clock, Timer } from '../../clock.ts'

/** Writes with shorter pauses between them are a burst, in milliseconds. During a burst, the news waits this long. */
export const PAUSE_MS = 2

/** A burst has more writes than this. A program that waits for an event of its last write so loses a pause only now and then. */
export const BURST_WRITES = 8

export interface NewsParts {
  readonly clock: Clock
  /** True if a follower has not heard of a commit, and no entries are about to tell it. */
  hasNews(): boolean
  tell(): void
}

/**
 * Decides when a leader tells its followers of a commit. Their clients would otherwise wait for the next heartbeat: for an event, or
 * for their own write.
 *
 * On a quiet cluster it does so at once. During a burst, the next entries carry the news for free, while a message of its own would
 * wake every follower once more for each write. So the news waits a moment for them.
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
   * A write has come, whose entry will carry the news.
   *
   * @param isAlone no other write is under way
   * @param isForwarded a follower answers it only when it has the news, so the client's next write cannot bring that
   */
  wrote(isAlone: boolean, isForwarded: boolean): void {
    const hasPaused = isAlone && this.#parts.clock.now() - this.#appliedAt >= PAUSE_MS
    this.#burst = isForwarded || hasPaused ? 0 : this.#burst + 1
    this.#waiting?.cancel()
    this.#waiting = undefined
  }

  /** Entries were applied, and their writes answered. */
  applied(): void {
    this.#appliedAt = this.#parts.clock.now()
  }

  /** Has the followers told of the news, if there is any. Not before the answers to the clients of this node have left. */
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
