import type { Clock } from '../common/clock.ts'
import { countsAsFailure, type ErrorCode, GRPC_STATUS } from '../common/errors.ts'
import type { NodeId } from '../raft/types.ts'
import type { Diagnosis } from './diagnosis.ts'
import { roundMs, type SlowLog } from './slow-log.ts'
import { status } from '../rpc/status.ts'
import type { Tracer } from '../rpc/tracer.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import type { ReadRequest } from '../wire/keys/reads.ts'
import { ClientActivity } from './clients/client-activity.ts'
import { RequestMeter } from '../requests/request-meter.ts'
import type { Request, RequestListener } from '../requests/request.ts'
import type { ClientRequest } from '../wire/exchange/frames.ts'
import type { ClientAccount } from '../rpc/client-accounts.ts'
import { nameOf } from '../kv/access/identity.ts'

/** The stages of a request, and what it waits for in each. */
const WAITS_FOR = Object.freeze({
  retry: 'a leader to be found',
  queue: 'earlier writes',
  commit: 'a majority to store the write',
  apply: 'the state machine',
  confirm: 'a majority to confirm the leader',
  read: 'the state to be read',
  forward: 'the leader',
})

type Stage = keyof typeof WAITS_FOR

export interface ObserverDeps {
  readonly id: NodeId
  readonly clock: Clock
  readonly log: SlowLog
  readonly diagnosis: Pick<Diagnosis, 'batchOf'>
  /** Default: clients are shown without leases. */
  readonly hasLease?: (id: bigint) => boolean
  /** Default: no traces. */
  readonly tracer?: Tracer | undefined
}

/**
 * The single point where metrics, the list of clients, the slow log and traces observe requests. Stages are computed only for slow or
 * sampled requests.
 */
export class RequestObserver implements RequestListener {
  readonly meter = new RequestMeter()
  readonly clients: ClientActivity
  readonly #deps: ObserverDeps

  constructor(deps: ObserverDeps) {
    this.#deps = deps
    const { id, clock, hasLease = () => false } = deps
    this.clients = new ClientActivity({ id, clock, hasLease })
  }

  /** Call when an attempt starts. Time spent checking a password before the first attempt is not counted. */
  attempted(request: Request): void {
    const { clock, tracer } = this.#deps
    request.attemptedAt = clock.now()
    request.confirmedAt = 0
    if (request.outcomeInLog === 'lost') this.meter.resentWrites++
    if (request.attempts > 0) return
    request.startedAt = request.attemptedAt
    if (tracer === undefined) return
    const { caller, method } = request
    request.span = caller.span?.forRequest() ?? tracer.startSpan('balsa', method.path.slice(1), caller)
  }

  finished(request: Request, refusal?: ErrorDetail): void {
    const error = refusal !== undefined && countsAsFailure(refusal) ? refusal : undefined
    const { clock, log } = this.#deps
    const { account, leader, method, span } = request
    const now = clock.now()
    const ms = now - request.startedAt
    // Anonymous callers must not be able to fill the list of hot keys.
    if (account !== undefined && error?.code !== 'UNAUTHENTICATED')
      this.clients.finished(request, account, now)
    const durations = method.name === undefined ? undefined : this.meter.count(method.name)
    if (error !== undefined && error !== request.leaderError) this.meter.failed(error)
    // The leader records the duration of a forwarded request.
    if (leader === undefined) {
      if (error === undefined) durations?.add(ms)
      // Administrative methods such as membership changes are inherently slow.
      if (method.name === undefined) return
    }
    // A redirect is not a failure: the request gets its span on the node that it goes to next.
    const isTraced = span !== undefined && span.isSampled && error?.code !== 'NOT_LEADER'
    if (isTraced || ms > log.thresholdMs || log.isDebug) this.#report(request, ms, error?.code, isTraced)
  }

  rejected(error: ErrorDetail): void {
    this.meter.failed(error)
  }

  relayed(requests: readonly ClientRequest[], account: ClientAccount): void {
    this.clients.relayed(requests, account)
  }

  #report(request: Request, ms: number, error: ErrorCode | undefined, isTraced: boolean): void {
    const { diagnosis, id, log } = this.#deps
    const { account, address, leader, responder, startedAt, user } = request
    const span = isTraced ? request.span : undefined
    const method = request.method.path.slice(request.method.path.lastIndexOf('/') + 1)
    const index = request.index || undefined
    const batch = index === undefined ? undefined : diagnosis.batchOf(index)
    const starts: [Stage, number | undefined][] = [
      ['retry', request.attempts > 1 ? startedAt : undefined],
      [firstStageOf(request), request.attemptedAt],
      ['commit', batch?.proposedAt],
      ['apply', batch?.committedAt],
      ['read', request.confirmedAt || undefined],
    ]
    const stages = starts
      .flatMap(([name, at]) => (at === undefined ? [] : [{ name, from: at - startedAt }]))
      .map((stage, i, all) => ({ ...stage, to: all[i + 1]?.from ?? ms }))
    const disks = [...(batch?.storedAt ?? [])].map(([node, at]) => ({
      node,
      from: batch!.proposedAt - startedAt,
      to: at - startedAt,
    }))
    if (span !== undefined) {
      for (const { name, from, to } of stages) span.child(name, from, to, leader?.id)
      for (const { node, from, to } of disks)
        span.child(node === id ? 'write log' : 'replicate', from, to, node)
      span.end(statusOf(request, error), { 'balsa.error.code': error, 'balsa.log.index': index })
    }
    if (ms <= log.thresholdMs && !log.isDebug) return
    const disksMs = disks.map(({ node, from, to }) => [node, roundMs(to - from)] as const)
    const fields = {
      method,
      address,
      client: account?.name || undefined,
      user: nameOf(user),
      error,
      index,
      forwardedTo: leader?.id,
      stagesMs: Object.fromEntries(stages.map(({ name, from, to }) => [name, roundMs(to - from)])),
      disksMs: disks.length > 0 ? Object.fromEntries(disksMs) : undefined,
      traceId: span?.traceId,
    }
    // The client's node records a forwarded request, but does not see those in a stream that it relays.
    if (ms > log.thresholdMs && (account !== undefined || responder.stream === 'client')) {
      const times = stages.map(({ name, from, to }) => ({
        name,
        micros: Math.max(0, Math.round(1000 * (to - from))),
      }))
      this.clients.slow(request, { method, error: error ?? '' }, times)
    }
    const longest = stages.reduce((a, b) => (b.to - b.from > a.to - a.from ? b : a))
    if (ms > log.thresholdMs) log.slow('request', ms, WAITS_FOR[longest.name], fields)
    else log.debug('handled a request', { ms: roundMs(ms), ...fields })
  }
}

function statusOf({ caller }: Request, error: ErrorCode | undefined): number {
  if (error === undefined) return status.OK
  // Nobody received the error of a call that its client gave up before the deadline.
  const isCanceled = caller.cancelled === true && Date.now() < (caller.deadline ?? Infinity)
  return isCanceled ? status.CANCELLED : status[GRPC_STATUS[error]]
}

function firstStageOf({ body, leader, method }: Request): Stage {
  if (leader !== undefined) return 'forward'
  if (method.kind !== 'read') return 'queue'
  const { consistency, leases } = body as ReadRequest
  return consistency === 'stale' && leases === undefined ? 'read' : 'confirm'
}
