import { crc32 } from 'node:zlib'
import { bytesFieldSize, NO_BYTES, Reader, varintSize, WireError } from '../../wire/protobuf.ts'
import type { RecordedLease } from '../../wire/revision-record.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { SEAL_SIZE } from '../layout.ts'

/** The numbers of a change. */
export interface ChangeNumbers {
  readonly revision: number
  /** The revision that created the key; 0 if this change deletes it. */
  readonly createRevision: number
  /** The number of changes since the key was created; 0 if this change deletes it. */
  readonly version: number
  /** The lease that the key got; 0n for none. */
  readonly lease: bigint
  /** The lease's time to live, so that a replay needs no lease that may have ended. Missing or 0 in changes of older releases. */
  readonly ttlMs?: number
  /** True if the lease ends with its last key. */
  readonly isOwnLease?: boolean
}

/** One change of one key. */
export interface Change extends ChangeNumbers {
  readonly key: Buffer
  /** Undefined if the key was deleted. */
  readonly value: Buffer | undefined
}

/** The entry that a change made, not copied. That of a deletion has version 0 and no value. */
export function entryOf({
  key,
  value = NO_BYTES,
  createRevision,
  revision,
  version,
  lease,
}: Change): KeyEntry {
  return { key, value, createRevision, modRevision: revision, version, lease }
}

/** The lease of a change; undefined if it has none, or did not record its time to live. */
export function leaseOf({ lease: id, ttlMs, isOwnLease = false }: ChangeNumbers): RecordedLease | undefined {
  return ttlMs ? { id, ttlMs, isOwn: isOwnLease } : undefined
}

/** Tag of a change in its row. */
const CHANGE = 0x0a

/** The size of a change's checksum with its tag, in bytes, and that of its lease. */
const CHECKSUM_SIZE = 5
const LEASE_SIZE = 9

/** The size of a change in its row, in bytes. */
export function changeSize(key: Uint8Array, value: Uint8Array | undefined, numbers: ChangeNumbers): number {
  const body = bodySize(key, value, numbers)
  return 1 + varintSize(body) + body
}

function bodySize(key: Uint8Array, value: Uint8Array | undefined, numbers: ChangeNumbers): number {
  const size = 1 + varintSize(numbers.revision) + bytesFieldSize(key.length)
  if (value === undefined) return size
  const { createRevision, version, lease } = numbers
  const created = 2 + varintSize(createRevision) + varintSize(version)
  return (
    size + created + (lease === 0n ? 0 : leaseSize(numbers)) + CHECKSUM_SIZE + bytesFieldSize(value.length)
  )
}

function leaseSize({ ttlMs, isOwnLease }: ChangeNumbers): number {
  return LEASE_SIZE + (ttlMs ? 1 + varintSize(ttlMs) : 0) + (isOwnLease ? 2 : 0)
}

/**
 * Writes a change into its row, by hand, because every write passes here. Returns where it ends.
 *
 *     message Row {
 *       repeated Change changes = 1;  // in the order in which they were made
 *       fixed32 checksum = 15;        // see `seal`
 *     }
 *     message Change {
 *       uint64 revision = 1;
 *       bytes key = 5;
 *       // The rest is absent if the key was deleted.
 *       uint64 create_revision = 2; uint64 version = 3;
 *       fixed64 lease = 7;     // absent if there is none
 *       uint64 ttl_ms = 8; bool is_own_lease = 9;
 *       fixed32 checksum = 4;  // the CRC32 of the fields 5 and 6, by which replicas compare their states
 *       bytes value = 6;
 *     }
 */
export function writeChange(
  bytes: Buffer,
  start: number,
  key: Uint8Array,
  value: Uint8Array | undefined,
  numbers: ChangeNumbers,
): number {
  let at = putField(bytes, start, CHANGE, bodySize(key, value, numbers))
  at = putField(bytes, at, 0x08, numbers.revision)
  let checksum = 0
  if (value !== undefined) {
    at = putField(bytes, at, 0x10, numbers.createRevision)
    at = putField(bytes, at, 0x18, numbers.version)
    if (numbers.lease !== 0n) {
      bytes[at] = 0x39
      at = bytes.writeBigUInt64LE(numbers.lease, at + 1)
      if (numbers.ttlMs) at = putField(bytes, at, 0x40, numbers.ttlMs)
      if (numbers.isOwnLease) at = putField(bytes, at, 0x48, 1)
    }
    checksum = at + 1
    at += CHECKSUM_SIZE
  }
  const pair = at
  at = putField(bytes, at, 0x2a, key.length)
  bytes.set(key, at)
  at += key.length
  if (value === undefined) return at
  at = putField(bytes, at, 0x32, value.length)
  bytes.set(value, at)
  at += value.length
  bytes[checksum - 1] = 0x25
  bytes.writeUInt32LE(crc32(bytes.subarray(pair, at)), checksum)
  return at
}

/** Reads the checksum of the change of a key and a value that ends at `end`. */
export function checksumBefore(bytes: Buffer, end: number, key: Uint8Array, value: Uint8Array): number {
  return bytes.readUInt32LE(end - bytesFieldSize(key.length) - bytesFieldSize(value.length) - 4)
}

/** Writes a tag of one byte and a varint. Returns where they end. */
function putField(bytes: Buffer, start: number, tag: number, value: number): number {
  let at = start
  bytes[at++] = tag
  let rest = value
  while (rest >= 0x8000_0000) {
    bytes[at++] = (rest % 0x80) | 0x80
    rest = Math.floor(rest / 0x80)
  }
  while (rest >= 0x80) {
    bytes[at++] = (rest & 0x7f) | 0x80
    rest >>>= 7
  }
  bytes[at++] = rest
  return at
}

/**
 * Reads the changes of a row, one after the other. It shows the current one, without an object for each, because a start
 * reads millions.
 */
export class RowReader implements Change {
  readonly #reader: Reader
  /** The current change's position in the row, from 0; -1 before the first. */
  position = -1
  revision = 0
  createRevision = 0
  version = 0
  lease = 0n
  ttlMs = 0
  isOwnLease = false
  /** The checksum of key and value; 0 if the key was deleted. */
  checksum = 0
  /** The bytes that the change takes in its row. */
  size = 0
  /** The beginning of the key's field. That of the value follows it. */
  #pairStart = 0
  #keyStart = 0
  #keyEnd = 0
  #valueStart = -1
  #valueEnd = 0

  /** @param row may be sealed or not; its checksum is not looked at */
  constructor(row: Uint8Array) {
    this.#reader = new Reader(row)
  }

  /** Goes on to the next change. Returns false at the end. Throws WireError if there is something else. */
  next(): boolean {
    const reader = this.#reader
    if (reader.end - reader.position <= SEAL_SIZE) return false
    const start = reader.position
    reader.expect(CHANGE, 'a row')
    const end = reader.uint() + reader.position
    if (end > reader.end) throw new WireError('a row ends in the middle of a change')
    this.position++
    this.size = end - start
    this.createRevision = this.version = this.checksum = this.ttlMs = 0
    this.lease = 0n
    this.isOwnLease = false
    this.#valueStart = -1
    while (reader.position < end) {
      const { position } = reader
      const tag = reader.tag()
      if (tag === 0x08) this.revision = reader.uint()
      else if (tag === 0x10) this.createRevision = reader.uint()
      else if (tag === 0x18) this.version = reader.uint()
      else if (tag === 0x39) this.lease = reader.fixed64()
      else if (tag === 0x25) this.checksum = reader.fixed32()
      else if (tag === 0x2a) {
        const length = reader.uint()
        this.#pairStart = position
        this.#keyStart = reader.position
        reader.position = this.#keyEnd = this.#keyStart + length
      } else if (tag === 0x32) {
        const length = reader.uint()
        this.#valueStart = reader.position
        reader.position = this.#valueEnd = this.#valueStart + length
      } else if (tag === 0x40) this.ttlMs = reader.uint()
      else if (tag === 0x48) this.isOwnLease = reader.bool()
      else reader.skip(tag)
    }
    if (reader.position !== end) throw new WireError('a change exceeds its declared length')
    return true
  }

  get isDeletion(): boolean {
    return this.#valueStart < 0
  }

  /** The value's length in bytes; 0 if the key was deleted. */
  get valueLength(): number {
    return this.#valueStart < 0 ? 0 : this.#valueEnd - this.#valueStart
  }

  /** Computes the checksum of key and value from their bytes. Not if the key was deleted. */
  computeChecksum(): number {
    return crc32(this.#reader.buffer.subarray(this.#pairStart, this.#valueEnd))
  }

  /** The key, not copied. */
  get key(): Buffer {
    return this.#reader.buffer.subarray(this.#keyStart, this.#keyEnd)
  }

  /** The value, not copied; undefined if the key was deleted. */
  get value(): Buffer | undefined {
    if (this.isDeletion) return undefined
    return this.#reader.buffer.subarray(this.#valueStart, this.#valueEnd)
  }
}
