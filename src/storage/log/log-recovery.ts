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

/**
 * Records are joined into buffers of this size. Many small ones waste memory and the collector's time, and a single huge
 * one keeps every entry alive.
 */
const GROUP_BYTES = 64 * 1024

/** Some of the most recent records, retained until the scan reaches the end of the log. */
interface RecordGroup {
  readonly bytes: Uint8Array
  /** The entry before the group's first entry. */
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
  readonly #kept: RecordGroup[] = []
  #keptBytes = 0
  /** The records after the last group. */
  #ungrouped: { readonly records: Uint8Array[]; readonly previous: LogPosition; bytes: number } | undefined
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
    this.#keep(bytes, previous)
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

  #keep(record: Uint8Array, previous: LogPosition): void {
    if (this.#ungrouped !== undefined && this.#ungrouped.bytes + record.length > GROUP_BYTES)
      this.#closeGroup()
    this.#ungrouped ??= { records: [], previous, bytes: 0 }
    this.#ungrouped.records.push(record)
    this.#ungrouped.bytes += record.length
  }

  /** Retains only as many groups as the tail may need, so that a long log does not exhaust memory. */
  #closeGroup(): void {
    if (this.#ungrouped === undefined) return
    const [kept, { records, previous, bytes }] = [this.#kept, this.#ungrouped]
    this.#ungrouped = undefined
    kept.push({ bytes: records.length === 1 ? records[0]! : Buffer.concat(records, bytes), previous })
    this.#keptBytes += bytes
    while (kept.length > 0 && this.#keptBytes - kept[0]!.bytes.length >= this.#options.tailBytes)
      this.#keptBytes -= kept.shift()!.bytes.length
  }

  /** Returns the newest entries that fit in `tailBytes`, decoded again from their groups. */
  #tail(): { tail: LogEntry[]; tailPrevious: LogPosition } {
    this.#closeGroup()
    const tail: LogEntry[] = []
    for (const { bytes, previous } of this.#kept)
      for (const entry of this.#decode(bytes, previous)) tail.push(entry)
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
