/** This much may always be in flight. At 10 Mbit/s, it takes a fifth of a second. */
export const MIN_WINDOW_BYTES = 256 * 1024

/**
 * How long the data in flight should take to be acknowledged, in milliseconds. It must exceed the round trip and a disk
 * write together, or the window cannot grow.
 */
export const WINDOW_MS = 1000

/** A measurement is discarded after this many target times, because the link may have changed. */
const MAX_AGE = 2

/**
 * How many bytes may be unacknowledged on an ordered stream, so that a heartbeat or a renewal behind them waits only for
 * about a target time. It times one message after another, together with everything that was ahead of it.
 *
 * A stream with less than `MIN_WINDOW_BYTES` in flight need not report anything. Times are in any one unit.
 */
export class SendWindow {
  bytes: number
  /** The message that is being timed. */
  timed: { readonly id: number; readonly bytes: number; readonly sentAt: number } | undefined
  readonly #target: number
  readonly #maxBytes: number
  #measuredAt = 0

  constructor(target: number, maxBytes: number) {
    this.#target = target
    this.#maxBytes = maxBytes
    this.bytes = this.#limit(0)
  }

  /** @param inFlightBytes including this message */
  sent(id: number, inFlightBytes: number, now: number): void {
    if (this.timed !== undefined) return
    if (now - this.#measuredAt > MAX_AGE * this.#target) this.bytes = this.#limit(0)
    this.timed = { id, bytes: inFlightBytes, sentAt: now }
  }

  /** Call when the timed message has been acknowledged. */
  measure(now: number): void {
    const { bytes, sentAt } = this.timed!
    this.timed = undefined
    this.#measuredAt = now
    // The time is rounded up, because a clock may have coarse ticks.
    this.bytes = this.#limit(Math.floor((bytes * this.#target) / (now - sentAt + 1)))
  }

  #limit(bytes: number): number {
    return Math.min(Math.max(bytes, MIN_WINDOW_BYTES), this.#maxBytes)
  }
}
