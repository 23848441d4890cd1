import { setTimeout as sleep } from 'node:timers/promises'
import type { ArchiveStatus, SetArchiveRequest } from '../wire/archive.ts'
import type { FollowRequest, FollowResponse } from '../wire/follow.ts'
import { toAccessChange } from '../wire/access-control.ts'
import type { LimitChange, LimitsResponse } from '../wire/limits.ts'
import {
  followMethod,
  limitsMethod,
  setArchiveMethod,
  setLimitMethod,
  type UnaryMethod,
  explainTokenMethod,
} from '../wire/services.ts'
import { isRateLimited, PermissionDeniedError, UnavailableError } from '../errors.ts'
import { clientHeaders, dialTls, type ImmediateLogin, type TlsOptions, withoutScheme } from './credentials.ts'
import { UnknownMethodError } from './refusals.ts'
import { unaryCall, UnreachedError } from './unary-call.ts'
import type { TokenReport } from '../wire/issuers.ts'

export type { ArchiveStatus, TokenReport }
export { DEFAULT_SUBJECT, type Quota, type QuotaUsage, type RateLimit, usageRatio } from '../wire/limits.ts'

const RETRY_MS = 100

/** The cluster to call, and how to connect to it. */
export interface OperatorOptions {
  readonly endpoints: readonly string[]
  readonly timeoutMs: number
  readonly tls?: TlsOptions | undefined
  readonly login?: ImmediateLogin | undefined
  readonly name?: string | undefined
}

/** Starts, reconfigures or stops the archive. Rejects like `unaryCall`. */
export function setArchive(request: SetArchiveRequest, options: OperatorOptions): Promise<ArchiveStatus> {
  return callAsOperator(setArchiveMethod, request, options)
}

/** Makes a cluster a standby of another one, or promotes it. Rejects like `unaryCall`. */
export function callFollow(request: FollowRequest, options: OperatorOptions): Promise<FollowResponse> {
  return callAsOperator(followMethod, request, options)
}

/** Sets or removes a quota or a rate limit. Rejects like `unaryCall`. */
export async function setLimit(change: LimitChange, options: OperatorOptions): Promise<void> {
  await retryWhileRefused(options, () => callAsOperator(setLimitMethod, toAccessChange(change), options))
}

/** Lists the quotas, with their usage, and the rate limits that the caller may see. Rejects like `unaryCall`. */
export function listLimits(options: OperatorOptions): Promise<LimitsResponse> {
  return retryWhileRefused(options, () => callAsOperator(limitsMethod, {}, options, false))
}

/** Returns the roles that the leader gives a token, or why it refuses it. Rejects like `unaryCall`. */
export function explainToken(token: string, options: OperatorOptions): Promise<TokenReport> {
  return retryWhileRefused(options, () => callAsOperator(explainTokenMethod, { token }, options, false))
}

/** Repeats a call that a node has refused for lack of a leader or because of a rate limit, until the timeout. */
async function retryWhileRefused<Response>(
  { timeoutMs }: OperatorOptions,
  call: () => Promise<Response>,
): Promise<Response> {
  for (const deadline = performance.now() + timeoutMs; ; await sleep(RETRY_MS)) {
    try {
      return await call()
    } catch (error) {
      const isRefused =
        isRateLimited(error) ||
        (error instanceof UnavailableError && !error.outcomeUnknown && error.reason === undefined)
      const isFinal = error instanceof UnreachedError || error instanceof UnknownMethodError
      if (!isRefused || isFinal || performance.now() + RETRY_MS > deadline) throw error
    }
  }
}

/**
 * Calls an operator method. Tries every endpoint, because the local node may be the only one that allows it. Rejects
 * like `unaryCall`.
 */
export async function callAsOperator<Request, Response>(
  method: UnaryMethod<Request, Response>,
  request: Request,
  { endpoints, timeoutMs, tls, login, name }: OperatorOptions,
  isWrite = true,
): Promise<Response> {
  const dial = { tls: tls && dialTls(tls), headers: clientHeaders(login, name), isWrite }
  let failure: unknown
  for (const endpoint of endpoints) {
    try {
      return await unaryCall(withoutScheme(endpoint), method, request, timeoutMs, dial)
    } catch (error) {
      if (error instanceof PermissionDeniedError) failure = error
      else if (error instanceof UnreachedError || error instanceof UnknownMethodError) failure ??= error
      else throw error
    }
  }
  throw failure
}
