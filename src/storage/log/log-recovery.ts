import { WrongDirectoryError } from '../../common/errors.ts'
import type { IndexedConfiguration } from '../../raft/configuration.ts'
import { type LogEntry, type LogIndex, type LogPosition, type Term, EntryKind } from '../../raft/types.ts'
import { decodeFeatureLevel } from '../../kv/feature-level.ts'
import { configurationIn } from '../../wire/log/configuration.ts'
import { decodeEntries, UnknownKindError } from '../../wire/log/entry.ts'
import type { LogState } from '../../wire/log/log-state.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { damaged } from '../disk-failure.ts'
import type { Row } from '../disk.ts'
import { indexOfKey } from './log-records.ts'
import type { OpenLogOptions, RecoveredLog } from './log-store.ts'
import { positionOf } from './merge-writes.ts'

/** One of the most recent records, retained until the scan reaches the end of the log. */
interface KeptRecord {
  readonly bytes: Uint8Array
  /** The entry before the record's first entry. */
  readonly previous: LogPosition
}

export interface ScanOptions extends OpenLogOptions {
  /** Called for each record with its last entry and its length in bytes. */
  readonly onRecord?: (last: LogPosition, bytes: number) => void
}

/** The result of scanning the entire log. */
export type LogScan = Omit<RecoveredLog, 'hardState' | 'stateDirectory' | 'held'>

/**
 * Reads the entire log and checks it against its state record. Throws DamagedDataError if an entry is missing,
 * corrupt or not chained to the previous one, or if the log does not end where the last batch left it. Throws
 * WrongDirectoryError if a newer version has written to it.
 */
export async function scanLog(
  pages: AsyncIterable<readonly Row[]>,
  path: string,
  state: LogState,
  options: ScanOptions,
): Promise<LogScan> {
  const scanner = new LogScanner(path, state, options)
  for await (const records of pages) {
    for (const [key, bytes] of records) scanner.addRecord(key, bytes)
    options.progress?.(scanner.last.index - state.boundary.index, state.lastIndex - state.boundary.index)
  }
  return scanner.finish()
}

class LogScanner {
  readonly #path: string
  readonly #state: LogState
  readonly #options: ScanOptions
  readonly #configurations: IndexedConfiguration[] = []
  readonly #termStarts: { term: Term; index: LogIndex }[] = []
  readonly #kept: KeptRecord[] = []
  #keptBytes = 0
  #anchor: LogPosition | undefined
  last: LogPosition

  constructor(path: string, state: LogState, options: ScanOptions) {
    this.#path = path
    this.#state = state
    this.#options = options
    this.last = state.boundary
    if (options.anchorIndex === state.boundary.index) this.#anchor = state.boundary
  }

  addRecord(key: Uint8Array, bytes: Uint8Array): void {
    const previous = this.last
    const index = indexOfKey(key)
    const expected = previous.index + 1
    if (Number.isNaN(index)) throw this.#damaged('it has a record whose key is not an index')
    if (index !== expected) {
      throw this.#damaged(
        index > expected
          ? `entries ${expected} to ${index - 1} are missing`
          : `a record starts at entry ${index}, but entry ${expected} was expected`,
      )
    }
    const entries = this.#decode(bytes, previous)
    const [first] = entries
    if (first === undefined) throw this.#damaged(`the record for entry ${expected} is empty`)
    if (first.index !== expected || first.term < previous.term) {
      throw this.#damaged(
        `the record for entry ${expected} starts at entry ${first.index} of term ${first.term}, ` +
          `after term ${previous.term}`,
      )
    }
    this.#addEntries(entries, previous.term)
    this.last = positionOf(entries[entries.length - 1]!)
    this.#options.onRecord?.(this.last, bytes.length)
    this.#keep({ bytes, previous })
  }

  finish(): LogScan {
    const last = this.last
    const { firstIndex, lastIndex, lastChecksum, boundary, membershipIndex } = this.#state
    if (last.index !== lastIndex) {
      throw this.#damaged(`it ends at entry ${last.index}, but entry ${lastIndex} had been written`)
    }
    if (last.checksum !== lastChecksum) {
      throw this.#damaged(
        `the checksum of its last entry (${lastIndex}) does not match the one that was written`,
      )
    }
    if (firstIndex !== boundary.index + 1) {
      throw this.#damaged(
        `its state record says that it starts at entry ${firstIndex}, after entry ${boundary.index}`,
      )
    }
    const configurations = this.#configurations
    const newest = configurations[configurations.length - 1]?.index
    if (newest === undefined ? membershipIndex > boundary.index : newest !== membershipIndex) {
      throw this.#damaged(
        `its latest configuration is entry ${newest}, but entry ${membershipIndex} had been written`,
      )
    }
    const { tail, tailPrevious } = this.#tail()
    const termStarts = this.#termStarts
    return { boundary, last, termStarts, tail, tailPrevious, anchor: this.#anchor, configurations }
  }

  #addEntries(entries: readonly LogEntry[], previousTerm: Term): void {
    let term = previousTerm
    for (const entry of entries) {
      if (entry.term !== term || this.#termStarts.length === 0) {
        term = entry.term
        this.#termStarts.push({ term, index: entry.index })
      }
      if (entry.kind === EntryKind.Configuration) this.#configurations.push(this.#configurationOf(entry))
      if (entry.kind === EntryKind.FeatureLevel) this.#checkLevel(entry)
      if (entry.index === this.#options.anchorIndex) this.#anchor = positionOf(entry)
    }
  }

  #configurationOf(entry: LogEntry): IndexedConfiguration {
    try {
      return configurationIn(entry)!
    } catch (error) {
      throw this.#decodeError(error, entry.index)
    }
  }

  /** A node must not start if it cannot apply entries at the log's latest feature level. */
  #checkLevel(entry: LogEntry): void {
    try {
      decodeFeatureLevel(entry.data)
    } catch (error) {
      throw this.#decodeError(error, entry.index)
    }
  }

  #decode(bytes: Uint8Array, previous: LogPosition): LogEntry[] {
    try {
      return decodeEntries(bytes, previous.checksum)
    } catch (error) {
      throw this.#decodeError(error, previous.index + 1)
    }
  }

  /** Retains only as many complete records as the tail may need, so that a long log does not exhaust memory. */
  #keep(record: KeptRecord): void {
    this.#kept.push(record)
    this.#keptBytes += record.bytes.length
    let surplus = 0
    while (surplus < this.#kept.length) {
      const oldest = this.#kept[surplus]!
      if (this.#keptBytes - oldest.bytes.length < this.#options.tailBytes) break
      this.#keptBytes -= oldest.bytes.length
      surplus++
    }
    if (surplus > 0) this.#kept.splice(0, surplus)
  }

  /** Returns the newest entries that fit in `tailBytes`, decoded again from buffers that hold nothing else. */
  #tail(): { tail: LogEntry[]; tailPrevious: LogPosition } {
    const tail: LogEntry[] = []
    for (const group of groupRecords(this.#kept)) {
      const bytes = group.length === 1 ? group[0]!.bytes : Buffer.concat(group.map((record) => record.bytes))
      for (const entry of this.#decode(bytes, group[0]!.previous)) tail.push(entry)
    }
    let start = tail.length
    let remainingBytes = this.#options.tailBytes
    while (start > 0 && tail[start - 1]!.size <= remainingBytes) remainingBytes -= tail[--start]!.size
    if (start > 0) return { tail: tail.slice(start), tailPrevious: positionOf(tail[start - 1]!) }
    return { tail, tailPrevious: this.#kept[0]?.previous ?? this.last }
  }

  #decodeError(error: unknown, first: LogIndex): Error {
    if (error instanceof UnknownKindError)
      throw new WrongDirectoryError(`The log in ${this.#path} is not damaged, but ${error.message}`)
    if (!(error instanceof WireError)) throw error
    return this.#damaged(`the record for entry ${first} is corrupt (${error.message})`, error)
  }

  #damaged(what: string, cause?: unknown): Error {
    return damaged(`The log in ${this.#path}: ${what}`, cause)
  }
}

/**
 * Groups records into medium-sized buffers: many small ones waste memory, and a single huge one keeps every entry
 * alive.
 */
function* groupRecords(records: readonly KeptRecord[]): Generator<KeptRecord[]> {
  const limit = 64 * 1024
  let group: KeptRecord[] = []
  let bytes = 0
  for (const record of records) {
    if (group.length > 0 && bytes + record.bytes.length > limit) {
      yield group
      group = []
      bytes = 0
    }
    group.push(record)
    bytes += record.bytes.length
  }
  if (group.length > 0) yield group
}
