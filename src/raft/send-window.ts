/** This much may always be in transit. At 10 Mbit/s, it takes a fifth of a second. */
export const MIN_WINDOW_BYTES = 256 * 1024

/** One message in this many bytes is tracked, so that small ones cost next to nothing. */
export const MARK_BYTES = MIN_WINDOW_BYTES / 4

/**
 * Pings start at this many bytes in transit, well before the window is full. Bytes that arrived long ago would otherwise
 * count in the next measurement, and make the link look wider than it is.
 */
const PING_BYTES = MIN_WINDOW_BYTES / 2

/**
 * How long the data in transit should take to arrive and be confirmed, in milliseconds. It must exceed the network's
 * round trip, or the window cannot grow.
 */
export const WINDOW_MS = 1000

/** A measurement is discarded after this many target times, because the link may have changed. */
const MAX_AGE = 2

/** A tracked message. */
export interface Mark {
  /** The bytes sent up to its end. */
  readonly offset: number
  /** Those of them that were not known to have arrived when it was sent. */
  readonly bytes: number
  readonly sentAt: number
  /** True if a ping must follow it. */
  readonly needsPing: boolean
}

/**
 * How many bytes may be in transit on an ordered stream, so that a heartbeat or a renewal behind them waits only for about
 * a target time. It times a message together with everything that was ahead of it.
 *
 * The time ends when the message arrives, not when it is acknowledged. An acknowledgment also waits for a disk, and a
 * smaller window makes no sync shorter. So the sender follows the message with a ping, which the receiver returns
 * without using its disk.
 *
 * Times are in any one unit.
 */
export class SendWindow {
  /** The bytes that may be sent now. Negative if too many are in transit. */
  room = MIN_WINDOW_BYTES
  readonly #target: number
  #bytes = MIN_WINDOW_BYTES
  #sent = 0
  #marked = 0
  #arrived = 0
  #measuredAt = 0

  constructor(target: number) {
    this.#target = target
  }

  /** The number of bytes that the link carries in the target time. */
  get bytes(): number {
    return this.#bytes
  }

  /** Returns a mark if the arrival of this message must be reported. */
  sent(messageBytes: number, now: number): Mark | undefined {
    this.#sent += messageBytes
    if (this.#sent - this.#marked < MARK_BYTES) return undefined
    const isTiming = this.#marked - this.#arrived >= MIN_WINDOW_BYTES
    if (!isTiming && now - this.#measuredAt > MAX_AGE * this.#target) this.#bytes = MIN_WINDOW_BYTES
    this.#marked = this.#sent
    const bytes = this.#marked - this.#arrived
    this.room = this.#bytes - bytes
    return { offset: this.#marked, bytes, sentAt: now, needsPing: bytes >= PING_BYTES }
  }

  /**
   * Call when a ping or an acknowledgment shows that a message has arrived, and with it all earlier ones.
   *
   * @param maxGrowth the maximum ratio of the new window to the bytes that were timed
   */
  arrived({ offset, bytes, sentAt }: Mark, now: number, maxGrowth = Infinity): void {
    if (offset <= this.#arrived) return
    this.#arrived = offset
    if (bytes >= MIN_WINDOW_BYTES) {
      this.#measuredAt = now
      // The time is rounded up, because a clock may have coarse ticks.
      const growth = Math.min(this.#target / (now - sentAt + 1), maxGrowth)
      this.#bytes = Math.max(Math.floor(bytes * growth), MIN_WINDOW_BYTES)
    }
    this.room = this.#bytes - (this.#marked - this.#arrived)
  }

  /** Forgets the data in transit, which was lost. */
  reset(): void {
    this.#arrived = this.#marked = this.#sent
    this.room = this.#bytes
  }
}
