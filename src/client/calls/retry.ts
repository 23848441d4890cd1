import {
  AbortedError,
  BalsaError,
  CompactedError,
  TimeoutError,
  UnavailableError,
} from '../../common/errors.ts'

/** The initial and maximum delay between attempts, in milliseconds. */
const INITIAL_DELAY_MS = 20
const MAX_DELAY_MS = 500

/** Exponential backoff. Jitter keeps clients that failed together from retrying together. */
export class Backoff {
  readonly #random: () => number
  #attempts = 0

  /** @param random returns a number in [0, 1) */
  constructor(random: () => number) {
    this.#random = random
  }

  /**
   * Returns the next delay in milliseconds: a random value between 50% and 100% of a base delay that doubles each
   * time.
   */
  next(): number {
    const baseMs = Math.min(INITIAL_DELAY_MS * 2 ** this.#attempts, MAX_DELAY_MS)
    if (baseMs < MAX_DELAY_MS) this.#attempts++
    return baseMs / 2 + (this.#random() * baseMs) / 2
  }

  reset(): void {
    this.#attempts = 0
  }
}

/**
 * Retries a read of the current state until it succeeds, however long the cluster is unavailable. Each attempt runs
 * until its own deadline, so no backoff is needed. Rejects with any non-transient error.
 *
 * @param stopSignal stops further attempts once it is aborted
 */
export async function retryRead<T>(read: () => Promise<T>, stopSignal?: AbortSignal): Promise<T> {
  for (;;) {
    try {
      return await read()
    } catch (error) {
      // A scan's revision may be compacted between two pages. The next scan uses a newer one.
      const isTransient =
        error instanceof TimeoutError || error instanceof UnavailableError || error instanceof CompactedError
      if (!isTransient || stopSignal?.aborted) throw error
    }
  }
}

/** True if a call failed for lack of a response, and not because the cluster refused it. */
export function isOutage(error: unknown): boolean {
  return (
    error instanceof BalsaError &&
    ['TIMEOUT', 'UNAVAILABLE', 'OUTCOME_UNKNOWN', 'SESSION_EXPIRED'].includes(error.code)
  )
}

/** Like `retryRead`, for work that includes writes and is safe to repeat. The work must pass the signal to its calls. */
export async function retryOutages<T>(work: () => Promise<T>, signal: AbortSignal): Promise<T> {
  for (;;) {
    try {
      return await work()
    } catch (error) {
      if (!isOutage(error)) throw error
      if (signal.aborted) throw abortedBy(signal)
    }
  }
}

/** The error for a wait whose signal is aborted. */
export function abortedBy({ reason }: AbortSignal): BalsaError {
  return reason instanceof BalsaError ? reason : new AbortedError('the wait was aborted', { cause: reason })
}
