import type { BalsaError } from '../../common/errors.ts'
import { refusesToken } from '../access/credentials.ts'
import type { TokenRenewal } from '../access/token-renewal.ts'
import type { Call, PendingCalls } from './calls.ts'

export interface TokenRetryEvents {
  /** Calls are back in their queues. */
  requeued(): void
  fail(call: Call, error: BalsaError): void
}

/**
 * Holds the calls whose token was refused, while the source is asked for another. A write keeps its session and
 * sequence number, so it is applied only once.
 */
export class TokenRetries {
  readonly #renewal: TokenRenewal
  readonly #calls: PendingCalls
  readonly #events: TokenRetryEvents
  /** With the error that each gets if there is no new token. */
  #held = new Map<Call, BalsaError>()
  /** A source may return a different invalid token every time, so each call gets only one retry. */
  readonly #refused = new WeakSet<Call>()

  constructor(renewal: TokenRenewal, calls: PendingCalls, events: TokenRetryEvents) {
    this.#renewal = renewal
    this.#calls = calls
    this.#events = events
  }

  /** Takes over a call that is about to fail with `error`. Returns false if it must fail now. */
  hold(call: Call, error: BalsaError): boolean {
    if (this.#held.has(call)) return true
    const refusal = error.outcomeUnknown ? error.cause : error
    if (!refusesToken(refusal) || this.#refused.has(call) || call.stream !== undefined) return false
    this.#refused.add(call)
    this.#calls.dequeue(call)
    this.#held.set(call, error)
    if (this.#held.size === 1) void this.#refresh()
    return true
  }

  /** Undefined unless the call is being held. */
  errorOf(call: Call): BalsaError | undefined {
    return this.#held.get(call)
  }

  async #refresh(): Promise<void> {
    // A new token closes all streams, so a refusal is always of the current one.
    const isNew = await this.#renewal.refresh(this.#renewal.token)
    const held = this.#held
    this.#held = new Map()
    const isPending = ({ id }: Call): boolean => this.#calls.get(id) !== undefined
    if (isNew) {
      this.#calls.requeue([...held.keys()].filter(isPending))
      this.#events.requeued()
    } else {
      for (const [call, error] of held) if (isPending(call)) this.#events.fail(call, error)
    }
  }
}
