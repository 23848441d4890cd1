import type { LocalRead } from '../../replica/pending.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import type { CallGuard } from '../../requests/call-guard.ts'
import type { Callers } from '../../requests/callers.ts'
import { methodOfRead, methodOfWrite } from '../../requests/kv-methods.ts'
import type { Method } from '../../requests/request.ts'
import { isNoLeaderError, type Router } from '../../requests/router.ts'
import { type ErrorDetail, INTERNAL_ERROR } from '../../wire/errors/error-detail.ts'
import type { ReadResponse } from '../../wire/keys/reads.ts'
import type { CommandResult, Operation } from '../../wire/types.ts'
import { commandOf, NO_SESSION } from '../../wire/unary/header.ts'
import { EtcdError, errorOf, errors } from './errors.ts'
import { TokenRenewer } from './token-renewer.ts'
import type { Clock } from '../../common/clock.ts'
import { STALE_NODE } from '../../replica/refusals.ts'
import { LEADER_WAIT_MS } from '../../requests/resender.ts'

/** The store as the etcd API uses it: requests wait while there is no leader, and errors are translated to etcd's. */
export class EtcdStore {
  readonly #router: Pick<Router, 'submit'>
  readonly #tokens: TokenRenewer

  constructor(router: Pick<Router, 'submit'>, callers: Pick<Callers, 'tokenOf'>, clock?: Clock) {
    this.#router = router
    this.#tokens = new TokenRenewer(this, callers, clock)
  }

  /** Keeps the caller's token alive, for requests that are handled without the store. */
  touchToken(caller: Caller): void {
    this.#tokens.touch(caller)
  }

  /** Rejects with EtcdError. */
  write(operation: Operation, caller: Caller): Promise<CommandResult> {
    return this.call(methodOfWrite(operation), commandOf(NO_SESSION, operation), caller)
  }

  /** Rejects with EtcdError. */
  read(request: LocalRead, caller: Caller): Promise<ReadResponse> {
    return this.call(methodOfRead(request), request, caller)
  }

  /** Rejects with EtcdError. */
  call<Body, Result>(method: Method<Body, Result>, body: Body, caller: Caller): Promise<Result> {
    return new Promise((resolve, reject) => this.submit(method, body, caller, resolve, reject))
  }

  /** Like `call`, but without a promise, for high-volume requests. */
  submit<Body, Result>(
    method: Method<Body, Result>,
    body: Body,
    caller: Caller,
    succeeded: (result: Result) => void,
    reject: (error: EtcdError) => void,
  ): void {
    if (caller.authorization !== undefined) this.#tokens.touch(caller)
    const leaderWaitMs = method.kind === 'other' ? 0 : LEADER_WAIT_MS
    const failed = (error: ErrorDetail): void => {
      if (error === INTERNAL_ERROR) reject(new EtcdError(status.INTERNAL, error.message))
      else if (error === STALE_NODE) reject(caller.triesOtherNodes ? errors.noConnection : errors.noLeader)
      else if (!isNoLeaderError(error, method.kind === 'read')) reject(errorOf(error, hasCredentials(caller)))
      else if (leaderWaitMs > 0) reject(caller.needsLeader ? errors.noLeader : errors.timedOut)
      else reject(new EtcdError(status.UNAVAILABLE, error.message))
    }
    this.#router.submit(method, body, caller, { leaderWaitMs, succeeded, failed })
  }
}

/** Waits until a long-lived call may deliver. Rejects with EtcdError if it must end. */
export async function whenAllowed(guard: CallGuard, caller: Caller): Promise<void> {
  const refusal = await guard.decision()
  if (refusal !== undefined) throw errorOf(refusal, hasCredentials(caller))
}

/** True if the caller presented a certificate name or an Authorization header. */
export function hasCredentials({ authorization, peerName }: Caller): boolean {
  return authorization !== undefined || peerName !== undefined
}
