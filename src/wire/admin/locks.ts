import { bool, bytes, type Codec, list, message, optional, uint } from '../encoding/codec.ts'
import { type LeaseOwner, leaseId, leaseOwner } from '../keys/leases.ts'

/** The maximum number of locks or leases in a response, and of holders or waiters per lock. */
export const MAX_LISTED = 1000

/** The maximum of `LocksRequest.waiters`, which has to cover both. */
export const MAX_QUEUE_DEPTH = 2 * MAX_LISTED

/** Message LocksRequest of cluster.proto. */
export interface LocksRequest {
  /** Only locks whose name starts with this. */
  readonly prefix: Uint8Array
  /** The list, which is ordered by name, continues after this name. */
  readonly after: Uint8Array
  /** The maximum number of locks. */
  readonly limit: number
  /** The maximum number to list per lock behind the first in line. That includes a semaphore's other holders. */
  readonly waiters: number
}

/** The holder of a lock, or a waiter. Its key is the lock's name, a slash, and the lease id. */
export interface Contender {
  readonly lease: bigint
  readonly ttlMs: number
  /** The time until the lease expires unless it is renewed. */
  readonly leftMs: number
  /** The revision that created its key: the fencing token. */
  readonly token: number
  /** The start of its value, which a candidate in an election publishes, and the value's full size. */
  readonly value: Uint8Array
  readonly valueBytes: number
  /** Undefined for etcd clients and older Balsa clients. */
  readonly owner: LeaseOwner | undefined
}

/** A lock or election. */
export interface LockStatus {
  readonly name: Uint8Array
  /** The start of the queue, in order. Never empty. */
  readonly queue: readonly Contender[]
  /** The number behind the first in line, including those that are not listed. */
  readonly waiters: number
}

/** Message LocksResponse of cluster.proto. It covers only locks whose keys the caller may read. */
export interface LocksResponse {
  readonly locks: readonly LockStatus[]
  readonly more: boolean
}

/** Message LeaseListRequest of cluster.proto. */
export interface LeaseListRequest {
  /** The list, which is ordered by id, continues after this id. */
  readonly after: bigint
  readonly limit: number
  /** Also lists the leases of keys that were put with a TTL. */
  readonly expiringKeys: boolean
}

export interface LeaseSummary {
  readonly id: bigint
  readonly ttlMs: number
  readonly leftMs: number
  /** The number of its keys that the caller may read, and a few of them, truncated to MAX_NAME_BYTES. */
  readonly keyCount: number
  readonly keys: readonly Uint8Array[]
  /** True for the lease of a key that was put with a TTL. */
  readonly isExpiringKey: boolean
  /** Set for the leases of Balsa's locks and elections. */
  readonly owner: LeaseOwner | undefined
}

/** Message LeaseListResponse of cluster.proto. A user other than root sees the leases that have a key they may read. */
export interface LeaseListResponse {
  readonly leases: readonly LeaseSummary[]
  readonly more: boolean
  /** The number of visible leases on all pages: those that were granted explicitly, and those of expiring keys. */
  readonly granted: number
  readonly expiringKeys: number
}

export const locksRequest: Codec<LocksRequest> = message<LocksRequest>({
  prefix: [1, bytes],
  after: [2, bytes],
  limit: [3, uint],
  waiters: [4, uint],
})

const CONTENDER = message<Contender>({
  lease: [1, leaseId],
  ttlMs: [2, uint],
  leftMs: [3, uint],
  token: [4, uint],
  value: [5, bytes],
  valueBytes: [6, uint],
  owner: [7, optional(leaseOwner)],
})

const LOCK = message<LockStatus>({
  name: [1, bytes],
  queue: [2, list(CONTENDER, 'waiters')],
  waiters: [3, uint],
})

export const locksResponse: Codec<LocksResponse> = message<LocksResponse>({
  locks: [1, list(LOCK, 'locks')],
  more: [2, bool],
})

export const leaseListRequest: Codec<LeaseListRequest> = message<LeaseListRequest>({
  after: [1, leaseId],
  limit: [2, uint],
  expiringKeys: [3, bool],
})

const LEASE = message<LeaseSummary>({
  id: [1, leaseId],
  ttlMs: [2, uint],
  leftMs: [3, uint],
  keyCount: [4, uint],
  keys: [5, list(bytes, 'keys')],
  isExpiringKey: [6, bool],
  owner: [7, optional(leaseOwner)],
})

export const leaseListResponse: Codec<LeaseListResponse> = message<LeaseListResponse>({
  leases: [1, list(LEASE, 'leases')],
  more: [2, bool],
  granted: [3, uint],
  expiringKeys: [4, uint],
})
