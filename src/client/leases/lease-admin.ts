import { InvalidArgumentError } from '../../common/errors.ts'
import {
  type LeasePage,
  leasePages,
  type LeaseQuery,
  type LeaseStatus,
  leaseWithKeys,
} from '../../wire/keys/leases.ts'
import { MAX_REQUEST_ITEMS } from '../../wire/keys/reads.ts'
import { CALL_OPTIONS, type CallOptions, checkOptions, checkTimeout, leaseOf } from '../calls/arguments.ts'
import { promiseOf } from '../calls/promise.ts'
import { ownKey } from '../calls/results.ts'
import type { Requests } from '../calls/requests.ts'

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
  /** Restart the time to live of the leases in `ids`. Requires write permission for their keys. */
  readonly renew?: boolean | undefined
}

const LEASES_OPTIONS = new Set(['ids', 'keys', 'renew', ...CALL_OPTIONS])

/**
 * Looks up leases, and optionally renews them. The full list is read in pages, and the timeout applies to each page.
 * @internal
 */
export function findLeases(
  requests: Requests,
  options: LeasesOptions | undefined,
  defaultTimeoutMs: number,
): Promise<LeaseInfo[]> {
  return promiseOf('leases', undefined, (resolve, reject) => {
    const checked = { ...checkOptions(options, LEASES_OPTIONS) }
    const query = queryOf(checked)
    const timeoutMs = checkTimeout(checked.timeoutMs ?? defaultTimeoutMs)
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
    const lookUp = query.keys
      ? inFittingParts(async (leases) =>
          leases.length === 1
            ? [await leaseWithKeys(request, { ...query, leases })]
            : (await request({ ...query, leases })).leases!,
        )
      : async (leases: readonly bigint[]) => (await request({ ...query, leases })).leases!
    const infosOf = (ids: readonly bigint[], found: readonly LeaseStatus[]): LeaseInfo[] =>
      found.flatMap(({ ttlMs, leftMs, keys }, i) =>
        ttlMs === 0 ? [] : { id: `${ids[i]}`, ttlMs, leftMs, ...(query.keys && { keys: keys.map(ownKey) }) },
      )
    const list = async (): Promise<LeaseInfo[]> => {
      const all: LeaseInfo[] = []
      for await (const page of leasePages(request)) {
        const ids = page.map(({ id = 0n }) => id)
        all.push(...infosOf(ids, query.keys ? await lookUp(ids) : page))
      }
      return all
    }
    if (checked.ids === undefined) list().then(resolve, reject)
    // The nodes would interpret an empty list as "all leases".
    else if (query.leases.length === 0) resolve([])
    else lookUp(query.leases).then((found) => resolve(infosOf(query.leases, found)), reject)
  })
}

type Lookup = (ids: readonly bigint[]) => Promise<readonly LeaseStatus[]>

/** Halves a lookup whenever its response is too large. The size recovers slowly, since a refusal costs as much as a response. */
function inFittingParts(lookUp: Lookup): Lookup {
  let partSize = Infinity
  return async (ids) => {
    const found: LeaseStatus[] = []
    while (found.length < ids.length) {
      const part = ids.slice(found.length, found.length + partSize)
      try {
        found.push(...(await lookUp(part)))
        partSize = Math.ceil(partSize * 1.1)
      } catch (error) {
        if (part.length === 1 || !(error instanceof InvalidArgumentError)) throw error
        partSize = Math.floor(part.length / 2)
      }
    }
    return found
  }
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

function queryOf({ ids, keys = false, renew = false }: LeasesOptions): LeaseQuery {
  if (typeof renew !== 'boolean') throw new InvalidArgumentError('renew must be true or false')
  if (renew && ids === undefined) throw new InvalidArgumentError('the renew option requires ids')
  if (ids !== undefined && (!Array.isArray(ids) || ids.length > MAX_REQUEST_ITEMS))
    throw new InvalidArgumentError(`ids must be an array of at most ${MAX_REQUEST_ITEMS} lease ids`)
  // With etcd's rules, a user who can only read the keys cannot keep them alive.
  return { leases: ids?.map(parseLeaseId) ?? [], keys, renew, ...(renew && { etcdRules: true }) }
}

function parseLeaseId(leaseId: string): bigint {
  const { lease } = leaseOf({ leaseId })
  if (lease === undefined) throw new InvalidArgumentError('a lease id is required')
  return lease
}
