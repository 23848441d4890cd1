import type { LockMode } from '../../coordination/lock-queue.ts'
import type { LeaseOwner } from '../../wire/keys/leases.ts'
import type { Contender, LeaseListResponse, LeaseSummary } from '../../wire/admin/locks.ts'
import type { Bytes } from '../keys/types.ts'

export interface LocksApi {
  locks(request: LocksQuery): LocksView
}

export interface LocksQuery {
  /** Only locks whose name starts with this. */
  readonly prefix: Bytes
  /** The last lock and the last lease of the previous page; empty for the first page. */
  readonly afterLock: Bytes
  readonly afterLease: string
  /** Also lists the leases of keys that were put with a TTL. */
  readonly expiringKeys: boolean
}

/** Lease ids are decimal strings, because they do not fit into a JSON number. */
export interface ContenderRow extends Omit<Contender, 'lease' | 'value' | 'owner'> {
  readonly lease: string
  readonly value: Bytes
  readonly mode: LockMode
  readonly owner: OwnerRow | undefined
}

export interface OwnerRow extends Omit<LeaseOwner, 'sinceMs'> {
  /** The time since it joined the queue. It depends on the clocks of the owner and the node, but not the browser. */
  readonly ageMs: number
}

export interface LockRow {
  readonly name: Bytes
  readonly permits: number
  readonly holderCount: number
  /** The first in line. */
  readonly holder: ContenderRow
  /** All other holders, and then the first waiters, in order. */
  readonly queue: readonly ContenderRow[]
  /** The number behind the first in line, including the other holders and those that are not listed. */
  readonly waiters: number
}

export interface LeaseRow extends Omit<LeaseSummary, 'id' | 'keys' | 'owner'> {
  readonly id: string
  readonly keys: readonly Bytes[]
  readonly owner: OwnerRow | undefined
}

/** A page of the locks and a page of the leases that the caller may see. */
export interface LocksView extends Pick<LeaseListResponse, 'granted' | 'expiringKeys'> {
  readonly locks: readonly LockRow[]
  readonly moreLocks: boolean
  readonly leases: readonly LeaseRow[]
  readonly moreLeases: boolean
}
