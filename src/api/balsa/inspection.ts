import type { KeyRangeSet } from '../../kv/access/key-ranges.ts'
import { ANY_USER } from '../../kv/access/permissions.ts'
import { startsWith } from '../../kv/quota-meters.ts'
import type { LongWork } from '../../kv/long-work.ts'
import type { Inspector } from '../../kv/types.ts'
import type { LocalRead } from '../../replica/pending.ts'
import { notLeader } from '../../replica/refusals.ts'
import type { Replica } from '../../replica/replica.ts'
import type { Store } from '../../replica/store.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import {
  type CheckJobsRequest,
  checkJobsRequest,
  type CheckJobsResponse,
  checkJobsResponse,
} from '../../wire/access/limits.ts'
import { type ErrorDetail, invalid, toError } from '../../wire/errors/error-detail.ts'
import {
  type LeaseListRequest,
  leaseListRequest,
  type LeaseListResponse,
  leaseListResponse,
  type LocksRequest,
  locksRequest,
  type LocksResponse,
  locksResponse,
  MAX_LISTED,
  MAX_QUEUE_DEPTH,
} from '../../wire/admin/locks.ts'
import { prefixEnd } from '../../wire/keys/range.ts'
import type { ReadResponse } from '../../wire/keys/reads.ts'
import { checkJobsMethod, leaseListMethod, locksMethod, usageMethod } from '../../wire/services.ts'
import {
  MAX_USAGE_ROWS,
  type UsageReport,
  usageReport,
  type UsageRequest,
  usageRequest,
} from '../../wire/admin/usage.ts'
import type { Method, Request } from '../../requests/request.ts'
import type { Router } from '../../requests/router.ts'
import { guarded } from '../../common/error-handler.ts'

/** The time that a call from within this node waits for a leader beyond an election, in milliseconds. */
const LEADER_WAIT_MS = 1000

const MAX_SEPARATORS = 8
const MAX_SEPARATOR_BYTES = 16

/** The maximum sum of the numbers in a report that is resumed. Any more could overflow. */
const MAX_RESUMED_SUM = 2 ** 52

const LATEST = { keys: [], consistency: 'linearizable', revision: 0 } as const

/** A read with a lease query runs on the leader, which alone knows when leases expire. */
const AT_LEADER = { ...LATEST, leases: { leases: [], keys: false, renew: false } } as const

const USAGE: Method<UsageRequest, UsageReport> = {
  path: usageMethod.path,
  request: usageRequest,
  response: usageReport,
  kind: 'read',
  class: 'read',
  execute(request, { store }) {
    const problem = usageProblem(request.body)
    if (problem !== undefined) return request.fail(problem)
    inspect(
      store,
      request,
      LATEST,
      (inspector, permitted) => inspector.usage(request.body, permitted),
      (report) => request.succeed(report),
    )
  },
}

const LOCKS: Method<LocksRequest, LocksResponse> = {
  path: locksMethod.path,
  request: locksRequest,
  response: locksResponse,
  kind: 'read',
  class: 'read',
  execute(request, { store }) {
    const { body } = request
    const problem =
      rangeProblem('limit', body.limit, 1) ?? rangeProblem('waiters', body.waiters, 0, MAX_QUEUE_DEPTH)
    if (problem !== undefined) return request.fail(problem)
    const addTimes = ({ locks, more }: LocksResponse): void => {
      const ids = locks.flatMap(({ queue }) => queue.map(({ lease }) => lease))
      readTimesLeft(store, request, ids, (leftMsOf) => ({
        locks: locks.map((lock) => ({
          ...lock,
          queue: lock.queue.map((each) => ({ ...each, leftMs: leftMsOf(each.lease) })),
        })),
        more,
      }))
    }
    inspect(store, request, AT_LEADER, (inspector, permitted) => inspector.locks(body, permitted), addTimes)
  },
}

const LEASES: Method<LeaseListRequest, LeaseListResponse> = {
  path: leaseListMethod.path,
  request: leaseListRequest,
  response: leaseListResponse,
  kind: 'read',
  class: 'read',
  execute(request, { store }) {
    const { body } = request
    const problem = rangeProblem('limit', body.limit, 1)
    if (problem !== undefined) return request.fail(problem)
    const addTimes = (list: LeaseListResponse): void => {
      const ids = list.leases.map(({ id }) => id)
      readTimesLeft(store, request, ids, (leftMsOf) => ({
        ...list,
        leases: list.leases.map((lease) => ({ ...lease, leftMs: leftMsOf(lease.id) })),
      }))
    }
    inspect(store, request, AT_LEADER, (inspector, permitted) => inspector.leases(body, permitted), addTimes)
  },
}

/** `Cluster.CheckJobs`. No rate limit applies, so that a listing can always say that it is incomplete. */
export function jobCheckMethod(replica: Replica): Method<CheckJobsRequest, CheckJobsResponse> {
  return {
    path: checkJobsMethod.path,
    request: checkJobsRequest,
    response: checkJobsResponse,
    kind: 'read',
    class: 'probe',
    execute(request) {
      const { detailsGuard, machine, status } = replica
      const { body, user } = request
      if (status.role !== 'leader')
        return request.fail(notLeader(status, () => replica.leaderHint()?.clientAddress ?? ''))
      const denied = machine.accessControl.refusalOf(user, ANY_USER)
      if (denied !== undefined) return request.fail(denied)
      const readable = machine.accessControl.permittedKeys(user, 'read')
      const isListed = (prefix: Uint8Array): boolean => {
        const [outer, from] =
          prefix.length < body.prefix.length ? [prefix, body.prefix] : [body.prefix, prefix]
        return startsWith(from, outer) && readable?.within({ from, to: prefixEnd(from) }).length !== 0
      }
      request.succeed({ incomplete: detailsGuard.prefixesLackingDetails(machine).some(isListed) })
    },
  }
}

/** `Cluster.Usage`, `Cluster.Locks` and `Cluster.Leases`. Any user may call them, and sees the keys they may read. */
export const INSPECTION_METHODS: readonly Method<unknown, unknown>[] = Object.freeze([USAGE, LOCKS, LEASES])

type Submitter = Pick<Router, 'submit'>

/** Does a bounded part of a usage report; see `UsageReport.cursor`. Rejects with a BalsaError, like those below. */
export function readUsage(router: Submitter, request: UsageRequest, caller: Caller): Promise<UsageReport> {
  return submit(router, USAGE, request, caller)
}

export function listLocks(router: Submitter, request: LocksRequest, caller: Caller): Promise<LocksResponse> {
  return submit(router, LOCKS, request, caller)
}

export function listLeases(
  router: Submitter,
  request: LeaseListRequest,
  caller: Caller,
): Promise<LeaseListResponse> {
  return submit(router, LEASES, request, caller)
}

export function checkJobs(
  router: Submitter,
  replica: Replica,
  request: CheckJobsRequest,
  caller: Caller,
): Promise<CheckJobsResponse> {
  return submit(router, jobCheckMethod(replica), request, caller)
}

function submit<Body, Result>(
  router: Submitter,
  method: Method<Body, Result>,
  body: Body,
  caller: Caller,
): Promise<Result> {
  return new Promise((succeeded, reject) => {
    router.submit<Body, Result>(method, body, caller, {
      leaderWaitMs: LEADER_WAIT_MS,
      succeeded,
      failed: (error) => reject(toError(error, { write: false })),
    })
  })
}

/** Runs a scan as a long read: it shares the node's time with other clients, and stops if its client is gone. */
function inspect<Result>(
  store: Store,
  request: Request,
  body: LocalRead,
  start: (inspector: Inspector, permitted: KeyRangeSet | undefined) => LongWork<Result>,
  done: (result: Result) => void,
): void {
  let result: Result
  const scan: LocalRead['scan'] = ({ inspector, accessControl }) => {
    const work = start(
      inspector,
      accessControl.enabled ? accessControl.permittedKeys(request.user, 'read') : undefined,
    )
    return {
      advance() {
        const step = work.next()
        if (step.done !== true) return undefined
        result = step.value
        return []
      },
    }
  }
  readFor(store, request, { ...body, scan }, () => done(result))
}

/** Completes a request with a result that needs the remaining time of some leases. */
function readTimesLeft<Result>(
  store: Store,
  request: Request<unknown, Result>,
  leases: readonly bigint[],
  resultOf: (leftMsOf: (lease: bigint) => number) => Result,
): void {
  if (leases.length === 0) return request.succeed(resultOf(() => 0))
  readFor(store, request, { ...LATEST, leases: { leases, keys: false, renew: false } }, ({ rest }) => {
    const leftMs = new Map(leases.map((id, i) => [id, rest?.leases?.[i]?.leftMs]))
    request.succeed(resultOf((lease) => leftMs.get(lease) ?? 0))
  })
}

/** Reads on behalf of a request, which fails if the read does. */
function readFor(
  store: Store,
  request: Request,
  body: LocalRead,
  succeed: (response: ReadResponse) => void,
): void {
  store.read({
    body,
    user: request.user,
    connection: request.connection,
    get congested() {
      return request.congested
    },
    get confirmedAt() {
      return request.confirmedAt
    },
    set confirmedAt(time: number) {
      request.confirmedAt = time
    },
    succeed: guarded(succeed, (error) => request.abort(error)),
    fail: (error) => request.fail(error),
  })
}

function rangeProblem(name: string, value: number, min: number, max = MAX_LISTED): ErrorDetail | undefined {
  const isValid = Number.isInteger(value) && value >= min && value <= max
  return isValid ? undefined : invalid(`${name} must be an integer from ${min} to ${max}`)
}

function usageProblem({
  prefix,
  separators,
  children,
  largest,
  resume,
}: UsageRequest): ErrorDetail | undefined {
  const isBad = ({ length }: Uint8Array): boolean => length === 0 || length > MAX_SEPARATOR_BYTES
  if (separators.length > MAX_SEPARATORS || separators.some(isBad))
    return invalid(
      `at most ${MAX_SEPARATORS} separators are allowed, of 1 to ${MAX_SEPARATOR_BYTES} bytes each`,
    )
  if (resume !== undefined && !canResume(resume, prefix))
    return invalid('resume must be an unfinished report for the same prefix')
  return (
    rangeProblem('children', children, 0, MAX_USAGE_ROWS) ??
    rangeProblem('largest', largest, 0, MAX_USAGE_ROWS)
  )
}

function canResume(
  { total, children, rest, restCount, largest, cursor }: UsageReport,
  prefix: Uint8Array,
): boolean {
  if (cursor === undefined || Math.max(children.length, largest.length) > MAX_USAGE_ROWS) return false
  const sum = [total, rest, ...children, cursor.child ?? rest].reduce(
    (before, { keys, bytes, versions, historyBytes }) => before + keys + bytes + versions + historyBytes,
    restCount,
  )
  return sum <= MAX_RESUMED_SUM && Buffer.compare(cursor.next.subarray(0, prefix.length), prefix) === 0
}
