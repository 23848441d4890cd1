import { prefixEnd } from '../../wire/keys/range.ts'
import { type Clock, nextTurn } from '../../common/clock.ts'
import type { StoredRows } from '../../kv/rows/loader.ts'
import { BUCKET_ROWS, type LiveRows, type RowRanges } from '../../kv/rows/row-directory.ts'
import type { CheckpointChanges, StateChange } from '../../kv/types.ts'
import { BrokenInvariantError, DamagedDataError } from '../../common/errors.ts'
import { assert } from '../../raft/assert.ts'
import { damaged, orDamage } from '../disk-failure.ts'
import {
  type Database,
  type DatabaseBatch,
  type DatabaseOptions,
  type Disk,
  MAX_READ_ATTEMPTS,
} from '../disk.ts'
import { openSnapshot, OpenSnapshots } from '../snapshot/reader.ts'
import type { StateSnapshot } from '../snapshot/snapshot.ts'
import { NewSummaries, RowSummaries, type SummarySettings, type NewSummary } from './row-summaries.ts'
import type { StateStore } from './state-store.ts'
import { numberedKey, Prefix, decodeMeta, META_KEY, keyNumber } from '../../kv/layout.ts'
import { MIB } from '../../common/units.ts'
import { RowReader } from '../../kv/rows/change.ts'
import { pagesOf } from '../database-pages.ts'

/**
 * Rows arrive in order, so a larger write buffer would not save LevelDB any merging. The block cache is not used for
 * memory-mapped tables, and the first 1,000 tables are.
 */
const OPTIONS = { writeBufferSize: 4 * 1024 * 1024, cacheSize: 4 * 1024 * 1024 }

/** How much of a batch is built per event loop turn, which takes a small fraction of a millisecond. */
const SLICE_CHANGES = 100
const SLICE_BYTES = 128 * 1024

/** Sorts after all keys. */
const END_KEY = Buffer.of(0xff)

export interface LevelStateStoreOptions {
  readonly disk: Disk
  /** The database's name on that disk. */
  readonly name: string
  readonly clock: Clock
  /** True only on the first start. After that, a missing database counts as damage. */
  readonly createIfMissing: boolean
  /** Whether to verify the tables that contain only rows before opening. Default: true. */
  readonly verifiesRows?: boolean
  /** Default: the store writes no summaries. */
  readonly summaries?: SummarySettings | undefined
}

/** Stores the state machine's checkpoints in LevelDB. */
export class LevelStateStore implements StateStore {
  readonly #options: LevelStateStoreOptions
  #database: Database | undefined
  /** The checkpoint that is being written. */
  #checkpoint: Promise<void> | undefined
  /** Resolves when the latest step that reclaims space has ended, even if it failed. */
  #reclaimed: Promise<unknown> | undefined
  #summaries: RowSummaries | undefined
  /** The latest write of summaries. A checkpoint must not overtake it. */
  #summariesWritten: Promise<void> | undefined
  /** The summaries of the rows that `fill` has written. */
  #filled: NewSummaries | undefined
  readonly #snapshots = new OpenSnapshots()

  constructor(options: LevelStateStoreOptions) {
    this.#options = options
  }

  async open(): Promise<void> {
    const { disk, name, createIfMissing, verifiesRows = true } = this.#options
    // Every row has its own checksum, and the index knows which rows and values must exist.
    const unverifiedPrefix = verifiesRows ? undefined : Prefix.Row
    const options: DatabaseOptions = { ...OPTIONS, createIfMissing, unverifiedPrefix }
    const database = await disk.openDatabase(name, options)
    try {
      await rollBackUnfinished(database)
      this.#summaries = await RowSummaries.open((gte, lt) => pagesOf(database, { gte, lt }))
    } catch (error) {
      // An open database keeps its directory locked.
      await database.close()
      throw error
    }
    this.#database = database
  }

  async verifyFiles(pace: (bytes: number) => Promise<void>): Promise<void> {
    const { disk, name } = this.#options
    const indexIn = (meta: Uint8Array | undefined): number => (meta ? decodeMeta(meta).applied.index : 0)
    const index = indexIn(this.get(META_KEY))
    const damage = await orDamage(disk.verifyDatabase?.(name, { pace }))
    // After a log cleaner, memory may have the only copy. Flushing first could start a merge that hides damage.
    await this.#flushMemtable()
    if (damage instanceof DamagedDataError) throw damage
    // LevelDB reports no failed flush, and an emptied file passes for intact.
    for (let attempt = 0; attempt < MAX_READ_ATTEMPTS; attempt++) {
      const rows = await disk.readDatabase(name, { key: META_KEY, onlyPrefix: Prefix.Meta })
      if (indexIn(rows.at(0)?.[1]) >= index) return
    }
    throw damaged(`${disk.path}/${name} has lost its end, with the checkpoint at entry ${index}`)
  }

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#requireDatabase().getSync(key)
  }

  async getMany(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    // Starting a read takes LevelDB's mutex on this thread, and a compaction holds it while it deletes its input files.
    await this.#reclaimed
    return this.#requireDatabase().getMany(keys)
  }

  async *scan(prefix: Uint8Array): AsyncIterable<readonly [Uint8Array, Uint8Array][]> {
    const end = prefixEnd(prefix)
    while (this.#checkpoint !== undefined) await this.#checkpoint
    yield* pagesOf(this.#requireDatabase(), end === undefined ? { gte: prefix } : { gte: prefix, lt: end })
  }

  async write(changes: Iterable<StateChange>): Promise<void> {
    const batch = new SlicedBatch(this.#requireDatabase().batch())
    for (const change of changes) if (batch.add(change)) await this.pause()
    await batch.write()
  }

  /**
   * Writes the next records of a new state, in key order except that the meta record comes last. Nothing is durable until
   * the closed database is synced. Without a sync per batch, the write-ahead files are deleted before they reach the disk.
   */
  async fill(changes: readonly StateChange[]): Promise<void> {
    const settings = this.#options.summaries
    const summaries = settings && (this.#filled ??= new NewSummaries(settings))
    const batch = new SlicedBatch(this.#requireDatabase().batch())
    for (const change of changes) {
      if (change[0][0] === Prefix.Row) summaries?.add(keyNumber(change[0]), new RowReader(change[1]!))
      if (batch.add(change)) await this.pause()
    }
    await batch.write(false)
    if (summaries === undefined || summaries.bytes === 0) return
    const isLast = changes.at(-1)?.[0][0] === Prefix.Meta
    const isWanted = isLast && (this.hasSummaries || summaries.rowBytes > settings!.smallStoreBytes)
    if (!isWanted && summaries.bytes < OPTIONS.writeBufferSize) return
    // A table with both summaries and rows would overlap all the others.
    await this.#flushMemtable()
    await this.write(this.#summaries!.adopt(summaries))
    await this.#flushMemtable()
  }

  async writeCheckpoint(
    checkpoint: CheckpointChanges,
    batchBytes: number,
    advanced = (): void => {},
  ): Promise<void> {
    // After a failure, the rejected promise is kept so that nothing reads the partial checkpoint.
    this.#checkpoint = this.#writeBatches(checkpoint, batchBytes, advanced)
    await this.#checkpoint
    this.#checkpoint = undefined
  }

  async #writeBatches(
    { early, final }: CheckpointChanges,
    batchBytes: number,
    advanced: () => void,
  ): Promise<void> {
    let batch = new SlicedBatch(this.#requireDatabase().batch())
    let bytes = 0
    const settings = this.hasSummaries ? this.#options.summaries : undefined
    const summaries = settings && new NewSummaries(settings)
    let isWhole = false
    for (const change of early) {
      if (summaries !== undefined) {
        const number = keyNumber(change[0])
        // An earlier checkpoint wrote the beginning of the first bucket.
        isWhole ||= number % BUCKET_ROWS === 0
        if (isWhole) summaries.add(number, new RowReader(change[1]!))
      }
      if (batch.add(change)) await this.pause().then(advanced)
      if (batch.bytes < batchBytes) continue
      bytes += batch.bytes
      await batch.write().then(advanced)
      batch = new SlicedBatch(this.#requireDatabase().batch())
    }
    // A table that contains only new rows never has to be merged with others, which halves LevelDB's writes.
    const useSeparateTable = bytes >= OPTIONS.writeBufferSize
    if (useSeparateTable) {
      await batch.write().then(advanced)
      batch = new SlicedBatch(this.#requireDatabase().batch())
      await this.#flushMemtable().then(advanced)
    }
    if (this.#summariesWritten !== undefined) await this.#summariesWritten
    for (const change of this.#summaries!.track(final, summaries))
      if (batch.add(change)) await this.pause().then(advanced)
    await batch.write().then(advanced)
    if (useSeparateTable) await this.#flushMemtable()
  }

  /** Makes LevelDB flush its memtable to a table. */
  #flushMemtable(): Promise<void> {
    return this.#requireDatabase().compactRange(END_KEY, END_KEY)
  }

  async reclaim(rows: RowRanges, allowedBytes: number): Promise<boolean> {
    const snapshots = this.#snapshots
    const isOverLimit = (await deletedBytes(this.#requireDatabase(), rows)) > allowedBytes
    snapshots.blockReclaim = isOverLimit && snapshots.count > 0
    if (!isOverLimit || snapshots.count > 0) return false
    const step = reclaimRows(this.#requireDatabase(), rows)
    this.#reclaimed = step.catch(() => {})
    return step
  }

  async summarize(rows: RowRanges): Promise<boolean> {
    const [summaries, settings] = [this.#summaries!, this.#options.summaries]
    if (settings === undefined || rows.between(0, MAX_ROW_NUMBER) <= settings.smallStoreBytes) return false
    while (this.#checkpoint !== undefined) await this.#checkpoint
    const meta = this.get(META_KEY)
    if (!summaries.begin(rows, meta === undefined ? 0 : decodeMeta(meta).lastRow, settings)) return false
    await this.#writeSummaries(await summaries.build(settings))
    return true
  }

  async #writeSummaries(built: ReadonlyMap<number, NewSummary>): Promise<void> {
    while (this.#checkpoint !== undefined) await this.#checkpoint
    const changes = this.#summaries!.finish(built)
    if (changes.length === 0) return
    this.#summariesWritten = this.write(changes)
    await this.#summariesWritten
  }

  get hasSummaries(): boolean {
    return this.#summaries!.size > 0
  }

  summarizedRows(): StoredRows | undefined {
    return this.hasSummaries ? this.#summaries!.rows() : undefined
  }

  removeSummaries(): Promise<void> {
    return this.write(this.#summaries!.clear())
  }

  rowBytes(): Promise<number> {
    return bytesOfRows(this.#requireDatabase())
  }

  pause(): Promise<void> {
    return nextTurn(this.#options.clock)
  }

  async snapshot(liveRows: LiveRows): Promise<StateSnapshot | undefined> {
    assert(this.#checkpoint === undefined, 'a snapshot cannot be taken while a checkpoint is being written')
    const snapshot = await openSnapshot(this.#requireDatabase().snapshot(), liveRows, this.#snapshots)
    while (!liveRows.prepare()) await this.pause()
    return snapshot
  }

  async close(): Promise<void> {
    await this.#database?.close()
    this.#database = undefined
  }

  #requireDatabase(): Database {
    if (this.#database === undefined) throw new BrokenInvariantError('The state store is not open')
    return this.#database
  }
}

/** A batch that is built over several event loop turns if it is large. */
class SlicedBatch {
  readonly #batch: DatabaseBatch
  bytes = 0
  #sliceChanges = 0
  #sliceBytes = 0

  constructor(batch: DatabaseBatch) {
    this.#batch = batch
  }

  /** Returns true when the caller should yield to the event loop. */
  add([key, value]: StateChange): boolean {
    if (value === undefined) this.#batch.del(key)
    else this.#batch.put(key, value)
    const bytes = key.length + (value?.length ?? 0)
    this.bytes += bytes
    this.#sliceBytes += bytes
    if (++this.#sliceChanges < SLICE_CHANGES && this.#sliceBytes < SLICE_BYTES) return false
    this.#sliceChanges = this.#sliceBytes = 0
    return true
  }

  write(sync = true): Promise<void> {
    return this.#batch.write({ sync })
  }
}

/**
 * Each step compacts about this many bytes of tables. Meanwhile, LevelDB compacts nothing else, and even on a full
 * disk it needs space for the tables that it rewrites.
 */
const STEP_BYTES = 32 * MIB

/** A step that would free less than this is skipped. */
const MIN_RECLAIM_BYTES = 2 * MIB

/** This many deletion markers in a range make LevelDB merge its tables. */
const MARKERS = 32

/** Greater than every row number. Row numbers only increase. */
const MAX_ROW_NUMBER = Number.MAX_SAFE_INTEGER

/**
 * The rows from `from` up to but excluding `to`, with their size in the tables (`bytes`) and how much of that is
 * deleted (`dead`).
 */
interface Range {
  readonly from: number
  readonly to: number
  readonly bytes: number
  readonly dead: number
}

/** The size of all rows in the database's tables. Deleted rows count until LevelDB has dropped them. */
export function bytesOfRows(database: Database, from = 0, to = MAX_ROW_NUMBER): Promise<number> {
  return database.approximateSize(numberedKey(Prefix.Row, from), numberedKey(Prefix.Row, to))
}

/** The size of deleted rows in the database's tables. */
export async function deletedBytes(database: Database, rows: RowRanges): Promise<number> {
  return (await bytesOfRows(database)) - rows.between(0, MAX_ROW_NUMBER)
}

/**
 * Makes LevelDB drop deleted rows in the range where that frees the most space for the least rewriting. Returns
 * whether anything was freed. Do not call this while a snapshot is open, because LevelDB would keep everything
 * deleted since.
 *
 * By itself, LevelDB only drops a deleted row when it compacts the surrounding tables, which it does where keys are
 * written. But row numbers only increase, so those ranges are never written to again.
 */
export async function reclaimRows(database: Database, rows: RowRanges): Promise<boolean> {
  const bytes = await bytesOfRows(database)
  const all = { from: 0, to: rows.end, bytes, dead: bytes - rows.between(0, MAX_ROW_NUMBER) }
  const range = await bestRangeToCompact(database, rows, all)
  if (range.dead < MIN_RECLAIM_BYTES) return false
  const freed = async (): Promise<boolean> =>
    range.bytes - (await bytesOfRows(database, range.from, range.to)) >= range.dead / 2
  await compact(database, range)
  if (await freed()) return true
  // A snapshot was open when LevelDB merged the deletions with the rows. It only revisits them below newer entries.
  await writeMarkers(database, range)
  await compact(database, range)
  return freed()
}

/**
 * Bisects a range until a single step can compact it, each time picking the half with more to free and less to keep.
 */
async function bestRangeToCompact(database: Database, rows: RowRanges, range: Range): Promise<Range> {
  const { from, to } = range
  const middle = rows.middle(from, to)
  if (range.bytes <= STEP_BYTES || middle === undefined) return range
  const bytes = await bytesOfRows(database, from, middle)
  const dead = Math.max(0, bytes - rows.between(from, middle))
  const low = { from, to: middle, bytes, dead }
  const high = { from: middle, to, bytes: range.bytes - bytes, dead: Math.max(0, range.dead - dead) }
  return bestRangeToCompact(database, rows, reclaimScore(low) > reclaimScore(high) ? low : high)
}

function reclaimScore({ bytes, dead }: Range): number {
  return bytes <= 0 ? 0 : dead * (dead / bytes)
}

function compact(database: Database, { from, to }: Range): Promise<void> {
  return database.compactRange(numberedKey(Prefix.Row, from), numberedKey(Prefix.Row, to - 1))
}

/** Writes deletion markers for nonexistent keys, spread evenly across a range. */
async function writeMarkers(database: Database, { from, to }: Range): Promise<void> {
  const batch = database.batch()
  for (let i = 0; i <= MARKERS; i++) {
    const number = from + Math.floor(((to - 1 - from) * i) / MARKERS)
    batch.del(Buffer.concat([numberedKey(Prefix.Row, number), Buffer.of(0)]))
  }
  await batch.write({ sync: true })
}

/**
 * Rolls back a checkpoint that a crash interrupted, by removing the rows that are newer than the last completed
 * checkpoint. A checkpoint writes everything else in its final batch.
 *
 * Writes one synced batch; after another crash, the next start repeats it. Rejects with DamagedDataError if the
 * state's meta record is corrupt, with WrongDirectoryError if it has a different format version, and with any
 * database error.
 */
export async function rollBackUnfinished(database: Database): Promise<void> {
  const meta = database.getSync(META_KEY)
  const lastRow = meta === undefined ? 0 : decodeMeta(meta).lastRow
  const batch = database.batch()
  let found = false
  const range = { gt: numberedKey(Prefix.Row, lastRow), lte: numberedKey(Prefix.Row, MAX_ROW_NUMBER) }
  for await (const page of pagesOf(database, { ...range, keysOnly: true })) {
    found = true
    for (const [key] of page) batch.del(key)
  }
  if (found) await batch.write({ sync: true })
}
