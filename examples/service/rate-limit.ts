import { randomUUID } from 'node:crypto'
import { type BalsaClient, OutOfBoundsError } from 'balsa-client'
import type { ClientRateLimitInfo, Options, Store } from 'express-rate-limit'

/** A store for express-rate-limit that all instances share. It counts in fixed windows, with one write per request. */
export class RateLimitStore implements Store {
  /** Not part of any key. Without it, express-rate-limit reports two limiters on a route as one that counts twice. */
  readonly prefix = randomUUID()
  readonly #counters: BalsaClient
  #windowMs = 60_000

  /** @param counters a namespace that no other limiter uses */
  constructor(counters: BalsaClient) {
    this.#counters = counters
  }

  init({ windowMs }: Options): void {
    this.#windowMs = windowMs
  }

  async get(key: string): Promise<ClientRateLimitInfo | undefined> {
    const { counter, resetTime } = this.#windowOf(key)
    const entry = await this.#counters.get(counter)
    return entry && { totalHits: Number(entry.text()), resetTime }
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

  async resetAll(): Promise<void> {
    await this.#counters.deleteInBatches({ prefix: '' })
  }

  #windowOf(key: string): { counter: string; resetTime: Date } {
    const window = Math.floor(Date.now() / this.#windowMs)
    return { counter: `${key}/${window}`, resetTime: new Date((window + 1) * this.#windowMs) }
  }
}
