import { MAX_DEBT_MS, type RateLimit } from '../../wire/access/limits.ts'

/** A bucket holds one second's worth of tokens, which is the largest burst. */
const BURST_MS = 1000

/** The time constant of the moving average of usage. */
const USAGE_WINDOW_MS = 10_000

/**
 * Refusals of one subject take turns, so that a client that retries immediately is slowed down. Each takes this long,
 * plus the time for its bytes. One within a frame is much cheaper than one that has its own HTTP/2 stream.
 */
export const REFUSAL_MS = Object.freeze({ call: 5, batched: 0.2, perByte: 1000 / 2 ** 23 })

const MAX_REFUSAL_DELAY_MS = 2000

/** A client that ignores errors repeats each of its concurrent calls after this time. */
const MAX_CALL_DELAY_MS = 5000

/**
 * Refusals of unary calls leave together at this interval. Their retries then arrive together, and the writes among
 * them share one round of replication instead of taking one each.
 */
const CALL_GROUP_MS = 20

/** Multiples of this, modulo 1, are spread evenly however many there are. */
const GOLDEN_RATIO = 0.618_033_988_75

/** A token bucket that may go into debt, because the size of a response is known only afterward. */
export class Bucket {
  /** 0 for no limit. */
  readonly #perMs: number
  #tokens: number
  /** Everything taken or requested, with exponential decay. */
  #recent = 0

  constructor(perSecond: number) {
    this.#perMs = perSecond / 1000
    this.#tokens = this.#perMs * BURST_MS
  }

  get isLimited(): boolean {
    return this.#perMs > 0
  }

  /** Recent use as a fraction of the limit. */
  get usage(): number {
    return this.isLimited ? this.#recent / (this.#perMs * USAGE_WINDOW_MS) : 0
  }

  refill(elapsedMs: number): void {
    this.#tokens = Math.min(this.#tokens + elapsedMs * this.#perMs, this.#perMs * BURST_MS)
    this.#recent *= Math.exp(-elapsedMs / USAGE_WINDOW_MS)
  }

  /** The time until the bucket holds `tokens`, in milliseconds; 0 if it already does. */
  waitMs(tokens: number): number {
    return this.isLimited ? Math.max(0, (tokens - this.#tokens) / this.#perMs) : 0
  }

  take(tokens: number): void {
    this.#tokens = Math.max(this.#tokens - tokens, -this.#perMs * MAX_DEBT_MS)
    this.#recent += tokens
  }

  /** Counts use that a log-only limit lets through, without a debt that enforcing it would not have caused. */
  record(tokens: number): void {
    this.#recent += tokens
  }
}

/** What one user or address has used of its limit on this node. */
export class Account {
  /** The user name or IP address. */
  readonly subject: string
  readonly limit: RateLimit
  readonly requests: Bucket
  readonly bytes: Bucket
  /** The earliest time for the next log line about this subject. */
  nextLogAt = -Infinity
  #now: number
  #refusalsEndAt = -Infinity
  #spread = 0

  constructor(subject: string, limit: RateLimit, now: number) {
    this.subject = subject
    this.limit = limit
    this.requests = new Bucket(limit.requestsPerSecond)
    this.bytes = new Bucket(limit.bytesPerSecond)
    this.#now = now
  }

  /** The time of the last `advance`. */
  get now(): number {
    return this.#now
  }

  advance(now: number): void {
    this.requests.refill(now - this.#now)
    this.bytes.refill(now - this.#now)
    this.#now = now
  }

  /** The time until a request is admitted, in milliseconds. Any size is, as long as there is no debt. */
  get waitMs(): number {
    return Math.max(this.requests.waitMs(1), this.bytes.waitMs(0))
  }

  /** Like `refusalDelayMs`, for a unary call of this size. */
  callDelayMs(bytes: number): number {
    const delayMs = this.refusalDelayMs(REFUSAL_MS.call + bytes * REFUSAL_MS.perByte, MAX_CALL_DELAY_MS)
    return delayMs < 1 ? 0 : Math.ceil((this.#now + delayMs) / CALL_GROUP_MS) * CALL_GROUP_MS - this.#now
  }

  /** Returns how long to hold a refusal, in milliseconds. It is 0 unless earlier ones are still taking their turns. */
  refusalDelayMs(durationMs: number, maxMs = MAX_REFUSAL_DELAY_MS): number {
    const delayMs = Math.max(0, this.#refusalsEndAt - this.#now)
    if (delayMs < maxMs) {
      this.#refusalsEndAt = this.#now + Math.min(delayMs + durationMs, 2 * maxMs)
      return delayMs
    }
    // With equal delays, the retries would all arrive at the same moment, again and again.
    this.#spread = (this.#spread + GOLDEN_RATIO) % 1
    return (maxMs * (1 + this.#spread)) / 2
  }
}
