import type { Clock, Timer } from '../common/clock.ts'

export interface KeepaliveOptions {
  /** A ping is sent after this long without traffic, in milliseconds. */
  readonly everyMs: number
  /** The connection is considered dead if nothing arrives for this long after a ping, in milliseconds. */
  readonly timeoutMs: number
  readonly clock: Clock
  /** A stream with this path has a connection to itself, and detects silence without these pings. */
  readonly exceptPath?: string
}

/** A connection that can be pinged. */
export interface Pingable {
  /** The number of bytes sent so far. */
  readonly bytesWritten: number
  /** Sends a ping. Calls `onAck` when it is acknowledged. */
  sendPing(onAck: () => void): void
}

/**
 * Pings the peer on an idle connection. Any received byte counts as a response, because on a slow link the
 * acknowledgment queues behind all data sent before it. For the same reason, a side that only receives still pings:
 * the sender may be waiting for a sign of life.
 */
export class Keepalive {
  readonly #connection: Pingable
  readonly #options: KeepaliveOptions
  readonly #onTimeout: () => void
  #timer: Timer
  #stopped = false
  #lastActivityAt = -Infinity
  /** The number of chunks received. */
  #arrivals = 0
  /** The value of `bytesWritten` when the timer was set. */
  #written = 0
  /** When to repeat an unacknowledged ping, if data is still arriving. */
  #repeatAt = Infinity

  /** @param onTimeout called once, if nothing arrives in time */
  constructor(connection: Pingable, options: KeepaliveOptions, onTimeout: () => void) {
    this.#connection = connection
    this.#options = options
    this.#onTimeout = onTimeout
    this.#timer = this.#schedulePing()
  }

  /** Records that data has arrived. */
  recordActivity(): void {
    this.#arrivals++
    this.#lastActivityAt = this.#options.clock.now()
    if (this.#lastActivityAt >= this.#repeatAt && !this.#stopped) this.#sendPing()
  }

  /** Stops pinging, once the connection is closed. */
  stop(): void {
    this.#stopped = true
    this.#timer.cancel()
  }

  #schedulePing(milliseconds = this.#options.everyMs): Timer {
    this.#repeatAt = Infinity
    this.#written = this.#connection.bytesWritten
    return this.#options.clock.after(milliseconds, () => this.#pingIfIdle())
  }

  #pingIfIdle(): void {
    const { clock, everyMs } = this.#options
    const remainingMs = Math.floor(this.#lastActivityAt + everyMs - clock.now())
    if (remainingMs > 0 && this.#connection.bytesWritten > this.#written)
      this.#timer = this.#schedulePing(remainingMs)
    else this.#ping()
  }

  #ping(): void {
    const { clock, timeoutMs } = this.#options
    const arrivalsBefore = this.#arrivals
    // If this process was stalled, the response may already have arrived. Process it first.
    this.#timer = clock.after(timeoutMs, () => clock.soon(() => this.#checkTimeout(arrivalsBefore)))
    this.#sendPing()
  }

  #sendPing(): void {
    const { clock, everyMs } = this.#options
    this.#repeatAt = clock.now() + everyMs
    this.#connection.sendPing(() => {
      if (this.#stopped) return
      this.#timer.cancel()
      this.#timer = this.#schedulePing()
    })
  }

  #checkTimeout(arrivalsBefore: number): void {
    if (this.#stopped) return
    if (this.#arrivals === arrivalsBefore) this.#onTimeout()
    else this.#timer = this.#schedulePing()
  }
}
