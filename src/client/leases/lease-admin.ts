import { InvalidArgumentError } from '../../common/errors.ts'
import { type LeasePage, leasePages, type LeaseQuery, type LeaseStatus } from '../../wire/keys/leases.ts'
import { MAX_REQUEST_ITEMS } from '../../wire/keys/reads.ts'
import {
  CALL_OPTIONS,
  type CallOptions,
  checkCount,
  checkObject,
  checkOptions,
  checkTimeout,
  leaseOf,
} from '../calls/arguments.ts'
import { promiseOf } from '../calls/promise.ts'
import type { Requests } from '../calls/requests.ts'
import type { LeaseTerms } from './leases.ts'

/** Information about any client's lease, as seen by the leader. */
export interface LeaseInfo {
  readonly id: string
  readonly ttlMs: number
  /** Milliseconds until the lease expires, unless it is renewed. */
  readonly leftMs: number
  /** The attached keys in order, if requested. They include any namespace prefix. */
  readonly keys?: readonly Uint8Array[]
}

/** Which leases to look up. */
export interface LeasesOptions extends CallOptions {
  /** Up to 10,000 lease ids. Leases that have expired or been revoked are omitted. Default: all leases. */
  readonly ids?: readonly string[] | undefined
  /** Include each lease's keys. Requires read permission for those keys. */
  readonly keys?: boolean | undefined
}

const LEASES_OPTIONS = new Set(['ids', 'keys', ...CALL_OPTIONS])

/**
 * Looks up leases without renewing them. The full list is read in pages, and the timeout applies to each page.
 * @internal
 */
export function findLeases(
  requests: Requests,
  options: LeasesOptions | undefined,
  defaultTimeoutMs: number,
): Promise<LeaseInfo[]> {
  return promiseOf('leases', undefined, (resolve, reject) => {
    const checked = checkOptions(options, LEASES_OPTIONS) ?? {}
    const query = queryOf(checked)
    const timeoutMs = checkTimeout(checked.timeoutMs ?? defaultTimeoutMs)
    // The nodes would interpret an empty list as "all leases".
    if (checked.ids?.length === 0) return resolve([])
    const infoOf = ({ id, ttlMs, leftMs, keys }: LeaseStatus, index: number): LeaseInfo => ({
      id: `${query.leases[index] ?? id}`,
      ttlMs,
      leftMs,
      ...(query.keys && { keys: keys.map((key) => new Uint8Array(key)) }),
    })
    const complete = (statuses: readonly LeaseStatus[]): void =>
      resolve(statuses.map(infoOf).filter(({ ttlMs }) => ttlMs > 0))
    if (checked.ids !== undefined) return requests.queryLeases(query, timeoutMs, complete, reject, checked)
    const request = (page: LeaseQuery): Promise<LeasePage> =>
      new Promise((resolvePage, rejectPage) =>
        requests.queryLeases(
          page,
          timeoutMs,
          (leases, more) => resolvePage({ leases, more }),
          rejectPage,
          checked,
        ),
      )
    const list = async (): Promise<LeaseInfo[]> => {
      const all: LeaseInfo[] = []
      for await (const page of leasePages(request)) {
        const ids = page.map(({ id = 0n }) => id)
        const found = query.keys && ids.length > 0 ? (await request({ ...query, leases: ids })).leases! : page
        for (const [i, lease] of found.entries())
          if (lease.ttlMs > 0) all.push({ ...infoOf(lease, 0), id: `${ids[i]}` })
      }
      return all
    }
    list().then(resolve, reject)
  })
}

/** A lease that no client renews by itself. */
export interface GrantedLease {
  /** The id to pass as `leaseId`, and to `renewLease` and `revokeLease`. */
  readonly id: string
  readonly ttlMs: number
}

/** @internal See `BalsaClient.grantLease`. */
export function grantLease(requests: Requests, terms: LeaseTerms & CallOptions): Promise<GrantedLease> {
  return promiseOf('grantLease', undefined, (resolve, reject) => {
    const { ttlMs, ...options } = checkObject(terms)
    const operation = { type: 'grantLease', lease: 0n, ttlMs: checkCount('ttlMs', ttlMs) } as const
    requests.write(operation, options, ({ lease }) => resolve({ id: `${lease}`, ttlMs }), reject)
  })
}

/** @internal See `BalsaClient.renewLease`. */
export function renewLease(
  requests: Requests,
  id: string,
  options: CallOptions | undefined,
): Promise<{ renewed: boolean }> {
  return promiseOf('renewLease', id, (resolve, reject) => {
    const timeoutMs = checkTimeout(checkOptions(options, CALL_OPTIONS)?.timeoutMs ?? requests.timeoutMs)
    // With etcd's rules, a user who can only read the keys cannot keep them alive.
    const query = { leases: [parseLeaseId(id)], renew: true, keys: false, etcdRules: true }
    const complete = ([lease]: readonly LeaseStatus[]): void => resolve({ renewed: Boolean(lease?.ttlMs) })
    requests.queryLeases(query, timeoutMs, complete, reject, options)
  })
}

/**
 * Revokes a lease, regardless of which client holds it.
 * @internal
 */
export function revokeLease(
  requests: Requests,
  id: string,
  options: CallOptions | undefined,
): Promise<{ revoked: boolean; revision: number }> {
  return promiseOf('revokeLease', id, (resolve, reject) => {
    const operation = { type: 'revokeLease', lease: parseLeaseId(id) } as const
    requests.write(
      operation,
      options,
      ({ succeeded, revision }) => resolve({ revoked: succeeded, revision }),
      reject,
    )
  })
}

function queryOf({ ids, keys = false }: LeasesOptions): LeaseQuery {
  if (ids !== undefined && (!Array.isArray(ids) || ids.length > MAX_REQUEST_ITEMS))
    throw new InvalidArgumentError(`ids must be an array of at most ${MAX_REQUEST_ITEMS} lease ids`)
  return { leases: ids?.map(parseLeaseId) ?? [], keys, renew: false }
}

function parseLeaseId(leaseId: string): bigint {
  const { lease } = leaseOf({ leaseId })
  if (lease === undefined) throw new InvalidArgumentError('a lease id is required')
  return lease
}
