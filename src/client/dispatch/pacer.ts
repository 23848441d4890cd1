import type { Clock, Timer } from '../../common/clock.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'

const TICK_MS = 20

/** Calls per tick: after the first pause, and at which pacing ends. */
const INITIAL_WINDOW = 16
const MAX_WINDOW = 16_384

/** The window grows by this factor per tick, and is halved by each pause. */
const GROWTH = 1.25

/**
 * Slows a client down to its rate limit. After a refusal, it pauses as long as the node suggests, and then sends more
 * calls with each tick until the next refusal. Resending everything at once would only get most of it refused again.
 */
export class Pacer {
  /** The latest refusal; undefined while the client is not being paced. */
  refusal: ErrorDetail | undefined = undefined
  /** The number of calls that may still be sent before the next tick. */
  allowance = 0
  /** When the pause after the latest refusal ends. */
  resumesAt = -Infinity
  readonly #clock: Clock
  readonly #random: () => number
  readonly #ready: () => void
  #window = INITIAL_WINDOW
  #isPaused = false
  #timer: Timer | undefined

  /** @param ready called when more calls may be sent */
  constructor(clock: Clock, random: () => number, ready: () => void) {
    this.#clock = clock
    this.#random = random
    this.#ready = ready
  }

  refused(refusal: ErrorDetail): void {
    if (this.#isPaused) return
    const isFirst = this.refusal === undefined
    this.#window = isFirst ? INITIAL_WINDOW : Math.max(1, this.#window / 2)
    this.refusal = refusal
    this.allowance = 0
    this.#isPaused = true
    this.#timer?.cancel()
    const pauseMs = Math.max(TICK_MS, refusal.retryAfterMs ?? 0) * (1 + this.#random() / 2)
    this.resumesAt = this.#clock.now() + pauseMs
    this.#timer = this.#clock.after(pauseMs, this.#tick)
  }

  stop(): void {
    this.#timer?.cancel()
  }

  readonly #tick = (): void => {
    if (!this.#isPaused) this.#window *= GROWTH
    this.#isPaused = false
    this.allowance = Math.floor(this.#window)
    if (this.#window > MAX_WINDOW) this.refusal = undefined
    else this.#timer = this.#clock.after(TICK_MS, this.#tick)
    this.#ready()
  }
}
