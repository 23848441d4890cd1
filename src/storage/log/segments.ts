import { StopError } from '../../common/errors.ts'
import { damaged } from '../disk-failure.ts'
import type { Database, DatabaseBatch, Disk, Row } from '../disk.ts'
import { type Extent, extentsAfter, type Placement } from './extents.ts'
import type { EntryRecords } from './log-reader.ts'
import { EXTENTS_KEY, STATE_KEY } from './log-records.ts'
import {
  CATALOG_FILE,
  decodeExtents,
  encodeExtents,
  LOG,
  LOG_OPTIONS,
  readCatalog,
  segmentName,
  segmentsIn,
  writeCatalog,
} from './segment-files.ts'
import { SegmentReader, type SegmentSource } from './segment-reader.ts'
import { emptyDatabase } from './single-database.ts'

/** The share of the write buffer at which a segment is full. LevelDB would flush it to a table at the end. */
export const SEGMENT_SHARE = 7 / 8

/** About what a batch takes in a write buffer besides its entries: the state record, the keys and their index. */
const BATCH_OVERHEAD_BYTES = 192

/**
 * Appends do not wait for the next segment, which takes several syncs to create, until the active one has this many
 * times its size. The limit bounds the memory for reading it.
 */
const MAX_OVERFLOW = 4

interface OpenSegment {
  readonly number: number
  readonly database: Database
}

/** The segment after the active one. It is `ready` once it is durable, and the catalog names it. */
type Spare =
  | { readonly state: 'missing' }
  | { readonly state: 'preparing'; readonly done: Promise<void> }
  | { readonly state: 'ready' | 'inUse'; readonly segment: OpenSegment }
  | { readonly state: 'failed'; readonly error: unknown }

/**
 * The databases of the log. Batches go to the active one, and the first batch in the next one makes that active. The
 * README has the invariants. Until `startRotating`, the log stays in the database that it is in.
 */
export class Segments implements SegmentSource {
  extents: readonly Extent[] = [{ segment: 0, firstIndex: 1 }]
  readonly #disk: Disk
  readonly #first: Database
  readonly #reader = new SegmentReader(this)
  /** The sizes of closed segments, in bytes. */
  readonly #sizes = new Map<number, number>()
  #active: OpenSegment
  #spare: Spare = { state: 'missing' }
  #logId = 0
  #activeBytes = 0
  #segmentBytes = Infinity
  /** These two queues run in the background. Neither rejects. */
  #closing = Promise.resolve()
  #removing = Promise.resolve()
  #isClosed = false

  private constructor(disk: Disk, first: Database) {
    this.#disk = disk
    this.#first = first
    this.#active = { number: 0, database: first }
  }

  /** Locks the directory, and opens the active segment. Throws like `Disk.openDatabase`. */
  static async open(disk: Disk, { createIfMissing } = { createIfMissing: false }): Promise<Segments> {
    const segments = new Segments(disk, await disk.openDatabase(LOG, { ...LOG_OPTIONS, createIfMissing }))
    try {
      await segments.#findActive()
    } catch (error) {
      await segments.close()
      throw error
    }
    return segments
  }

  /** The database with the log's state and the held writes. */
  get active(): Database {
    return this.#active.database
  }

  /** True until the first rotation. Trimmed records must then be deleted one by one. */
  get isSingle(): boolean {
    return this.#active.number === 0
  }

  get entries(): EntryRecords {
    return this.isSingle ? this.#first : this.#reader
  }

  /**
   * Call only once older releases refuse the directory.
   *
   * @param logId used if the log has none yet
   */
  async startRotating(segmentBytes: number, logId: number): Promise<void> {
    this.#logId ||= logId
    this.#activeBytes = await this.#disk.databaseBytes(segmentName(this.#active.number))
    this.#segmentBytes = segmentBytes
  }

  // ---- writing ----

  /** Returns a batch of the active segment, or undefined if it must come from `rotate`. Prepares for that in good time. */
  batch(): DatabaseBatch | undefined {
    const fill = this.#activeBytes / this.#segmentBytes
    if (fill >= 0.5) {
      if (this.#spare.state === 'missing') this.#spare = { state: 'preparing', done: this.#prepare() }
      if (this.#spare.state === 'failed') throw this.#spare.error
      if (this.#spare.state === 'ready' ? fill >= 1 : fill >= MAX_OVERFLOW && !this.isSingle) return undefined
    }
    return this.#active.database.batch()
  }

  /** Returns the first batch of the next segment. The caller must add the state record and all held writes. */
  async rotate(): Promise<DatabaseBatch> {
    if (this.#spare.state === 'preparing') await this.#spare.done
    const spare = this.#spare
    if (spare.state !== 'ready') throw (spare as Extract<Spare, { state: 'failed' }>).error
    this.#spare = { state: 'inUse', segment: spare.segment }
    return spare.segment.database.batch()
  }

  /** Adds the extents to a batch if it changes them, and returns them for `written`. */
  place(batch: DatabaseBatch, placement: Placement): readonly Extent[] {
    const { number } = this.#spare.state === 'inUse' ? this.#spare.segment : this.#active
    const extents = extentsAfter(this.extents, number, placement)
    if (extents !== this.extents && number > 0) batch.put(EXTENTS_KEY, encodeExtents(this.#logId, extents))
    return extents
  }

  /** Call once the batch is durable. */
  written(extents: readonly Extent[], bytes: number): void {
    const before = this.extents
    if (this.#spare.state === 'inUse') this.#activate(this.#spare.segment)
    this.#activeBytes += bytes + BATCH_OVERHEAD_BYTES
    if (extents === before) return
    this.extents = extents
    this.#removeUnused(numbersOf(before))
  }

  /** Removes what a crash has left behind. Call it only after the whole log has been verified. */
  async verified(): Promise<void> {
    this.#reader.forget()
    const newest = ('segment' in this.#spare ? this.#spare.segment : this.#active).number
    const found = segmentsIn(await this.#disk.list())
    this.#removeUnused(found.filter((number) => number < newest))
    // The name of an unfinished spare is about to be used again.
    if (found.includes(newest + 1)) await this.#disk.removeDatabase(segmentName(newest + 1))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    if (this.#spare.state === 'preparing') await this.#spare.done
    await this.#closing
    await this.#removing
    if ('segment' in this.#spare) await this.#spare.segment.database.close()
    if (!this.isSingle) await this.active.close()
    await this.#first.close()
  }

  // ---- reading ----

  databaseOf(segment: number): Database | undefined {
    return segment === 0 ? this.#first : segment === this.#active.number ? this.active : undefined
  }

  async load(segment: number): Promise<Row[]> {
    await this.#closing
    const rows = await this.#disk.readDatabase(segmentName(segment))
    this.#decodeExtents(segment, rows.find(([key]) => Buffer.compare(key, EXTENTS_KEY) === 0)?.[1])
    return rows
  }

  /** Verifies the files of each segment. Rejects with DamagedDataError or DiskError. */
  async verifyFiles(pace: (bytes: number) => Promise<void>): Promise<void> {
    for (const segment of new Set([0, ...numbersOf(this.extents)])) {
      await this.#disk.verifyDatabase?.(segmentName(segment), { pace }).catch((error: unknown) => {
        const wasTrimmed = segment > 0 && !numbersOf(this.extents).includes(segment)
        if (!wasTrimmed || !(error instanceof StopError)) throw error
      })
    }
  }

  /** The size of the files, in bytes. */
  async diskBytes(): Promise<number> {
    let total = 0
    for (const segment of new Set([0, ...numbersOf(this.extents)])) {
      const isClosed = this.databaseOf(segment) === undefined
      const bytes = this.#sizes.get(segment) ?? (await this.#disk.databaseBytes(segmentName(segment)))
      if (isClosed && numbersOf(this.extents).includes(segment)) this.#sizes.set(segment, bytes)
      total += bytes
    }
    return total
  }

  // ---- the life of a segment ----

  /** The newest segment is the active one, or else an empty spare. */
  async #findActive(): Promise<void> {
    const disk = this.#disk
    const { logId = 0, newest = 0 } = (await readCatalog(disk)) ?? {}
    this.#logId = logId
    const unknown = segmentsIn(await disk.list()).find((number) => number > newest + 1)
    if (unknown !== undefined)
      throw damaged(`${disk.path}/${CATALOG_FILE} is missing, or older than ${segmentName(unknown)}`)
    if (newest === 0) return
    const segment = await this.#open(newest, false)
    this.#spare = { state: 'ready', segment }
    if (segment.database.getSync(STATE_KEY) !== undefined) this.#activate(segment)
    else if (newest > 1) this.#active = await this.#open(newest - 1, false)
    if (this.isSingle) return
    this.extents = this.#decodeExtents(this.#active.number, this.active.getSync(EXTENTS_KEY))
  }

  async #prepare(): Promise<void> {
    const number = this.#active.number + 1
    let segment: OpenSegment | undefined
    try {
      segment = await this.#open(number, true)
      await this.#disk.syncNames(segmentName(number))
      await writeCatalog(this.#disk, { logId: this.#logId, newest: number })
      this.#spare = { state: 'ready', segment }
    } catch (error) {
      await segment?.database.close().catch(() => {})
      this.#spare = { state: 'failed', error }
    }
  }

  async #open(number: number, createIfMissing: boolean): Promise<OpenSegment> {
    const database = await this.#disk.openDatabase(segmentName(number), { ...LOG_OPTIONS, createIfMissing })
    return { number, database }
  }

  #activate(segment: OpenSegment): void {
    const { database, number } = this.#active
    this.#active = segment
    this.#activeBytes = 0
    this.#spare = { state: 'missing' }
    // Everything in it is durable already.
    if (number > 0) this.#closing = this.#closing.then(() => database.close()).catch(() => {})
  }

  /** A failure only wastes space until the next start. If the disk is failing, so will the next append. */
  #removeUnused(candidates: readonly number[]): void {
    const used = new Set(numbersOf(this.extents))
    for (const segment of new Set(candidates)) {
      if (used.has(segment)) continue
      this.#reader.forget(segment)
      this.#sizes.delete(segment)
      const remove = (): Promise<void> =>
        segment === 0
          ? emptyDatabase(this.#first, () => this.#isClosed)
          : this.#disk.removeDatabase(segmentName(segment))
      this.#removing = Promise.all([this.#removing, this.#closing])
        .then(remove)
        .catch(() => {})
    }
  }

  #decodeExtents(segment: number, record: Uint8Array | undefined): Extent[] {
    return decodeExtents(record, { logId: this.#logId, path: this.#disk.path, segment })
  }
}

function numbersOf(extents: readonly Extent[]): number[] {
  return extents.map(({ segment }) => segment)
}
