import { sleep } from '../clock.ts'
import type { Caller } from '../rpc/message-stream.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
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
 * Authenticates calls and applies the rate limits, for every API. That happens where a call arrives, rather than in the
 * router: a call there is still encoded, so refusing it is cheap, and one that takes several steps in the store is
 * never refused halfway.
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

  #limit(
    caller: Caller,
    callClass: CallClass,
    user: CallerIdentity,
    bytes: number,
    keepWaiting: (() => boolean) | undefined,
  ): Ticket | Promise<Ticket> {
    const { limiter } = this
    const isExempt =
      callClass === 'probe' ||
      callClass === 'bulk' ||
      (callClass === 'control' && limiter.isOperator(caller, user))
    const account = isExempt ? undefined : limiter.accountOf(caller, user)
    if (account === undefined) return { user }
    if (keepWaiting !== undefined) return limiter.admitWatch(caller, user, keepWaiting).then(() => ({ user }))
    if (limiter.admit(account, bytes)) return { user, account }
    if (caller.account !== undefined) caller.account.refused++
    const error = limiter.refusalOf(account)
    // Respond well before the deadline, or the client could not tell that nothing was executed.
    const delayMs = Math.min(account.callDelayMs(bytes), ((caller.deadline ?? Infinity) - Date.now()) / 2)
    return {
      user,
      refusal: delayMs < 1 ? Promise.resolve(error) : sleep(limiter.clock, delayMs).then(() => error),
    }
  }
}
