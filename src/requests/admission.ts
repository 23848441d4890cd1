import { sleep, timeOfDay } from '../common/clock.ts'
import type { Caller } from '../rpc/message-stream.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import type { Callers } from './callers.ts'
import type { Account } from './rate-limits/account.ts'
import type { RateLimiter } from './rate-limits/limiter.ts'
import type { CallerIdentity } from '../kv/access/identity.ts'

/**
 * What a call is for. Equivalent calls have the same class in every API.
 *
 * - `probe`: a sign of life or a look at one node, such as a lease renewal or its status. It is never limited.
 * - `control`: administers the cluster. It is not limited for callers who may change limits, so that they can lift one.
 * - `read` and `write`: count against the caller's rate limit.
 * - `bulk`: copies the whole store. It is limited by how many run at the same time, and not by rate.
 */
export type CallClass = 'probe' | 'control' | 'read' | 'write' | 'bulk'

/** The outcome of admission. */
export interface Ticket {
  readonly user: CallerIdentity
  /** The account to charge the response to, if a limit applies. */
  readonly account?: Account | undefined
  /** Set if the call must not run. It resolves late for a client that retries immediately, which slows it down. */
  readonly refusal?: Promise<ErrorDetail>
}

/**
 * Applies the rate limits, for every API. That happens where a call arrives, rather than in the router: a call there is
 * still encoded, so refusing it is cheap, and one that takes several steps in the store is never refused halfway.
 *
 * A single call passes `admit`. A stream of batches gets one ticket per frame. Either way, `charge` decides.
 *
 * A ticket's user selects the account, and serves the calls that bypass the router, such as the console's. The user as whom a
 * request runs is set only by the router, at each attempt.
 */
export class Admission {
  readonly callers: Pick<Callers, 'userOf'>
  readonly limiter: RateLimiter

  constructor(callers: Pick<Callers, 'userOf'>, limiter: RateLimiter) {
    this.callers = callers
    this.limiter = limiter
  }

  /**
   * Returns a promise only if the call has to wait, for a password check or for its turn.
   *
   * @param bytes the size of the request
   * @param keepWaiting set if clients would take a refusal as final, as they do for a watch. The call then waits for
   *   its turn for as long as this returns true. It is called at least every two seconds.
   */
  admit(
    caller: Caller,
    callClass: CallClass,
    bytes: number,
    keepWaiting?: () => boolean,
  ): Ticket | Promise<Ticket> {
    const user = this.callers.userOf(caller)
    return user instanceof Promise
      ? user.then((known) => this.#limit(caller, callClass, known, bytes, keepWaiting))
      : this.#limit(caller, callClass, user, bytes, keepWaiting)
  }

  /**
   * The ticket for the requests in one frame. It charges nothing and never waits, so that the requests stay in order:
   * a stream waits for its password check before it serves a frame.
   */
  ticketFor(caller: Caller): Ticket {
    const found = this.callers.userOf(caller)
    const user = found instanceof Promise ? undefined : found
    return { user, account: this.limiter.accountOf(caller, user) }
  }

  /** Charges a request of this size if its class is limited. Returns false if it must be refused. */
  charge(caller: Caller, { account, user }: Ticket, callClass: CallClass, bytes: number): boolean {
    return (
      account === undefined || this.#isExempt(caller, user, callClass) || this.limiter.admit(account, bytes)
    )
  }

  /** Counts refused requests, and returns their error. */
  refuse(caller: Caller, account: Account, count: number): ErrorDetail {
    if (caller.account !== undefined) caller.account.refused += count
    return this.limiter.refusalOf(account)
  }

  #isExempt(caller: Caller, user: CallerIdentity, callClass: CallClass): boolean {
    if (callClass === 'control') return this.limiter.isOperator(caller, user)
    return callClass === 'probe' || callClass === 'bulk'
  }

  #limit(
    caller: Caller,
    callClass: CallClass,
    user: CallerIdentity,
    bytes: number,
    keepWaiting: (() => boolean) | undefined,
  ): Ticket | Promise<Ticket> {
    const { limiter } = this
    // Without an account, the response is free too.
    const account = this.#isExempt(caller, user, callClass) ? undefined : limiter.accountOf(caller, user)
    if (account === undefined) return { user }
    if (keepWaiting !== undefined) return limiter.admitWatch(caller, user, keepWaiting).then(() => ({ user }))
    const ticket = { user, account }
    if (this.charge(caller, ticket, callClass, bytes)) return ticket
    const error = this.refuse(caller, account, 1)
    // Respond well before the deadline, or the client could not tell that nothing was executed.
    const delayMs = Math.min(
      account.callDelayMs(bytes),
      ((caller.deadline ?? Infinity) - timeOfDay(limiter.clock)) / 2,
    )
    return {
      user,
      refusal: delayMs < 1 ? Promise.resolve(error) : sleep(limiter.clock, delayMs).then(() => error),
    }
  }
}
