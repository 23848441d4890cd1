import { systemClock } from '../../common/clock.ts'
import { Hosts } from '../../rpc/hosts.ts'
import type { ArchiveStatus, SetArchiveRequest } from '../../wire/recovery/archive.ts'
import type { FollowRequest, FollowResponse } from '../../wire/recovery/follow.ts'
import { toAccessChange } from '../../wire/access/access-control.ts'
import type { LimitChange, LimitsResponse } from '../../wire/access/limits.ts'
import {
  followMethod,
  limitsMethod,
  setArchiveMethod,
  setLimitMethod,
  type UnaryMethod,
  explainTokenMethod,
} from '../../wire/services.ts'
import { type BalsaError, diagnosisOf, isRateLimited } from '../../common/errors.ts'
import { callCluster, callRuntime, type ClusterCall, isNodeUnavailable } from '../network/cluster-call.ts'
import {
  clientHeaders,
  dialTls,
  type ImmediateLogin,
  type TlsOptions,
  withoutScheme,
} from '../access/credentials.ts'
import { grpcConnector } from '../network/grpc-connector.ts'
import { unaryCall } from '../network/unary-call.ts'
import type { TokenReport } from '../../wire/access/issuers.ts'

export type { ArchiveStatus, TokenReport }
export {
  DEFAULT_SUBJECT,
  type Quota,
  type QuotaUsage,
  type RateLimit,
  usageRatio,
} from '../../wire/access/limits.ts'

/** The cluster to call, and how to connect to it. */
export interface OperatorOptions {
  readonly endpoints: readonly string[]
  readonly timeoutMs: number
  /** If false, the timeout starts again when it has passed during the first DNS lookup of a node. */
  readonly isTimeoutGiven?: boolean
  readonly tls?: TlsOptions | undefined
  readonly login?: ImmediateLogin | undefined
  readonly name?: string | undefined
  /** Ends the wait for an election, but no request that is in progress. */
  readonly signal?: AbortSignal | undefined
}

/** By default, a call is a write, and tries each endpoint once. */
type CallRules = Partial<Omit<ClusterCall<unknown>, 'endpoints' | 'send' | 'timeoutMs'>>

/** Starts, reconfigures or stops the archive. Rejects like `unaryCall`. */
export function setArchive(request: SetArchiveRequest, options: OperatorOptions): Promise<ArchiveStatus> {
  return callAsOperator(setArchiveMethod, request, options, awaitingElection(options))
}

/** Makes a cluster a standby of another one, or promotes it. Rejects like `unaryCall`. */
export function callFollow(request: FollowRequest, options: OperatorOptions): Promise<FollowResponse> {
  return callAsOperator(followMethod, request, options, awaitingElection(options))
}

/** Sets or removes a quota or a rate limit. Rejects like `unaryCall`. */
export async function setLimit(change: LimitChange, options: OperatorOptions): Promise<void> {
  await callAsOperator(setLimitMethod, toAccessChange(change), options, { retries: isTemporary })
}

/** Lists the quotas, with their usage, and the rate limits that the caller may see. Rejects like `unaryCall`. */
export function listLimits(options: OperatorOptions): Promise<LimitsResponse> {
  return callAsOperator(limitsMethod, {}, options, { isWrite: false, retries: isTemporary })
}

/** Returns the roles that the leader gives a token, or why it refuses it. Rejects like `unaryCall`. */
export function explainToken(token: string, options: OperatorOptions): Promise<TokenReport> {
  return callAsOperator(explainTokenMethod, { token }, options, { isWrite: false, retries: isTemporary })
}

/** True if a node has refused a call for lack of a leader, or because of a rate limit. */
function isTemporary(error: BalsaError): boolean {
  return isRateLimited(error) || isNodeUnavailable(error)
}

/** For a call that the leader itself may fail as unavailable, because a source or a bucket is. That is final. */
function awaitingElection({ signal }: OperatorOptions): CallRules {
  return { retries: (error, wasCurrent) => !wasCurrent && isTemporary(error) && signal?.aborted !== true }
}

/** Calls a unary method through `callCluster`, over the real network. Rejects like `unaryCall`. */
export async function callAsOperator<Request, Response>(
  method: UnaryMethod<Request, Response>,
  request: Request,
  options: OperatorOptions,
  rules: CallRules = {},
): Promise<Response> {
  return (await callEndpoints(method, request, options, rules)).response
}

/** Like `callAsOperator`, but also returns the endpoint that has responded. */
export async function callEndpoints<Request, Response>(
  method: UnaryMethod<Request, Response>,
  request: Request,
  { endpoints, timeoutMs, isTimeoutGiven = true, tls, login, name }: OperatorOptions,
  { isWrite = true, ...rules }: CallRules,
): Promise<{ readonly endpoint: string; readonly response: Response }> {
  const dial = { tls: tls && dialTls(tls), headers: clientHeaders(login, name), hosts: new Hosts(), isWrite }
  const anonymous = grpcConnector(dial.tls, clientHeaders(undefined, name))
  const call: ClusterCall<{ endpoint: string; response: Response }> = {
    ...rules,
    endpoints: endpoints.map(withoutScheme),
    timeoutMs,
    isWrite,
    send: async (endpoint, remainingMs, signal) => ({
      endpoint,
      response: await unaryCall(endpoint, method, request, remainingMs, { ...dial, signal }),
    }),
  }
  for (;;) {
    try {
      return await callCluster(callRuntime(anonymous, systemClock({ keepAlive: true })), call)
    } catch (error) {
      // With this diagnosis, no node has executed the request.
      if (isTimeoutGiven || diagnosisOf(error) !== 'LOOKUP_PENDING') throw error
    }
  }
}
