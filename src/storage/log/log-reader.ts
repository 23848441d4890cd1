import { BrokenInvariantError } from '../../common/errors.ts'
import type { LogEntry, LogIndex, LogPosition } from '../../raft/types.ts'
import { decodeEntries } from '../../wire/log/entry.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { damaged } from '../disk-failure.ts'
import type { Database, DatabaseRange } from '../disk.ts'
import { indexKey, indexOfKey, recordsBackFrom } from './log-records.ts'
import { positionOf } from './merge-writes.ts'

/** The log's entry records, in one database or several. */
export type EntryRecords = Pick<Database, 'iterator'>

/** A range of entries to read: as many as fit in `maxBytes`, but at least one. */
export interface EntryRange {
  readonly from: LogIndex
  readonly upTo: LogIndex
  readonly maxBytes: number
}

/**
 * Reads entries along with the position before the first one, and verifies their checksum chain. Throws
 * DamagedDataError if an entry is missing or corrupt, and BrokenInvariantError if `request.from` is at or below the
 * boundary.
 */
export async function readEntries(
  database: EntryRecords,
  path: string,
  boundary: LogPosition,
  request: EntryRange,
): Promise<{ previous: LogPosition; entries: LogEntry[] }> {
  if (request.from <= boundary.index) {
    throw new BrokenInvariantError(
      `Entry ${request.from} was requested, but the log starts after entry ${boundary.index}`,
    )
  }
  const collector = new EntryCollector(path, request)
  let previous = boundary
  if (request.from - 1 > boundary.index) {
    const first = await recordBefore(database, path, boundary, request.from)
    collector.addRecord(first.key, first.bytes, first.index, first.checksum)
    previous = collector.before ?? collector.throwMissing(request.from - 1)
  } else {
    collector.last = boundary
  }
  const iterator = database.iterator({ gte: indexKey(collector.last.index + 1), lte: indexKey(request.upTo) })
  try {
    for (let count = 4; !collector.full; count = Math.min(count * 2, 256)) {
      const records = await iterator.nextv(count)
      if (records.length === 0) return collector.throwMissing(collector.last.index + 1)
      for (const [key, bytes] of records) {
        if (collector.full) break
        collector.addRecord(key, bytes, collector.last.index + 1, collector.last.checksum)
      }
    }
  } finally {
    await iterator.close()
  }
  return { previous, entries: collector.entries }
}

class EntryCollector {
  readonly entries: LogEntry[] = []
  /** The entry before the first requested one, once it has been read. */
  before: LogPosition | undefined
  /** The last entry decoded. */
  last: LogPosition = { index: 0, term: 0, checksum: 0 }
  full = false
  readonly #path: string
  readonly #request: EntryRange
  #bytes = 0

  constructor(path: string, request: EntryRange) {
    this.#path = path
    this.#request = request
  }

  /**
   * Collects the requested entries from the record that starts at entry `index`. `seed` is the previous entry's
   * checksum.
   */
  addRecord(key: Uint8Array, bytes: Uint8Array, index: LogIndex, seed: number): void {
    if (indexOfKey(key) !== index) this.throwMissing(index)
    let entries
    try {
      entries = decodeEntries(bytes, seed)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      throw damaged(
        `The log in ${this.#path}: the record for entry ${index} is corrupt (${error.message})`,
        error,
      )
    }
    if (entries[0]?.index !== index) this.throwMissing(index)
    for (const entry of entries) this.#addEntry(entry)
    this.last = positionOf(entries[entries.length - 1]!)
  }

  throwMissing(index: LogIndex): never {
    throw damaged(`The log in ${this.#path}: entry ${index} is missing`)
  }

  #addEntry(entry: LogEntry): void {
    const { from, upTo, maxBytes } = this.#request
    if (entry.index === from - 1) this.before = positionOf(entry)
    if (this.full || entry.index < from) return
    if (this.entries.length > 0 && this.#bytes + entry.size > maxBytes) {
      this.full = true
      return
    }
    this.entries.push(entry)
    this.#bytes += entry.size
    if (entry.index === upTo || this.#bytes >= maxBytes) this.full = true
  }
}

/** Finds the record that contains the entry before `from`, and the checksum of the last entry before that record. */
async function recordBefore(
  database: EntryRecords,
  path: string,
  boundary: LogPosition,
  from: LogIndex,
): Promise<{ key: Uint8Array; bytes: Uint8Array; index: LogIndex; checksum: number }> {
  const [record, earlier] = await firstRows(database, recordsBackFrom(from - 1), 2)
  if (record === undefined) throw damaged(`The log in ${path}: entry ${from - 1} is missing`)
  const [key, bytes] = record
  const index = indexOfKey(key)
  if (earlier === undefined && index !== boundary.index + 1) {
    throw damaged(`The log in ${path}: entries ${boundary.index + 1} to ${index - 1} are missing`)
  }
  return { key, bytes, index, checksum: earlier === undefined ? boundary.checksum : lastChecksum(earlier[1]) }
}

/** An encoded entry ends with its checksum. */
function lastChecksum(record: Uint8Array): number {
  return Buffer.from(record.buffer, record.byteOffset, record.length).readUInt32LE(record.length - 4)
}

/** Returns up to `count` rows from the start of a range. */
export async function firstRows(
  database: EntryRecords,
  range: DatabaseRange,
  count: number,
): Promise<[Uint8Array, Uint8Array][]> {
  const rows: [Uint8Array, Uint8Array][] = []
  const iterator = database.iterator({ ...range, limit: count })
  try {
    while (rows.length < count) {
      const page = await iterator.nextv(count - rows.length)
      if (page.length === 0) break
      rows.push(...page)
    }
  } finally {
    await iterator.close()
  }
  return rows
}

/**
 * Finds the keys of up to `limit` records whose first index is between `from` and `upTo`. Does not read the entries.
 */
export async function keysBetween(
  database: EntryRecords,
  from: LogIndex,
  upTo: LogIndex,
  limit = Infinity,
): Promise<Uint8Array[]> {
  const keys: Uint8Array[] = []
  const iterator = database.iterator({ gte: indexKey(from), lte: indexKey(upTo), limit, keysOnly: true })
  try {
    for (;;) {
      const page = await iterator.nextv(1000)
      if (page.length === 0) return keys
      for (const [key] of page) keys.push(key)
    }
  } finally {
    await iterator.close()
  }
}
