import type { Clock, Timer } from '../clock.ts'

/** The settings of a keepalive. */
export interface KeepaliveOptions {
  /** A ping is sent after this long without traffic, in milliseconds. */
  readonly everyMs: number
  /** The connection is dead if nothing at all arrives for this long after a ping, in milliseconds. */
  readonly timeoutMs: number
  readonly clock: Clock
}

/** A connection that is checked. */
export interface Pingable {
  /** The number of bytes that were sent. */
  readonly bytesWritten: number
  /** Sends a ping. Calls `heard` when it is answered. */
  sendPing(heard: () => void): void
}

/**
 * Pings the other side of a quiet connection. Every byte that arrives counts as an answer: on a slow link, the answer to a ping has to
 * wait for all data that was sent before it. For the same reason, a side that only receives still pings: its sender may be waiting for
 * a sign of life.
 */
export class Keepalive {
  readonly #watched: Pingable
  readonly #options: KeepaliveOptions
  readonly #silent: () => void
  #timer: Timer
  #stopped = false
  #heardAt = -Infinity
  /** The number of pieces that have arrived. */
  #arrivals = 0
  /** The number of bytes that had been sent when the timer was set. */
  #written = 0

  /** @param silent is called once, if nothing has arrived in time */
  constructor(watched: Pingable, options: KeepaliveOptions, silent: () => void) {
    this.#watched = watched
    this.#options = options
    this.#silent = silent
    this.#timer = this.#askLater()
  }

  /** Something has arrived. */
  heard(): void {
    this.#arrivals++
    this.#heardAt = this.#options.clock.now()
  }

  /** The connection is closed. */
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
    // If this process was held up, the answer may have arrived already. Handle that first.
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
