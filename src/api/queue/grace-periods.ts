import type { Clock, Timer } from '../../common/clock.ts'

/**
 * How long a waiter keeps its place after its connection breaks, in milliseconds. It covers gRPC's first three attempts
 * to reconnect. A waiter that has crashed blocks the queue for at most this long.
 */
export const GRACE_PERIOD_MS = 5000

/** The places that this node keeps for disconnected callers, by token. */
export class GracePeriods {
  readonly #clock: Clock
  readonly #timers = new Map<number, Timer>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  start(token: number, milliseconds: number, withdraw: () => void): void {
    const timer = this.#clock.after(milliseconds, () => {
      this.#timers.delete(token)
      withdraw()
    })
    this.#timers.set(token, timer)
  }

  /** Hands a place over to a repeated call. Returns false if it is not kept here, or its withdrawal has begun. */
  reclaim(token: number): boolean {
    this.#timers.get(token)?.cancel()
    return this.#timers.delete(token)
  }
}
