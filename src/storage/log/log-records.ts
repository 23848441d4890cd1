import { crc32 } from 'node:zlib'
import type { LogEntry, LogIndex } from '../../raft/types.ts'
import { concatEntries } from '../../wire/log/entry.ts'
import { decodeLogState, encodeLogState, type LogState } from '../../wire/log/log-state.ts'
import { damaged } from '../disk-failure.ts'
import type { Database, DatabaseBatch, DatabaseRange } from '../disk.ts'

/**
 * The layout of each of the log's databases. The first record holds the log's state: a four-byte CRC32, then a LogState
 * message. In a segment, the list of extents follows. Next come the writes that the node holds for its leader, and
 * then the entry records, each keyed by the index of its first entry.
 *
 * Nothing may sort after the entries. Otherwise LevelDB would merge the table with the newest entries into each new
 * table, writing them all a second time.
 */

/** These sort before all index keys, which are longer. */
export const STATE_KEY: Uint8Array = Uint8Array.of(0)
export const EXTENTS_KEY: Uint8Array = Uint8Array.of(0, 0)

/** The maximum record size, unless a single entry is larger. It keeps single-entry reads small. */
const MAX_RECORD_BYTES = 256 * 1024

/** The key of the record that starts at `index`: 8 bytes, big-endian. */
export function indexKey(index: LogIndex): Uint8Array {
  const key = Buffer.allocUnsafe(8)
  key.writeUInt32BE(Math.floor(index / 0x1_0000_0000), 0)
  key.writeUInt32BE(index >>> 0, 4)
  return key
}

/** Decodes an index key. Returns NaN for any other key. */
export function indexOfKey(key: Uint8Array): LogIndex {
  if (key.length !== 8) return Number.NaN
  let index = 0
  for (let i = 0; i < 8; i++) index = index * 256 + key[i]!
  return index
}

/** The key range that contains exactly the entry records. */
export const ENTRY_KEYS = { gte: indexKey(1), lt: Uint8Array.of(1) } as const

/** The key range of the held-write records. */
export const HELD_KEYS = { gte: indexKey(0), lt: indexKey(1) } as const

/** The range of records that start at or before `index`, in reverse order. */
export function recordsBackFrom(index: LogIndex): DatabaseRange {
  return { gte: ENTRY_KEYS.gte, lte: indexKey(index), reverse: true }
}

/** Encodes the log's state record as a key and a value. */
export function stateRecord(state: LogState): [Uint8Array, Uint8Array] {
  return [STATE_KEY, addChecksum(encodeLogState(state))]
}

/** Prefixes a record with its CRC32. */
export function addChecksum(encoded: Uint8Array): Uint8Array {
  const value = Buffer.allocUnsafe(4 + encoded.length)
  value.writeUInt32LE(crc32(encoded), 0)
  value.set(encoded, 4)
  return value
}

/** Verifies and strips a record's CRC32. Returns undefined on a mismatch. */
export function stripChecksum(value: Uint8Array): Uint8Array | undefined {
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length)
  const encoded = bytes.subarray(4)
  return bytes.length < 4 || bytes.readUInt32LE(0) !== crc32(encoded) ? undefined : encoded
}

/** Reads the log's state. Returns undefined if there is none, and throws DamagedDataError if it is corrupt. */
export function readState(database: Database, path: string): LogState | undefined {
  const value = database.getSync(STATE_KEY)
  return value && stateIn(value, path)
}

/** Throws DamagedDataError if the record is corrupt. */
export function stateIn(value: Uint8Array, path: string): LogState {
  const encoded = stripChecksum(value)
  if (encoded === undefined)
    throw damaged(`The log in ${path}: the checksum of its state record does not match`)
  return decodeLogState(encoded)
}

/** Adds entries to a batch, as a single record unless they exceed MAX_RECORD_BYTES. Returns their size in bytes. */
export function putEntries(batch: DatabaseBatch, entries: readonly LogEntry[]): number {
  let total = 0
  for (let start = 0, end = 0; start < entries.length; start = end) {
    let bytes = entries[end++]!.size
    while (end < entries.length && bytes + entries[end]!.size <= MAX_RECORD_BYTES)
      bytes += entries[end++]!.size
    batch.put(indexKey(entries[start]!.index), concatEntries(entries.slice(start, end)))
    total += bytes
  }
  return total
}
