import type { Clock, Timer } from '../../../common/clock.ts'

/**
 * The keepalive interval, in milliseconds. It must stay well below the client library's `QUIET_MS`, the period of
 * silence after which clients try other nodes.
 */
const KEEPALIVE_INTERVAL_MS = 150

/**
 * Sends regular keepalives on a client's stream while a response is pending or a long request is arriving. Otherwise
 * a slow disk or link would look like a dead node, and the client would resend everything.
 */
export class StreamKeepalive {
  readonly #clock: Clock
  readonly #isWaiting: () => boolean
  readonly #send: () => void
  #incoming = false
  #timer: Timer | undefined

  /**
   * @param isWaiting returns whether the client is waiting for a response
   * @param send sends the client an empty frame
   */
  constructor(clock: Clock, isWaiting: () => boolean, send: () => void) {
    this.#clock = clock
    this.#isWaiting = isWaiting
    this.#send = send
  }

  /** Call when requests arrive. */
  arm(): void {
    this.#timer ??= this.#clock.after(KEEPALIVE_INTERVAL_MS, this.#onTimer)
  }

  /** Call when part of a request arrives. */
  arriving(): void {
    this.#incoming = true
    this.arm()
  }

  /** Call when the client is gone. */
  stop(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  readonly #onTimer = (): void => {
    this.#timer = undefined
    if (!this.#incoming && !this.#isWaiting()) return
    this.#incoming = false
    this.arm()
    this.#send()
  }
}
