/**
 * The window is this many times the bandwidth-delay product. Acknowledgments come in steps, so a window that limits the
 * rate may be only half used, and it must grow even then.
 */
const GAIN = 3

/** A longer round trip may be due to a queue, which a wider window would only lengthen. */
const MAX_ROUND_TRIP_MS = 100

/** Data arrives in bursts, so the rate is measured over at least two round trips and this many milliseconds. */
const MIN_PERIOD_MS = 10

/**
 * How many bytes may be in flight. It follows the link, so that a fast and distant one is kept busy, while a slow one
 * has no long queue in front of heartbeats.
 */
export class FlowWindow {
  bytes: number
  maxBytes: number
  readonly #minBytes: number
  #roundTripMs = MAX_ROUND_TRIP_MS
  #periodStart: number | undefined
  #periodBytes = 0

  constructor(minBytes: number, maxBytes = minBytes) {
    this.bytes = this.#minBytes = minBytes
    this.maxBytes = maxBytes
  }

  /** Only the shortest one counts. The others include time in queues. */
  recordRoundTrip(ms: number): void {
    this.#roundTripMs = Math.min(this.#roundTripMs, ms)
  }

  /** @param bytes what has arrived since the last call */
  recordDelivery(bytes: number, nowMs: number): void {
    if (this.#periodStart === undefined) {
      this.#periodStart = nowMs
      return
    }
    this.#periodBytes += bytes
    const periodMs = nowMs - this.#periodStart
    if (periodMs < Math.max(2 * this.#roundTripMs, MIN_PERIOD_MS)) return
    // It shrinks gradually, because the sender may only have paused.
    const wanted = Math.max((GAIN * this.#roundTripMs * this.#periodBytes) / periodMs, this.bytes / 2)
    this.bytes = Math.max(this.#minBytes, Math.floor(Math.min(wanted, this.maxBytes)))
    this.#periodStart = nowMs
    this.#periodBytes = 0
  }
}
