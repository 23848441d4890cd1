import { type BalsaClient, OutOfBoundsError } from 'balsa-client'
import type { ClientRateLimitInfo, Options, Store } from 'express-rate-limit'

/** A store for express-rate-limit that all instances share. It counts in fixed windows, with one write per request. */
export class RateLimitStore implements Store {
  readonly #counters: BalsaClient
  #windowMs = 60_000

  /** @param counters a namespace that no other limiter uses */
  constructor(counters: BalsaClient) {
    this.#counters = counters
  }

  init({ windowMs }: Options): void {
    this.#windowMs = windowMs
  }

  async increment(key: string): Promise<ClientRateLimitInfo> {
    const { counter, resetTime } = this.#windowOf(key)
    return { totalHits: await this.#counters.increment(counter, 1, { ttlMs: this.#windowMs }), resetTime }
  }

  async decrement(key: string): Promise<void> {
    await this.#counters.increment(this.#windowOf(key).counter, -1, { min: 0 }).catch((error: unknown) => {
      // The request was counted in the previous window.
      if (!(error instanceof OutOfBoundsError)) throw error
    })
  }

  async resetKey(key: string): Promise<void> {
    await this.#counters.delete(this.#windowOf(key).counter)
  }

  #windowOf(key: string): { counter: string; resetTime: Date } {
    const window = Math.floor(Date.now() / this.#windowMs)
    return { counter: `${key}/${window}`, resetTime: new Date((window + 1) * this.#windowMs) }
  }
}
