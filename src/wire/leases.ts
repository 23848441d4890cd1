import {
  bool,
  bytes,
  type FieldType,
  list,
  message,
  type MessageType,
  packed,
  uint,
  unlessZero,
} from './codec.ts'
import { type Reader, varintSize, WireError, WireType, type Writer } from './protobuf.ts'

/** The largest id of a lease. Clients choose ids, and those of etcd are positive numbers of 64 bits with a sign. */
export const LARGEST_LEASE = 2n ** 63n - 1n
const TOO_LARGE = 'a lease id must be at most 2^63 - 1'

/** Renewals of leases with at least this TTL, in milliseconds, go through the log. */
export const LONG_LEASE_MS = 5 * 60_000

/** The number of leases that a list requests at a time. A page takes the leader a few milliseconds. */
const PAGE_LEASES = 2000

/** The lower bits of an id are written as four bytes, so that the rest is a number that needs no bigint. */
const LOW_BITS = 28n
const LOW = 2 ** 28

/** The size of a field with the id of a lease, in bytes. 0n stands for no lease, and is omitted. */
export function leaseFieldSize(id: bigint): number {
  if (id === 0n) return 0
  return id < 1n << 56n ? 1 + varintSize(Number(id)) : 10
}

/** Writes the id of a lease as a field, unless it is 0n. The field number must be below 16. */
export function writeLease(writer: Writer, field: number, id: bigint): void {
  if (id === 0n) return
  writer.tag(field, WireType.Varint)
  writeLeaseId(writer, id)
}

/** Writes the id of a lease without a tag, as an element of a packed field. */
function writeLeaseId(writer: Writer, id: bigint): void {
  const high = Number(id >> LOW_BITS)
  const low = Number(id & BigInt(LOW - 1))
  if (high === 0) return writer.varint(low)
  if (id > LARGEST_LEASE) throw new WireError(TOO_LARGE)
  const lowBytes = [low, low >>> 7, low >>> 14, low >>> 21].map((bits) => (bits & 0x7f) | 0x80)
  writer.raw(Uint8Array.from(lowBytes))
  writer.varint(high)
}

/** Reads the id of a lease. Throws WireError if it is above 2^63 − 1. */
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

/** The id of a lease, with a field number below 16. */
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

/** A question about leases, which only the leader can answer. */
export interface LeaseQuery {
  /** None: all that there are, without their keys. */
  readonly leases: readonly bigint[]
  /** Gives each of them its full time again. */
  readonly renew: boolean
  /** Asks for their keys, too. */
  readonly keys: boolean
  /**
   * To renew a lease that has keys takes the right to write one of them, and to list all leases that to read all of their keys.
   * Default: any user can.
   */
  readonly etcdRules?: boolean | undefined
  /** The maximum number of leases in a list, which is ordered by id. Default: all. Release 0a3e9326 always lists all. */
  readonly limit?: number | undefined
  /** The list continues after this id. */
  readonly after?: bigint | undefined
}

/** The answer for one lease. */
export interface LeaseStatus {
  /** 0: there is no such lease, or no longer. */
  readonly ttlMs: number
  /** The time that it has left if it is not renewed. */
  readonly leftMs: number
  /** Its keys in order, if they were asked for. */
  readonly keys: readonly Uint8Array[]
  /** Only if all leases were asked for. */
  readonly id?: bigint | undefined
}

/** The leases in a response, and whether a list continues after them. */
export interface LeasePage {
  readonly leases?: readonly LeaseStatus[] | undefined
  readonly more?: boolean | undefined
}

/** Lists all leases, page by page. Each lease that exists throughout is listed once. */
export async function* leasePages(
  request: (query: LeaseQuery) => Promise<LeasePage | undefined>,
): AsyncIterable<readonly LeaseStatus[]> {
  for (let after = 0n; ;) {
    const page = await request({ leases: [], keys: false, renew: false, limit: PAGE_LEASES, after })
    // If an older release has become the leader meanwhile, it starts from the beginning.
    const leases = page?.leases?.filter(({ id = 0n }) => id > after) ?? []
    yield leases
    if (page?.more !== true || leases.length === 0) return
    after = leases.at(-1)!.id!
  }
}

export const leaseQuery: MessageType<LeaseQuery> = message<LeaseQuery>({
  leases: [1, leaseIds],
  keys: [2, bool],
  renew: [3, bool],
  etcdRules: [4, unlessZero(bool)],
  limit: [5, unlessZero(uint)],
  after: [6, unlessZero(leaseId)],
})

export const leaseStatus: MessageType<LeaseStatus> = message<LeaseStatus>({
  ttlMs: [1, uint],
  leftMs: [2, uint],
  keys: [3, list(bytes, 'keys')],
  id: [4, unlessZero(leaseId)],
})
