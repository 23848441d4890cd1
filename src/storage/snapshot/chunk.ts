import { crc32 } from 'node:zlib'
import { assertRoom, bytesFieldSize, optionalUintSize, Reader, Writer } from '../../wire/encoding/protobuf.ts'
import type { SnapshotChunk, SnapshotCursor, SnapshotMeta } from './snapshot.ts'
import { decodeMeta } from '../../kv/layout.ts'
import { combinedHash } from '../../kv/state-hash.ts'

/** The approximate chunk size in bytes. Longer values are split, so no chunk exceeds about twice this size. */
export const CHUNK_BYTES = 256 * 1024

/** The maximum number of rows in a chunk. The sender and receiver each verify them in a single event loop turn. */
const MAX_CHUNK_ROWS = 500

const CHECKSUM_SIZE = 5

/** The cursor before a snapshot's first chunk. The metadata's checksum seeds the chain of chunk checksums. */
export function initialCursor(meta: { readonly encoded: Uint8Array }): SnapshotCursor {
  const lastKey = new Uint8Array(0)
  return { chunks: 0, rows: 0, bytes: 0, lastKey, valueOffset: 0, checksum: crc32(meta.encoded) }
}

/** A state store row as it appears in a snapshot. */
export interface SnapshotRow {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /**
   * A bitmask of the row's changes that are live (their key's current value); 0 for other kinds of rows. It lets a
   * receiver verify the state hash without an index of all keys. An incorrect mask produces the wrong hash.
   */
  readonly liveMask: number
}

/**
 * Collects rows into a chunk:
 *
 *     message SnapshotChunk {
 *       uint64 number = 1;               // starts at 1
 *       repeated Fragment fragments = 2; // in key order
 *       uint64 rows = 3;                 // rows in the snapshot up to the end of this chunk
 *       bool last = 4;
 *       fixed32 checksum = 15;           // CRC32 of all of the above, seeded with the previous chunk's
 *     }
 *     message Fragment {
 *       bytes key = 1;                   // absent if this continues the previous fragment's value
 *       bytes value = 2;
 *       uint64 missing = 3;              // bytes of the value that are still to come
 *       uint32 live_mask = 4;            // see `SnapshotRow`; absent if `key` is
 *     }
 */
export class ChunkWriter {
  readonly #start: SnapshotCursor
  readonly #writer = new Writer(CHUNK_BYTES + 16 * 1024)
  #fragmentCount = 0
  #rows: number
  #lastKey: Uint8Array
  #valueOffset: number

  /** @param start the end of the previous chunk */
  constructor(start: SnapshotCursor) {
    this.#start = start
    this.#rows = start.rows
    this.#lastKey = start.lastKey
    this.#valueOffset = start.valueOffset
    this.#writer.uint(1, start.chunks + 1)
  }

  /** True if the chunk has no room for more rows. */
  get full(): boolean {
    return this.#writer.length >= CHUNK_BYTES || this.#fragmentCount >= MAX_CHUNK_ROWS
  }

  /**
   * Adds as much of a row as fits, starting at offset `from` in its value. Returns the offset reached, which is the
   * value's length if all of it fit.
   */
  add({ key, value, liveMask }: SnapshotRow, from: number): number {
    const end = Math.min(value.length, from + CHUNK_BYTES)
    const missing = value.length - end
    const keySize = from === 0 ? bytesFieldSize(key.length) + optionalUintSize(liveMask) : 0
    const writer = this.#writer
    writer.head(2, keySize + bytesFieldSize(end - from) + optionalUintSize(missing))
    if (from === 0) writer.bytes(1, key)
    writer.bytes(2, value.subarray(from, end))
    writer.optionalUint(3, missing)
    if (from === 0) {
      writer.optionalUint(4, liveMask)
      this.#rows++
    }
    this.#fragmentCount++
    this.#lastKey = key
    this.#valueOffset = missing === 0 ? 0 : end
    return end
  }

  finish(last: boolean): SnapshotChunk {
    const writer = this.#writer
    writer.uint(3, this.#rows)
    writer.bool(4, last)
    const checksum = crc32(writer.finish(), this.#start.checksum)
    writer.fixed32(15, checksum)
    const bytes = writer.finish()
    const end = {
      chunks: this.#start.chunks + 1,
      rows: this.#rows,
      bytes: this.#start.bytes + bytes.length,
      // Copy the key, because a view would keep an entire page of rows in memory.
      lastKey: Uint8Array.from(this.#lastKey),
      valueOffset: this.#valueOffset,
      checksum,
    }
    return { bytes, end, last }
  }
}

/** A row, or part of one, within a chunk. Its byte arrays are views into the chunk. */
export interface RowFragment {
  /** Undefined if this continues the previous fragment's value. */
  readonly key: Uint8Array | undefined
  readonly value: Uint8Array
  /** Bytes of the value that are still to come. */
  readonly missing: number
  /** See `SnapshotRow`. */
  readonly liveMask: number
}

export interface DecodedChunk {
  readonly number: number
  readonly fragments: readonly RowFragment[]
  readonly rows: number
  readonly last: boolean
  readonly checksum: number
}

/** Computes a chunk's expected checksum from its bytes and the previous chunk's checksum. */
export function chunkChecksum(bytes: Uint8Array, previousChecksum: number): number {
  return crc32(bytes.subarray(0, Math.max(0, bytes.length - CHECKSUM_SIZE)), previousChecksum)
}

/** Decodes a chunk without verifying its checksum. Throws WireError if it is malformed. */
export function decodeChunk(bytes: Uint8Array): DecodedChunk {
  const reader = new Reader(bytes)
  const fragments: RowFragment[] = []
  const chunk = { number: 0, fragments, rows: 0, last: false, checksum: 0 }
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) chunk.number = reader.uint()
    else if (tag === 0x12) {
      assertRoom(fragments.length, 'rows')
      fragments.push(decodeFragment(reader.nested()))
    } else if (tag === 0x18) chunk.rows = reader.uint()
    else if (tag === 0x20) chunk.last = reader.bool()
    else if (tag === 0x7d) chunk.checksum = reader.fixed32()
    else reader.skip(tag)
  }
  return chunk
}

function decodeFragment(reader: Reader): RowFragment {
  let key: Uint8Array | undefined
  let value: Uint8Array = new Uint8Array(0)
  let missing = 0
  let liveMask = 0
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x0a) key = reader.bytes()
    else if (tag === 0x12) value = reader.bytes()
    else if (tag === 0x18) missing = reader.uint()
    else if (tag === 0x20) liveMask = reader.uint()
    else reader.skip(tag)
  }
  return { key, value, missing, liveMask }
}

/** Decodes a snapshot's metadata, which is the sealed meta record of its state store. See `decodeMeta`. */
export function decodeSnapshotMeta(encoded: Uint8Array, format?: number, acceptsNewer = false): SnapshotMeta {
  const meta = decodeMeta(encoded, format, acceptsNewer)
  return {
    position: meta.applied,
    configuration: meta.configuration,
    revision: meta.revision,
    compactedRevision: meta.compactedRevision,
    clusterTimeMs: meta.clusterTimeMs,
    featureLevel: meta.featureLevel,
    accessControl: meta.accessControl,
    lineage: meta.lineage,
    archiveAndStandby: meta.archiveAndStandby,
    stateHash: combinedHash(meta, meta),
    encoded,
  }
}
