import { type BalsaError, PermissionDeniedError, UnauthenticatedError } from '../../common/errors.ts'
import {
  CALL_OPTIONS,
  type CallOptions,
  checkOptions,
  checkTimeout,
  copyOptions,
  signalOf,
} from '../calls/arguments.ts'
import { callCluster, callRuntime, isNodeUnavailable } from '../network/cluster-call.ts'
import { MAX_BALANCED_ATTEMPTS } from '../search/search.ts'
import { promiseOf } from '../calls/promise.ts'
import {
  type AccessControl,
  type AccessControlChange,
  toWireChange,
  toAccessControl,
} from '../access/access-control.ts'
import { type ChangeOptions, changeRequest, type Member, type MemberChange } from './members.ts'
import type { IssuerChange } from '../access/issuers.ts'
import { sleep } from '../../common/clock.ts'
import { UnreachedError } from '../network/unary-call.ts'
import type { ClientDeps } from '../deps.ts'
import { type TokenChange, toTokenStatus } from '../access/tokens.ts'

const ACCESS_CONTROL_OPTIONS = new Set(['own', 'tokens', ...CALL_OPTIONS])

/** A dummy key for reads whose only purpose is to find the leader. */
const PROBE_KEY = Buffer.from('\0')

/** The pause before a call looks for the leader again. A stopping leader still responds to reads for a moment. */
const REPEAT_MS = 100

export function writeAccessControl(
  deps: ClientDeps,
  method: string,
  change: AccessControlChange | IssuerChange | TokenChange,
  options: CallOptions | undefined,
): Promise<void> {
  const { namespace, requests } = deps
  return promiseOf(method, undefined, (resolve, reject) => {
    const copy = copyOptions(options)
    toWireChange(change, namespace)
      .then((wireChange) => {
        requests.write({ type: 'rights', ...wireChange }, copy, () => resolve(), reject)
      })
      .catch(reject)
  })
}

export function readAccessControl(
  deps: ClientDeps,
  options:
    (CallOptions & { readonly own?: boolean | undefined; readonly tokens?: boolean | undefined }) | undefined,
): Promise<AccessControl> {
  const { requests, timeoutMs: defaultMs } = deps
  return promiseOf('accessControl', undefined, (resolve, reject) => {
    const { own, tokens, timeoutMs } = checkOptions(options, ACCESS_CONTROL_OPTIONS) ?? {}
    requests.queryAccessControl(
      own,
      checkTimeout(timeoutMs ?? defaultMs),
      (table) =>
        resolve({
          ...toAccessControl(table),
          ...(tokens && !own && { tokens: toTokenStatus(table.tokens) }),
        }),
      reject,
      options,
    )
  })
}

export function callMembers(
  deps: ClientDeps,
  name: string,
  changes: readonly MemberChange[],
  options: ChangeOptions | undefined,
  knownOptions: ReadonlySet<string>,
): Promise<readonly Member[]> {
  return promiseOf(name, undefined, (resolve, reject) => {
    const { force = false } = checkOptions(options, knownOptions) ?? {}
    const request = changeRequest(changes, force)
    const { connector } = deps.runtime
    callNode(deps, name, changes.length > 0 ? 'write' : 'read', options, (endpoint, remainingMs, signal) =>
      connector.askMembers(endpoint, request, remainingMs, signal),
    ).then(({ members }) => resolve(members), reject)
  })
}

/** Makes a unary call at the leader's endpoint. If that is a load balancer, it may pass the call to an impaired node. */
export function callNode<Result>(
  deps: ClientDeps,
  name: string,
  kind: 'read' | 'write',
  options: CallOptions | undefined,
  send: (endpoint: string, remainingMs: number, signal: AbortSignal | undefined) => Promise<Result>,
): Promise<Result> {
  const { connector, anonymous = connector, clock } = deps.runtime
  const isWrite = kind === 'write'
  const signal = options?.signal
  let refusals = 0
  const sendTo = (leader: string, timeoutMs: number): Promise<Result> => {
    if (!deps.topology.mayBeBalancer(leader)) return send(leader, timeoutMs, signal)
    return callCluster(callRuntime(anonymous, clock), {
      endpoints: [leader],
      timeoutMs,
      isWrite,
      // A write reports its own abort, as an unknown outcome.
      signal: isWrite ? undefined : signal,
      send: (endpoint, remainingMs, canceled) => send(endpoint, remainingMs, isWrite ? signal : canceled),
      retries: (error) => isNodeUnavailable(error) && ++refusals < MAX_BALANCED_ATTEMPTS,
    })
  }
  // The leader may stop between being found and being called.
  const mayRepeat = (error: BalsaError): boolean =>
    error instanceof UnreachedError || (!isWrite && refusals === 0 && isNodeUnavailable(error))
  return callLeader(deps, name, options, sendTo, mayRepeat)
}

/**
 * Finds the leader with a dummy read, then calls `send`. `remainingMs` is the rest of the timeout, and `refusal` is
 * the read's error, if any.
 *
 * @param mayRepeat true for the errors of `send` after which the leader is searched again, while time is left
 */
export function callLeader<Result>(
  deps: ClientDeps,
  name: string,
  options: CallOptions | undefined,
  send: (leader: string, remainingMs: number, refusal: BalsaError | undefined) => Promise<Result>,
  mayRepeat: (error: BalsaError) => boolean = () => false,
): Promise<Result> {
  const { clock } = deps.runtime
  const { failFast, timeoutMs = deps.timeoutMs } = options ?? {}
  const signal = signalOf(options)
  const deadline = clock.now() + checkTimeout(timeoutMs)
  const observation = deps.dispatcher.observe(name)
  const response = new Promise<Result>((resolve, reject) => {
    const found = (refusal?: BalsaError): void => {
      const leader = deps.dispatcher.leaderEndpoint ?? deps.topology.configured[0]!
      observation?.sent(leader)
      const endsAt = Math.max(deadline, deps.dispatcher.timeoutsRestartAt() + timeoutMs)
      send(leader, Math.max(1, endsAt - clock.now()), refusal).then(resolve, (error: BalsaError) => {
        const remainingMs = Math.floor(endsAt - clock.now() - REPEAT_MS)
        if (remainingMs < REPEAT_MS || !mayRepeat(error)) return reject(error)
        sleep(clock, REPEAT_MS)
          .then(() => find(remainingMs))
          .catch(reject)
      })
    }
    // An authentication or permission error also means that the leader was found.
    const onReadError = (error: BalsaError): void => {
      if (error instanceof UnauthenticatedError || error instanceof PermissionDeniedError) found(error)
      else reject(error)
    }
    const find = (remainingMs: number): void =>
      deps.requests.read(
        undefined,
        [PROBE_KEY],
        undefined,
        { timeoutMs: remainingMs, signal, failFast },
        () => found(),
        onReadError,
      )
    find(timeoutMs)
  })
  observation?.endWith(response)
  return response
}
