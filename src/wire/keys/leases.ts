import {
  bool,
  bytes,
  type FieldType,
  list,
  message,
  type MessageType,
  optional,
  packed,
  string,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import { NO_BYTES, type Reader, varintSize, WireError, WireType, type Writer } from '../encoding/protobuf.ts'

/** The maximum lease id. Clients can choose ids, and etcd's are positive signed 64-bit integers. */
export const MAX_LEASE_ID = 2n ** 63n - 1n
const TOO_LARGE = 'a lease id must be at most 2^63 - 1'

/** Renewals of leases with at least this TTL, in milliseconds, go through the log. */
export const LONG_LEASE_MS = 5 * 60_000

/** The page size for listing leases. A page takes the leader a few milliseconds. */
const LEASES_PER_PAGE = 2000

/** The low bits of an id are written as four bytes, so that the rest fits in a number without needing a bigint. */
const LOW_BITS = 28n
const LOW = 2 ** 28

/** The size of a lease id field, in bytes. 0n means no lease, and is omitted. */
export function leaseFieldSize(id: bigint): number {
  if (id === 0n) return 0
  return id < 1n << 56n ? 1 + varintSize(Number(id)) : 10
}

/** Writes a lease id as a field, unless it is 0n. The field number must be below 16. */
export function writeLease(writer: Writer, field: number, id: bigint): void {
  if (id === 0n) return
  writer.tag(field, WireType.Varint)
  writeLeaseId(writer, id)
}

/** Writes a lease id without a tag, as an element of a packed field. */
function writeLeaseId(writer: Writer, id: bigint): void {
  const high = Number(id >> LOW_BITS)
  const low = Number(id & BigInt(LOW - 1))
  if (high === 0) return writer.varint(low)
  if (id > MAX_LEASE_ID) throw new WireError(TOO_LARGE)
  const lowBytes = [low, low >>> 7, low >>> 14, low >>> 21].map((bits) => (bits & 0x7f) | 0x80)
  writer.raw(Uint8Array.from(lowBytes))
  writer.varint(high)
}

/** Reads a lease id. Throws WireError if it is above 2^63 − 1. */
export function readLease(reader: Reader): bigint {
  let low = 0
  let high = 0
  let scale = 1
  for (let count = 0; count < 9; count++) {
    if (reader.position >= reader.end) throw new WireError('truncated lease id')
    const byte = reader.buffer[reader.position++]!
    if (count < 4) low += (byte & 0x7f) * 0x80 ** count
    else {
      high += (byte & 0x7f) * scale
      scale *= 0x80
    }
    if (byte < 0x80) return high === 0 ? BigInt(low) : (BigInt(high) << LOW_BITS) + BigInt(low)
  }
  throw new WireError(TOO_LARGE)
}

/** A lease id. The field number must be below 16. */
export const leaseId: FieldType<bigint> = Object.freeze({
  wireType: WireType.Varint,
  missing: () => 0n,
  size: (_: number, id: bigint, always: boolean) => (id === 0n && always ? 2 : leaseFieldSize(id)),
  write(writer: Writer, field: number, id: bigint, always: boolean) {
    if (id === 0n && !always) return
    writer.tag(field, WireType.Varint)
    writeLeaseId(writer, id)
  },
  read: readLease,
})

/** A list of ids. */
export const leaseIds: FieldType<readonly bigint[]> = packed(
  { size: (id) => leaseId.size(1, id, true) - 1, write: writeLeaseId, read: readLease },
  'leases',
)

/** The maximum length of `LeaseOwner.host`. */
export const MAX_HOST_LENGTH = 255

/** The process that took a lease for a lock or election, in its own words. Only for display. */
export interface LeaseOwner {
  readonly host: string
  readonly pid: number
  /** When it joined the queue, in milliseconds since the Unix epoch, by its own clock. */
  readonly sinceMs: number
  readonly isElection: boolean
}

export const leaseOwner: MessageType<LeaseOwner> = message<LeaseOwner>({
  host: [1, string],
  pid: [2, uint],
  sinceMs: [3, uint],
  isElection: [4, bool],
})

/** A query about leases, which only the leader can serve. */
export interface LeaseQuery {
  /** Empty: all leases, without their keys. */
  readonly leases: readonly bigint[]
  /** Resets each lease to its full TTL. */
  readonly renew: boolean
  /** Also returns their keys. */
  readonly keys: boolean
  /**
   * Renewing a lease that has keys requires write permission on one of them, and listing all leases requires read
   * permission on all of their keys. By default, any user can do both.
   */
  readonly etcdRules?: boolean | undefined
  /** The maximum number of leases in a list, which is ordered by id. Default: all. */
  readonly limit?: number | undefined
  /** The list continues after this id. */
  readonly after?: bigint | undefined
  /** With `keys` and one lease: returns only a page of its keys, those that follow this one. Empty for the first page. */
  readonly keysAfter?: Uint8Array | undefined
}

/** The result for one lease. */
export interface LeaseStatus {
  /** 0 if the lease does not exist or has ended. */
  readonly ttlMs: number
  /** The time remaining unless it is renewed. */
  readonly leftMs: number
  /** Its keys in order, if requested. */
  readonly keys: readonly Uint8Array[]
  /** Set only when listing all leases. */
  readonly id?: bigint | undefined
  /** Set only along with the keys, which require read permission. */
  readonly owner?: LeaseOwner | undefined
}

/** The leases in a response, and whether more of them follow, or more keys of the only one. */
export interface LeasePage {
  readonly leases?: readonly LeaseStatus[] | undefined
  readonly more?: boolean | undefined
}

/** Lists all leases, page by page. Each lease that exists throughout is listed once. */
export async function* leasePages(
  request: (query: LeaseQuery) => Promise<LeasePage | undefined>,
): AsyncIterable<readonly LeaseStatus[]> {
  for (let after = 0n; ;) {
    const page = await request({ leases: [], keys: false, renew: false, limit: LEASES_PER_PAGE, after })
    const leases = page?.leases ?? []
    yield leases
    if (page?.more !== true || leases.length === 0) return
    after = leases.at(-1)!.id!
  }
}

/** Looks up one lease with all its keys, page by page. Each key that is attached throughout is listed once. */
export async function leaseWithKeys(
  request: (query: LeaseQuery) => Promise<LeasePage | undefined>,
  query: LeaseQuery,
): Promise<LeaseStatus> {
  const keys: Uint8Array[] = []
  for (;;) {
    const keysAfter = keys.at(-1) ?? NO_BYTES
    const page = await request({ ...query, keysAfter })
    const lease = page?.leases?.[0] ?? { ttlMs: 0, leftMs: 0, keys: [] }
    if (lease.ttlMs === 0) return lease
    // A node of 0.7.0 returns all keys for every page.
    for (const key of lease.keys) if (Buffer.compare(key, keysAfter) > 0) keys.push(key)
    if (page?.more !== true) return { ...lease, keys }
  }
}

export const leaseQuery: MessageType<LeaseQuery> = message<LeaseQuery>({
  leases: [1, leaseIds],
  keys: [2, bool],
  renew: [3, bool],
  etcdRules: [4, unlessZero(bool)],
  limit: [5, unlessZero(uint)],
  after: [6, unlessZero(leaseId)],
  keysAfter: [7, optional(bytes)],
})

export const leaseStatus: MessageType<LeaseStatus> = message<LeaseStatus>({
  ttlMs: [1, uint],
  leftMs: [2, uint],
  keys: [3, list(bytes, 'keys')],
  id: [4, unlessZero(leaseId)],
  owner: [5, optional(leaseOwner)],
})
