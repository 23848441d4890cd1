import type { Clock, Timer } from '../clock.ts'

export interface KeepaliveOptions {
  /** A ping is sent after this long without traffic, in milliseconds. */
  readonly everyMs: number
  /** The connection is considered dead if nothing arrives for this long after a ping, in milliseconds. */
  readonly timeoutMs: number
  readonly clock: Clock
}

/** A connection that can be pinged. */
export interface Pingable {
  /** The number of bytes sent so far. */
  readonly bytesWritten: number
  /** Sends a ping. Calls `onAck` when it is acknowledged. */
  sendPing(heard: () => void): void
}

/**
 * Pings the peer on an idle connection. Any received byte counts as a response, because on a slow link the
 * acknowledgment queues behind all data sent before it. For the same reason, a side that only receives still pings:
 * the sender may be waiting for a sign of life.
 */
export class Keepalive {
  readonly #watched: Pingable
  readonly #options: KeepaliveOptions
  readonly #silent: () => void
  #timer: Timer
  #stopped = false
  #heardAt = -Infinity
  /** The number of chunks received. */
  #arrivals = 0
  /** The value of `bytesWritten` when the timer was set. */
  #written = 0

  /** @param onTimeout called once, if nothing arrives in time */
  constructor(watched: Pingable, options: KeepaliveOptions, silent: () => void) {
    this.#watched = watched
    this.#options = options
    this.#silent = silent
    this.#timer = this.#askLater()
  }

  /** Records that data has arrived. */
  heard(): void {
    this.#arrivals++
    this.#heardAt = this.#options.clock.now()
  }

  /** Stops pinging, once the connection is closed. */
  stop(): void {
    this.#stopped = true
    this.#timer.cancel()
  }

  #askLater(milliseconds = this.#options.everyMs): Timer {
    this.#written = this.#watched.bytesWritten
    return this.#options.clock.after(milliseconds, () => this.#askIfQuiet())
  }

  #askIfQuiet(): void {
    const { clock, everyMs } = this.#options
    const leftMs = Math.floor(this.#heardAt + everyMs - clock.now())
    if (leftMs > 0 && this.#watched.bytesWritten > this.#written) this.#timer = this.#askLater(leftMs)
    else this.#ask()
  }

  #ask(): void {
    const { clock, timeoutMs } = this.#options
    const before = this.#arrivals
    // If this process was stalled, the response may already have arrived. Process it first.
    this.#timer = clock.after(timeoutMs, () => clock.soon(() => this.#judge(before)))
    this.#watched.sendPing(() => {
      if (this.#stopped) return
      this.#timer.cancel()
      this.#timer = this.#askLater()
    })
  }

  #judge(before: number): void {
    if (this.#stopped) return
    if (this.#arrivals === before) this.#silent()
    else this.#timer = this.#askLater()
  }
}
