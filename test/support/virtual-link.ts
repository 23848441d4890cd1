import type { ManualClock } from './manual-clock.ts'

/** One direction of a link with a rate, a delay and an unlimited queue, in virtual time. */
export class VirtualLink {
  bytesPerMs: number
  /** The longest time for which a heartbeat would have waited in the queue. */
  maxQueueMs = 0
  readonly #clock: ManualClock
  readonly #delayMs: number
  #freeAt = 0

  constructor(clock: ManualClock, megabitsPerSecond: number, roundTripMs: number) {
    this.#clock = clock
    this.bytesPerMs = 125 * megabitsPerSecond
    this.#delayMs = roundTripMs / 2
  }

  carry(bytes: number, onArrival: () => void): void {
    const now = this.#clock.now()
    this.#freeAt = Math.max(now, this.#freeAt) + bytes / this.bytesPerMs
    this.maxQueueMs = Math.max(this.maxQueueMs, this.#freeAt - now)
    this.#clock.after(Math.ceil(this.#freeAt + this.#delayMs) - now, onArrival)
  }
}
