import { BrokenInvariantError } from '../../common/errors.ts'
import type { LogReset, Write } from '../../raft/boundary.ts'
import {
  type HardState,
  type LogEntry,
  type LogIndex,
  type LogPosition,
  EntryKind,
  LOG_START,
} from '../../raft/types.ts'
import { concatEntries, decodeEntries } from '../../wire/log/entry.ts'
import {
  type HeldChanges,
  decodeHeldWrites,
  encodeHeldWrites,
  type HeldRecord,
} from '../../wire/exchange/fast-writes.ts'
import type { LogState } from '../../wire/log/log-state.ts'
import { damaged } from '../disk-failure.ts'
import type { Database, DatabaseBatch } from '../disk.ts'
import { TrimPoints, keysBetween, nextTrimBatch, type TrimBatch } from './log-trimming.ts'
import { readEntries, firstRows } from './log-reader.ts'
import {
  ENTRY_KEYS,
  indexKey,
  putEntries,
  readState,
  recordsBackFrom,
  stateRecord,
  stripChecksum,
  addChecksum,
} from './log-records.ts'
import { scanLog } from './log-recovery.ts'
import type { LogStore, OpenLogOptions, RecoveredLog } from './log-store.ts'
import { describeMismatch, sameHardState, type Mark } from './mark.ts'
import { assertChained, mergeWrites } from './merge-writes.ts'

/**
 * After this many bytes have been trimmed, LevelDB is told to reclaim their space. Left to itself, it may keep
 * gigabytes: it only compacts key ranges that are written to, and trimmed entries sit in tables at the low end of the
 * key space.
 */
const RECLAIM_BYTES = 128 * 1024 * 1024

/** The database and the mark file of a log store. Closing the store closes both. */
export interface LevelLogStoreOptions {
  readonly database: Database
  readonly mark: Mark
  /** The data directory, for error messages. */
  readonly path: string
}

/**
 * The Raft log, stored in LevelDB. Each append is one synced batch containing a record of the new entries (encoded
 * exactly as they are sent to peers), any truncation, and the log's state. The mark is written afterward. See
 * `log-records.ts` for the layout.
 *
 * Preallocated files, as in etcd, would sync faster, because syncing a growing file also writes its inode. A
 * prototype handled 25% more puts with 16 in flight, and no more with one. That does not justify a second log
 * implementation with its own recovery.
 */
export class LevelLogStore implements LogStore {
  readonly #database: Database
  readonly #mark: Mark
  readonly #path: string
  /** The state on disk; undefined until opened. */
  #state: LogState | undefined
  /** The indexes of the configuration entries, in order. */
  #configurations: LogIndex[] = []
  #appending = false
  #pendingAppend = Promise.resolve()
  #failure: Error | undefined
  #trimPoints = new TrimPoints()
  /** The position to trim the log to, or undefined if there is nothing left to trim. */
  #trimTarget: LogPosition | undefined
  /** The records that the next append deletes. */
  #trimBatch: TrimBatch | undefined
  #preparingTrim = false
  /** Bytes trimmed since LevelDB was last told to reclaim space. */
  #trimmedBytes = 0
  #reclaiming = false
  /**
   * Incremented before and after each truncation. If it is even and unchanged across a read, no truncation
   * interfered.
   */
  #truncations = 0

  constructor(options: LevelLogStoreOptions) {
    this.#database = options.database
    this.#mark = options.mark
    this.#path = options.path
  }

  /**
   * Creates an empty log whose state is in `stateDirectory`. Called once, on the first start, before `open`.
   *
   * @param boundary the last entry that this state already includes
   */
  async create(stateDirectory: string, boundary: LogPosition = LOG_START): Promise<void> {
    const state: LogState = {
      batchNumber: 1,
      currentTerm: boundary.term,
      votedFor: undefined,
      abstainsMs: 0,
      firstIndex: boundary.index + 1,
      lastIndex: boundary.index,
      lastChecksum: boundary.checksum,
      membershipIndex: 0,
      stateDirectory,
      heldRecords: 0,
      boundary,
    }
    await this.#database
      .batch()
      .put(...stateRecord(state))
      .write({ sync: true })
    this.#mark.write(state)
    await this.#mark.sync()
  }

  async open(options: OpenLogOptions): Promise<RecoveredLog> {
    const state = readState(this.#database, this.#path)
    if (state === undefined) throw damaged(`The log in ${this.#path} has no state record`)
    if (this.#mark.newest === undefined) {
      throw damaged(`The mark in ${this.#path} is missing, or corrupt in both slots`)
    }
    const mismatch = describeMismatch(state, this.#mark.newest)
    if (mismatch !== undefined) throw damaged(`The log in ${this.#path} is behind its mark: ${mismatch}`)
    this.#trimPoints = new TrimPoints(options.trimStepBytes)
    const found = await scanLog(this.#database, this.#path, state, {
      ...options,
      onRecord: (last, bytes) => this.#trimPoints.added(last, bytes),
    })
    this.#state = state
    this.#configurations = found.configurations.map(({ index }) => index)
    // The latest configuration entry may have been trimmed, but the state record still has its index.
    if (this.#configurations.length === 0 && state.membershipIndex > 0)
      this.#configurations.push(state.membershipIndex)
    const { currentTerm, votedFor, abstainsMs, stateDirectory } = state
    const hardState = { currentTerm, votedFor, ...(abstainsMs > 0 && { abstainsMs }) }
    const held = await readHeld(this.#database, this.#path, state.heldRecords)
    return { ...found, hardState, stateDirectory, held }
  }

  async append(writes: readonly Write[], held?: HeldChanges): Promise<void> {
    const state = this.#requireState()
    if (this.#appending) throw new BrokenInvariantError('Only one append may be in progress at a time')
    if (this.#failure !== undefined) throw this.#failure
    const { hardState, reset, entries } = mergeWrites(writes, state.boundary.index, state.lastIndex)
    const isEmpty = entries.length === 0 && hardState === undefined && reset === undefined
    if (isEmpty && this.#trimBatch === undefined && held === undefined) return
    this.#appending = true
    const work =
      reset === undefined
        ? this.#write(state, hardState ?? state, entries, held)
        : this.#reset(state, hardState ?? state, reset)
    this.#pendingAppend = work
    try {
      await work
    } catch (error) {
      // The failed batch may or may not be on disk, so nothing can be appended after it.
      this.#failure = error instanceof Error ? error : new Error(String(error))
      throw error
    } finally {
      this.#appending = false
    }
  }

  writeMark(): void {
    const state = this.#requireState()
    try {
      if (state.batchNumber > this.#mark.newest!.batchNumber) this.#mark.write(state)
    } catch (error) {
      this.#failure = error as Error
      throw error
    }
  }

  async read(
    from: LogIndex,
    upTo: LogIndex,
    maxBytes: number,
  ): Promise<{ previous: LogPosition; entries: LogEntry[] }> {
    const { boundary, lastIndex } = this.#requireState()
    if (from < 1) throw new BrokenInvariantError(`Entry ${from} was requested, but log indexes start at 1`)
    const truncations = this.#truncations
    const last = Math.min(upTo, lastIndex)
    if (from <= last && from > boundary.index) {
      try {
        return await readEntries(this.#database, this.#path, boundary, { from, upTo: last, maxBytes })
      } catch (error) {
        if (truncations === this.#truncations && truncations % 2 === 0) {
          // The entry before `from` may have just been trimmed.
          if (
            boundary === this.#requireState().boundary &&
            (this.#trimBatch === undefined || !this.#appending)
          )
            throw error
          await this.#pendingAppend.catch(() => {})
          return this.read(from, upTo, maxBytes)
        }
      }
    }
    return { previous: LOG_START, entries: [] }
  }

  get batchNumber(): number {
    return this.#requireState().batchNumber
  }

  get bytes(): number {
    return this.#trimPoints.bytes
  }

  trimPoint(upTo: LogIndex, keepBytes: number): LogPosition | undefined {
    return this.#trimPoints.find(upTo, keepBytes)
  }

  trim(upTo: LogPosition): void {
    if (upTo.index <= (this.#trimTarget?.index ?? this.#requireState().boundary.index)) return
    this.#trimTarget = upTo
    this.#prepareTrim()
  }

  get trimReady(): boolean {
    return this.#trimBatch !== undefined
  }

  async close(): Promise<void> {
    await this.#database.close()
    await this.#mark.close()
  }

  /** Finds the next batch to trim, in the background. */
  #prepareTrim(): void {
    const { boundary } = this.#requireState()
    const target = this.#trimTarget
    if (this.#preparingTrim || this.#trimBatch !== undefined || target === undefined) return
    const candidates = this.#trimPoints.next(target.index)
    if (candidates.length === 0) {
      this.#trimTarget = undefined
      return
    }
    this.#preparingTrim = true
    nextTrimBatch(this.#database, boundary.index + 1, candidates).then(
      (trimBatch) => {
        this.#preparingTrim = false
        // The log may have been reset in the meantime.
        if (boundary === this.#requireState().boundary) this.#trimBatch = trimBatch
        else this.#prepareTrim()
      },
      (error: unknown) => {
        this.#failure = error instanceof Error ? error : new Error(String(error))
      },
    )
  }

  async #write(
    state: LogState,
    hardState: HardState,
    entries: readonly LogEntry[],
    held: HeldChanges | undefined,
  ): Promise<void> {
    const [first] = entries
    const trimBatch = this.#trimBatch
    const boundary = trimBatch?.boundary ?? state.boundary
    const truncates = first !== undefined && first.index <= state.lastIndex
    const batch = this.#database.batch()
    let previousChecksum = state.lastChecksum
    if (truncates) {
      this.#truncations++
      previousChecksum = await this.#truncate(batch, first.index, state.boundary)
    }
    if (first !== undefined) assertChained(first, previousChecksum)
    for (const key of trimBatch?.keys ?? []) batch.del(key)
    const configurations = this.#configurationsWith(entries)
    const last = entries[entries.length - 1]
    // Avoid spread syntax here: V8 takes a microsecond for each property that follows a spread.
    const next: LogState = {
      batchNumber: state.batchNumber + 1,
      currentTerm: hardState.currentTerm,
      votedFor: hardState.votedFor,
      abstainsMs: hardState.abstainsMs ?? 0,
      firstIndex: boundary.index + 1,
      lastIndex: last?.index ?? state.lastIndex,
      lastChecksum: last?.checksum ?? state.lastChecksum,
      membershipIndex: configurations[configurations.length - 1] ?? 0,
      stateDirectory: state.stateDirectory,
      heldRecords: writeHeld(batch, held, state.heldRecords),
      boundary,
    }
    const bytes = await this.#commit(batch, state, next, entries)
    this.#configurations = configurations
    if (truncates) {
      this.#trimPoints.truncated(first.index)
      this.#truncations++
    }
    if (last !== undefined) this.#trimPoints.added(last, bytes)
    if (trimBatch !== undefined) {
      this.#trimBatch = undefined
      this.#recordTrim(boundary.index)
      this.#prepareTrim()
    }
  }

  /** Records that the entries up to `upTo` have been trimmed. */
  #recordTrim(upTo: LogIndex): void {
    const bytesBefore = this.#trimPoints.bytes
    this.#trimPoints.trimmed(upTo)
    this.#trimmedBytes += bytesBefore - this.#trimPoints.bytes
    if (this.#trimmedBytes < RECLAIM_BYTES || this.#reclaiming) return
    this.#trimmedBytes = 0
    this.#reclaiming = true
    const done = (): void => {
      this.#reclaiming = false
    }
    // A failure here only wastes space. If the disk is failing, so will the next append.
    this.#database.compactRange(ENTRY_KEYS.gte, indexKey(upTo)).then(done, done)
  }

  /**
   * Makes the batch durable, and resolves to the size of the entries. A new term or vote must also be durable in the
   * mark before any reply reports it.
   */
  async #commit(
    batch: DatabaseBatch,
    state: LogState,
    next: LogState,
    entries: readonly LogEntry[] = [],
  ): Promise<number> {
    batch.put(...stateRecord(next))
    // The entries come last, because anything after them would make LevelDB copy them to a larger buffer.
    const bytes = putEntries(batch, entries)
    await batch.write({ sync: true })
    if (!sameHardState(state, next)) {
      this.#mark.write(next)
      await this.#mark.sync()
    }
    this.#state = next
    return bytes
  }

  /** Restarts the log after a snapshot and makes the snapshot's state current, in a single batch. */
  async #reset(state: LogState, hardState: HardState, reset: LogReset): Promise<void> {
    const { boundary, keepSuffix, directory } = reset
    if (boundary.index <= state.boundary.index) {
      throw new BrokenInvariantError(
        `The log starts after entry ${state.boundary.index} and cannot be reset to ${boundary.index}`,
      )
    }
    this.#truncations++
    const batch = this.#database.batch()
    const obsoleteKeys = await keysBetween(
      this.#database,
      1,
      keepSuffix ? boundary.index : Number.MAX_SAFE_INTEGER,
    )
    for (const key of obsoleteKeys) batch.del(key)
    if (keepSuffix) await this.#keepSuffix(batch, boundary)
    const kept = this.#configurations.filter((index) => index <= boundary.index || keepSuffix)
    await this.#commit(batch, state, {
      ...state,
      batchNumber: state.batchNumber + 1,
      currentTerm: hardState.currentTerm,
      votedFor: hardState.votedFor,
      abstainsMs: hardState.abstainsMs ?? 0,
      firstIndex: boundary.index + 1,
      lastIndex: keepSuffix ? state.lastIndex : boundary.index,
      lastChecksum: keepSuffix ? state.lastChecksum : boundary.checksum,
      membershipIndex: kept[kept.length - 1] ?? 0,
      stateDirectory: directory,
      boundary,
    })
    this.#configurations = kept
    this.#trimBatch = this.#trimTarget = undefined
    this.#recordTrim(boundary.index)
    if (!keepSuffix) this.#trimPoints.truncated(0)
    this.#truncations++
  }

  /** Splits the record that contains the boundary, moving the entries after the boundary into their own record. */
  async #keepSuffix(batch: DatabaseBatch, boundary: LogPosition): Promise<void> {
    const [record] = await firstRows(this.#database, recordsBackFrom(boundary.index), 1)
    const entries = record === undefined ? [] : decodeEntries(record[1], undefined)
    const at = entries.findIndex(({ index }) => index === boundary.index)
    const boundaryEntry = entries[at]
    if (
      boundaryEntry === undefined ||
      boundaryEntry.term !== boundary.term ||
      boundaryEntry.checksum !== boundary.checksum
    ) {
      throw damaged(`The log in ${this.#path}: entry ${boundary.index} does not match the snapshot`)
    }
    const rest = entries.slice(at + 1)
    if (rest.length > 0) batch.put(indexKey(boundary.index + 1), concatEntries(rest))
  }

  /**
   * Removes the entries starting at `from`, by deleting the later records and shortening the one that contains
   * `from`. Returns the checksum of the last remaining entry.
   */
  async #truncate(batch: DatabaseBatch, from: LogIndex, boundary: LogPosition): Promise<number> {
    const iterator = this.#database.iterator({ ...ENTRY_KEYS, gte: indexKey(from) })
    try {
      for (;;) {
        const records = await iterator.nextv(1000)
        if (records.length === 0) break
        for (const [laterKey] of records) batch.del(laterKey)
      }
    } finally {
      await iterator.close()
    }
    if (from - 1 === boundary.index) return boundary.checksum
    const [record] = await firstRows(this.#database, recordsBackFrom(from - 1), 1)
    const entries = record === undefined ? [] : decodeEntries(record[1], undefined)
    const remaining = entries.filter((entry) => entry.index < from)
    const last = remaining[remaining.length - 1]
    if (record === undefined || last?.index !== from - 1) {
      throw damaged(`The log in ${this.#path}: entry ${from - 1} is missing`)
    }
    if (remaining.length < entries.length) batch.put(record[0], concatEntries(remaining))
    return last.checksum
  }

  #configurationsWith(entries: readonly LogEntry[]): LogIndex[] {
    const [first] = entries
    if (first === undefined) return this.#configurations
    const added: LogIndex[] = []
    for (const { kind, index } of entries) if (kind === EntryKind.Configuration) added.push(index)
    if (added.length === 0 && (this.#configurations.at(-1) ?? 0) < first.index) return this.#configurations
    return [...this.#configurations.filter((index) => index < first.index), ...added]
  }

  #requireState(): LogState {
    if (this.#state === undefined) throw new BrokenInvariantError('The log is not open')
    return this.#state
  }
}

/** The key range of the held-write records, which sort before the entry records (see `log-records.ts`). */
const HELD_KEYS = { gte: indexKey(0), lt: indexKey(1) } as const

const ID_BYTES = 6

function heldKey(id: number): Uint8Array {
  const key = Buffer.alloc(HELD_KEYS.gte.length + ID_BYTES)
  key.writeUIntBE(id, HELD_KEYS.gte.length, ID_BYTES)
  return key
}

/** Adds the changes to the held writes to a batch. Returns the resulting number of records. */
function writeHeld(batch: DatabaseBatch, held: HeldChanges | undefined, count: number): number {
  if (held === undefined) return count
  const { added, removed } = held
  for (const id of removed) batch.del(heldKey(id))
  if (added === undefined) return count - removed.length
  batch.put(heldKey(added.id), addChecksum(encodeHeldWrites(added.writes)))
  return count + 1 - removed.length
}

/**
 * Reads all held writes, in order. Throws DamagedDataError if a record is corrupt or there are not exactly `count`
 * records.
 */
async function readHeld(database: Database, path: string, count: number): Promise<HeldRecord[]> {
  const found: HeldRecord[] = []
  const iterator = database.iterator(HELD_KEYS)
  try {
    for (;;) {
      const page = await iterator.nextv(1000)
      if (page.length === 0) break
      for (const [key, value] of page) found.push(decodeHeldRecord(path, key, value))
    }
  } finally {
    await iterator.close()
  }
  if (found.length === count) return found
  throw damaged(
    `The log in ${path} has ${found.length} records of held writes, but ${count} had been written`,
  )
}

function decodeHeldRecord(path: string, key: Uint8Array, value: Uint8Array): HeldRecord {
  const encoded = stripChecksum(value)
  if (encoded === undefined)
    throw damaged(`The log in ${path}: a record of held writes has a checksum mismatch`)
  const id = Buffer.from(key).readUIntBE(HELD_KEYS.gte.length, ID_BYTES)
  return { id, writes: decodeHeldWrites(encoded) }
}
