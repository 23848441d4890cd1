import { crc32 } from 'node:zlib'
import {
  bytesFieldSize,
  NO_BYTES,
  Reader,
  varintSize,
  WireError,
  type Writer,
} from '../../wire/encoding/protobuf.ts'
import type { RecordedLease } from '../../wire/recovery/revision-record.ts'
import type { KeyEntry } from '../../wire/types.ts'
import type { KeySlice } from '../index/key-cells.ts'
import { SEAL_SIZE } from '../layout.ts'
import { SHARED_BYTES, shareableCopy } from '../../wire/encoding/vector-writer.ts'

export interface ChangeMetadata {
  readonly revision: number
  /** The revision that created the key, or 0 if this change deletes it. */
  readonly createRevision: number
  /** The number of puts since the key was created, or 0 if this change deletes it. */
  readonly version: number
  /** The key's lease, or 0n for none. */
  readonly lease: bigint
  /**
   * The lease's TTL, so that a replay does not depend on a lease that may have ended. Missing or 0 in changes written
   * by older releases.
   */
  readonly ttlMs?: number
  /** True if the lease is removed along with its last key. */
  readonly isOwnLease?: boolean
}

/** A single change to a single key. */
export interface Change extends ChangeMetadata {
  readonly key: Buffer
  /** Undefined if the key was deleted. */
  readonly value: Buffer | undefined
  /** True if it was read from the store. Otherwise its memory may be reused after this turn. */
  readonly isStored?: boolean
}

/** A change without its value. */
export type IndexedChange = ChangeMetadata &
  KeySlice &
  Pick<RowReader, 'checksum' | 'isDeletion' | 'size' | 'valueLength'>

/** The entry that a change produced, without copying its bytes. For a deletion, it has version 0 and no value. */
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

/** Like `entryOf`, but the entry stays valid, and its value keeps little other memory alive. */
export function lastingEntryOf(change: Change): KeyEntry {
  const { key, value = NO_BYTES, createRevision, revision, version, lease } = change
  return {
    key: shareableCopy(key),
    value: change.isStored && fillsItsBuffer(value) ? value : shareableCopy(value),
    createRevision,
    modRevision: revision,
    version,
    lease,
  }
}

function fillsItsBuffer(bytes: Uint8Array): boolean {
  return bytes.length >= SHARED_BYTES && bytes.length >= bytes.buffer.byteLength * (7 / 8)
}

/** A change's lease, or undefined if it has none or did not record the TTL. */
export function leaseOf({ lease: id, ttlMs, isOwnLease = false }: ChangeMetadata): RecordedLease | undefined {
  return ttlMs ? { id, ttlMs, isOwn: isOwnLease } : undefined
}

/** The tag of a change within its row. */
const CHANGE_TAG = 0x0a

/** The sizes of a change's checksum and lease id, including their tags, in bytes. */
const CHECKSUM_SIZE = 5
const LEASE_SIZE = 9

/** The size of a change in its row, in bytes. */
export function changeSize(key: Uint8Array, value: Uint8Array | undefined, metadata: ChangeMetadata): number {
  const body = bodySize(key, value, metadata)
  return 1 + varintSize(body) + body
}

function bodySize(key: Uint8Array, value: Uint8Array | undefined, metadata: ChangeMetadata): number {
  const size = 1 + varintSize(metadata.revision) + bytesFieldSize(key.length)
  if (value === undefined) return size
  const { createRevision, version, lease } = metadata
  const created = 2 + varintSize(createRevision) + varintSize(version)
  return (
    size + created + (lease === 0n ? 0 : leaseSize(metadata)) + CHECKSUM_SIZE + bytesFieldSize(value.length)
  )
}

function leaseSize({ ttlMs, isOwnLease }: ChangeMetadata): number {
  return LEASE_SIZE + (ttlMs ? 1 + varintSize(ttlMs) : 0) + (isOwnLease ? 2 : 0)
}

/**
 * Writes a change into its row, and returns the end offset. Hand-coded, because every write goes through here.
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
 *       fixed32 checksum = 4;  // the CRC32 of fields 5 and 6, which replicas use to compare their states
 *       bytes value = 6;
 *     }
 */
export function writeChange(
  bytes: Buffer,
  start: number,
  key: Uint8Array,
  value: Uint8Array | undefined,
  metadata: ChangeMetadata,
): number {
  let at = putField(bytes, start, CHANGE_TAG, bodySize(key, value, metadata))
  at = putField(bytes, at, 0x08, metadata.revision)
  let checksum = 0
  if (value !== undefined) {
    at = putField(bytes, at, 0x10, metadata.createRevision)
    at = putField(bytes, at, 0x18, metadata.version)
    if (metadata.lease !== 0n) {
      bytes[at] = 0x39
      at = bytes.writeBigUInt64LE(metadata.lease, at + 1)
      if (metadata.ttlMs) at = putField(bytes, at, 0x40, metadata.ttlMs)
      if (metadata.isOwnLease) at = putField(bytes, at, 0x48, 1)
    }
    checksum = at + 1
    at += CHECKSUM_SIZE
  }
  const pairStart = at
  at = putField(bytes, at, 0x2a, key.length)
  bytes.set(key, at)
  at += key.length
  if (value === undefined) return at
  at = putField(bytes, at, 0x32, value.length)
  bytes.set(value, at)
  at += value.length
  bytes[checksum - 1] = 0x25
  bytes.writeUInt32LE(crc32(bytes.subarray(pairStart, at)), checksum)
  return at
}

/** Reads the checksum of the change that ends at `end`, given its key and value. */
export function checksumBefore(bytes: Buffer, end: number, key: Uint8Array, value: Uint8Array): number {
  return bytes.readUInt32LE(end - bytesFieldSize(key.length) - bytesFieldSize(value.length) - 4)
}

/** Writes a one-byte tag and a varint. Returns the end offset. */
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
 * Reads the changes in a row sequentially. The reader itself exposes the current change instead of allocating an
 * object for each, because a scan skips most of them.
 */
export class RowReader implements Change {
  readonly #reader: Reader
  readonly #hasValues: boolean
  readonly isStored: boolean
  /** The current change's zero-based position in the row, or -1 before the first. */
  position = -1
  revision = 0
  createRevision = 0
  version = 0
  lease = 0n
  ttlMs = 0
  isOwnLease = false
  /** The checksum of the key and value, or 0 if the key was deleted. */
  checksum = 0
  /** The size of the change in its row, in bytes. */
  size = 0
  /** The offset of the key field. The value field follows it. */
  #pairStart = 0
  #keyStart = 0
  #keyEnd = 0
  #valueStart = -1
  #valueEnd = 0

  /**
   * @param row may or may not be sealed; its checksum is not verified
   * @param hasValues false for changes written by `summarize`. Only the length of their values is valid
   */
  constructor(row: Uint8Array, hasValues = true, isStored = false) {
    this.isStored = isStored
    this.#hasValues = hasValues
    this.#reader = new Reader(row)
  }

  /** Advances to the next change. Returns false at the end of the row. Throws WireError if the row is malformed. */
  next(): boolean {
    const reader = this.#reader
    if (reader.end - reader.position <= SEAL_SIZE) return false
    const start = reader.position
    reader.expect(CHANGE_TAG, 'a row')
    let end = reader.uint() + reader.position
    if (end > reader.end && this.#hasValues) throw new WireError('a row ends in the middle of a change')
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
        this.#valueEnd = this.#valueStart + length
        if (this.#hasValues) reader.position = this.#valueEnd
        else end -= length
      } else if (tag === 0x40) this.ttlMs = reader.uint()
      else if (tag === 0x48) this.isOwnLease = reader.bool()
      else reader.skip(tag)
    }
    if (reader.position !== end) throw new WireError('a change exceeds its declared length')
    return true
  }

  /** Copies what the index needs of the current change. */
  describe(): IndexedChange {
    const { revision, createRevision, version, lease, checksum, size, isDeletion, valueLength } = this
    const bytes = this.#reader.buffer
    return {
      bytes,
      keyStart: this.#keyStart,
      keyEnd: this.#keyEnd,
      revision,
      createRevision,
      version,
      lease,
      checksum,
      size,
      isDeletion,
      valueLength,
    }
  }

  /** Writes the current change without the bytes of its value. Its declared lengths still include them. */
  summarize(writer: Writer): void {
    const { buffer, position } = this.#reader
    writer.raw(buffer.subarray(position - this.size, this.isDeletion ? position : this.#valueStart))
    if (!this.isDeletion && this.#valueEnd < position) writer.raw(buffer.subarray(this.#valueEnd, position))
  }

  get isDeletion(): boolean {
    return this.#valueStart < 0
  }

  /** The value's length in bytes, or 0 if the key was deleted. */
  get valueLength(): number {
    return this.#valueStart < 0 ? 0 : this.#valueEnd - this.#valueStart
  }

  /** Computes the checksum of the key and value from their bytes. Not valid for a deletion. */
  computeChecksum(): number {
    return crc32(this.#reader.buffer.subarray(this.#pairStart, this.#valueEnd))
  }

  /** The key, as a view. */
  get key(): Buffer {
    return this.#reader.buffer.subarray(this.#keyStart, this.#keyEnd)
  }

  /** The value, as a view, or undefined if the key was deleted. */
  get value(): Buffer | undefined {
    if (this.isDeletion) return undefined
    return this.#reader.buffer.subarray(this.#valueStart, this.#valueEnd)
  }
}
