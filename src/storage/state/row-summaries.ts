import { damaged, keyNumber, numberedKey, Prefix, readRecord, sealedRecord } from '../../kv/layout.ts'
import { RowReader } from '../../kv/rows/change.ts'
import { checkedRow, type StoredRow } from '../../kv/rows/loader.ts'
import { BUCKET_ROWS, countBits, type RowRanges } from '../../kv/rows/row-directory.ts'
import type { StateChange } from '../../kv/types.ts'
import { type Reader, Writer } from '../../wire/encoding/protobuf.ts'

export interface SummarySettings {
  /** A store of up to this many bytes has no summaries. */
  readonly smallStoreBytes: number
  /** In a larger one, this many of the newest bytes may lack them. */
  readonly recentBytes: number
  /** A summary is not stored if it is larger than this fraction of its rows, which are then quick to read anyway. */
  readonly maxFraction: number
}

export const SUMMARY_SETTINGS: SummarySettings = Object.freeze({
  smallStoreBytes: 256 * 2 ** 20,
  recentBytes: 16 * 2 ** 20,
  maxFraction: 0.3,
})

/** One step reads about this many bytes of rows. */
const STEP_BYTES = 16 * 2 ** 20

/** Reads the records whose keys are in [`from`, `to`), in pages. */
type Scan = (from: Uint8Array, to: Uint8Array) => AsyncIterable<readonly [Uint8Array, Uint8Array][]>

/** Which rows of a bucket are in its summary, and which of those have been deleted since. One bit per row. */
interface Masks {
  rows: number
  deleted: number
}

/**
 * Copies of the rows without their values, from which a large store builds its index at startup.
 *
 * Rows never change, so a summary stays true, except that rows get deleted. The checkpoint that deletes a row records
 * that in the same batch. Summaries are local to a node, and optional: rows without one are read directly.
 *
 * A checkpoint or snapshot summarizes the buckets that it writes whole, so that summaries keep up with any rate of
 * writes. The other buckets are read back in the background.
 *
 * A bucket of 32 consecutive row numbers has two records, or none:
 *
 *     message Summary { repeated bytes rows = 1; }  // see `RowReader.summarize`; one for each bit of `rows`
 *     message Masks { uint32 rows = 1; uint32 deleted = 2; }
 */
export class RowSummaries {
  readonly #scan: Scan
  readonly #stored = new Map<number, Masks>()
  /** The buckets whose rows are being read for a summary. */
  readonly #building = new Map<number, Masks>()
  /** The buckets before this one have been considered for a summary. */
  #next = 0
  /** Earlier buckets that have lost their summary. */
  readonly #dropped = new Set<number>()

  private constructor(scan: Scan) {
    this.#scan = scan
  }

  /** Throws DamagedDataError. */
  static async open(scan: Scan): Promise<RowSummaries> {
    const summaries = new RowSummaries(scan)
    for await (const page of scanPrefix(scan, Prefix.SummaryMasks))
      for (const [key, record] of page)
        summaries.#stored.set(keyNumber(key), readRecord(key, record, readMasks))
    return summaries
  }

  /** The number of buckets that have a summary. */
  get size(): number {
    return this.#stored.size
  }

  /** Reads all rows in order, without their values where possible. Throws DamagedDataError. */
  async *rows(): AsyncGenerator<readonly StoredRow[]> {
    let next = 0
    for await (const page of scanPrefix(this.#scan, Prefix.Summary)) {
      for (const [key, record] of page) {
        const bucket = keyNumber(key)
        if (next < bucket) yield* this.#wholeRows(next * BUCKET_ROWS, bucket * BUCKET_ROWS)
        yield this.#rowsIn(bucket, key, record)
        next = bucket + 1
      }
    }
    yield* this.#wholeRows(next * BUCKET_ROWS, Number.MAX_SAFE_INTEGER)
  }

  #rowsIn(bucket: number, key: Uint8Array, record: Uint8Array): StoredRow[] {
    const masks = this.#stored.get(bucket)
    if (masks === undefined) throw damaged(key, 'its list of rows is missing')
    return readRecord(key, record, (reader) => {
      const rows: StoredRow[] = []
      for (let i = 0; i < BUCKET_ROWS; i++) {
        if ((masks.rows & (1 << i)) === 0) continue
        reader.tag()
        const summary = reader.bytes()
        if ((masks.deleted & (1 << i)) === 0)
          rows.push([bucket * BUCKET_ROWS + i, new RowReader(summary, false)])
      }
      return rows
    })
  }

  async *#wholeRows(from: number, to: number): AsyncGenerator<readonly StoredRow[]> {
    for await (const page of this.#scan(numberedKey(Prefix.Row, from), numberedKey(Prefix.Row, to)))
      yield page.map(checkedRow)
  }

  /**
   * Passes on a checkpoint's final batch, and adds the summaries of its new rows and what its deletions change in the
   * others.
   */
  *track(changes: Iterable<StateChange>, added: NewSummaries | undefined): Generator<StateChange> {
    const changed = new Set<number>()
    for (const change of changes) {
      yield change
      // Without this record, the checkpoint is only a part of the next one, and a crash would remove its rows.
      if (change[0][0] === Prefix.Meta && added !== undefined) yield* this.adopt(added)
      if (change[0][0] !== Prefix.Row || change[1] !== undefined) continue
      const number = keyNumber(change[0])
      const bucket = Math.floor(number / BUCKET_ROWS)
      const masks = this.#stored.get(bucket) ?? this.#building.get(bucket)
      if (masks === undefined) continue
      masks.deleted |= 1 << (number % BUCKET_ROWS)
      if (this.#stored.has(bucket)) changed.add(bucket)
    }
    for (const bucket of changed) {
      const masks = this.#stored.get(bucket)!
      if (!isMostlyDeleted(masks)) yield masksRecord(bucket, masks)
      else {
        yield* removalOf(bucket)
        this.#stored.delete(bucket)
        if (masks.deleted !== masks.rows) this.#dropped.add(bucket)
      }
    }
  }

  /** Returns the changes that store the finished summaries of rows that are being written. */
  *adopt(added: NewSummaries): Generator<StateChange> {
    for (const [bucket, { record, rows }] of added.take())
      yield* this.#add(bucket, record, { rows, deleted: 0 })
  }

  /**
   * Chooses the buckets for the next step, and tracks their deletions from now on. Call it between checkpoints.
   *
   * @param lastRow the last row of the last checkpoint. A crash would remove later rows, and reuse their numbers
   * @returns whether there are any
   */
  begin(ranges: RowRanges, lastRow: number, { recentBytes }: SummarySettings): boolean {
    // A step that failed has left its buckets behind.
    this.#building.clear()
    let bytes = 0
    const choose = (bucket: number): void => {
      if (this.#stored.has(bucket) || this.#building.has(bucket)) return
      this.#building.set(bucket, { rows: 0, deleted: 0 })
      bytes += ranges.between(bucket * BUCKET_ROWS, (bucket + 1) * BUCKET_ROWS)
    }
    for (const bucket of this.#dropped) {
      if (bytes >= STEP_BYTES) break
      this.#dropped.delete(bucket)
      choose(bucket)
    }
    while (bytes < STEP_BYTES) {
      const bucket = ranges.bucketFrom(this.#next)
      if (bucket === undefined) break
      const end = (bucket + 1) * BUCKET_ROWS
      if (end > lastRow + 1 || ranges.between(end, Infinity) < recentBytes) break
      this.#next = bucket + 1
      choose(bucket)
    }
    return this.#building.size > 0
  }

  /** Reads the rows of the chosen buckets, and returns the summaries that are worthwhile. Throws DamagedDataError. */
  async build(settings: SummarySettings): Promise<ReadonlyMap<number, NewSummary>> {
    const built = new NewSummaries(settings, false)
    for await (const page of this.#chosenRows()) for (const [number, row] of page) built.add(number, row)
    built.endBucket()
    return built.take()
  }

  /**
   * Consecutive buckets share a scan. A closed LevelDB iterator keeps its last page until a full garbage collection,
   * and V8 does not know of that memory.
   */
  async *#chosenRows(): AsyncGenerator<readonly StoredRow[]> {
    for (const first of this.#building.keys()) {
      if (this.#building.has(first - 1)) continue
      let end = first + 1
      while (this.#building.has(end)) end++
      yield* this.#wholeRows(first * BUCKET_ROWS, end * BUCKET_ROWS)
    }
  }

  /** Ends a step. Call it between checkpoints, and write the result atomically before the next one. */
  finish(built: ReadonlyMap<number, NewSummary>): StateChange[] {
    const changes: StateChange[] = []
    for (const [bucket, masks] of this.#building) {
      const summary = built.get(bucket)
      if (summary === undefined) continue
      masks.rows = summary.rows
      masks.deleted &= masks.rows
      if (masks.deleted !== masks.rows) changes.push(...this.#add(bucket, summary.record, masks))
    }
    this.#building.clear()
    return changes
  }

  #add(bucket: number, summary: Buffer, masks: Masks): StateChange[] {
    this.#stored.set(bucket, masks)
    return [[numberedKey(Prefix.Summary, bucket), summary], masksRecord(bucket, masks)]
  }

  /** Forgets all summaries, and returns the changes that remove them. */
  clear(): StateChange[] {
    const changes = [...this.#stored.keys()].flatMap(removalOf)
    this.#stored.clear()
    return changes
  }
}

/** A summary that is not stored yet. */
export interface NewSummary {
  readonly record: Buffer
  /** See `Masks`. */
  readonly rows: number
}

/** Summarizes rows as they pass by in order. The first row must be the first one that its bucket has. */
export class NewSummaries {
  /** The size of the rows so far, and of the summaries that have not been taken. */
  rowBytes = 0
  bytes = 0
  readonly #maxFraction: number
  readonly #isQuick: boolean
  #finished = new Map<number, NewSummary>()
  #draft: { readonly bucket: number; readonly writer: Writer; rows: number; rowBytes: number } | undefined

  /** @param isQuick gives up on a bucket that begins with small values, and leaves it to the background */
  constructor({ maxFraction }: SummarySettings, isQuick = true) {
    this.#isQuick = isQuick
    this.#maxFraction = maxFraction
  }

  add(number: number, row: RowReader): void {
    const bucket = Math.floor(number / BUCKET_ROWS)
    if (this.#draft?.bucket !== bucket) this.endBucket()
    const draft = (this.#draft ??= { bucket, writer: new Writer(), rows: 0, rowBytes: 0 })
    if (this.#isQuick && draft.writer.length > this.#maxFraction * draft.rowBytes) return
    const bytes = summarizeRow(row, draft.writer)
    draft.rowBytes += bytes
    this.rowBytes += bytes
    draft.rows |= 1 << (number % BUCKET_ROWS)
    if ((number + 1) % BUCKET_ROWS === 0) this.endBucket()
  }

  /** Declares that the current bucket has no further rows, and never will. */
  endBucket(): void {
    const draft = this.#draft
    this.#draft = undefined
    if (draft === undefined || draft.writer.length > this.#maxFraction * draft.rowBytes) return
    const key = numberedKey(Prefix.Summary, draft.bucket)
    this.#finished.set(draft.bucket, { record: sealedRecord(key, draft.writer.finish()), rows: draft.rows })
    this.bytes += draft.writer.length
  }

  /** Returns the summaries of the finished buckets, and forgets them. */
  take(): ReadonlyMap<number, NewSummary> {
    const finished = this.#finished
    this.#finished = new Map()
    this.bytes = 0
    return finished
  }
}

/** Appends a row to a summary. Returns the size of its changes with their values. */
function summarizeRow(row: RowReader, writer: Writer): number {
  const start = writer.begin(1)
  let bytes = 0
  while (row.next()) {
    row.summarize(writer)
    bytes += row.size
  }
  writer.end(start)
  return bytes
}

function scanPrefix(scan: Scan, prefix: number): ReturnType<Scan> {
  return scan(Buffer.of(prefix), Buffer.of(prefix + 1))
}

/** Startup would mostly skip such a summary, so it is replaced. */
function isMostlyDeleted({ rows, deleted }: Masks): boolean {
  const count = (mask: number): number => countBits(mask & 0xffff) + countBits(mask >>> 16)
  return 2 * count(deleted) > count(rows)
}

function readMasks(reader: Reader): Masks {
  const read = (): number => (reader.tag(), reader.uint() | 0)
  return { rows: read(), deleted: read() }
}

function masksRecord(bucket: number, { rows, deleted }: Masks): StateChange {
  const key = numberedKey(Prefix.SummaryMasks, bucket)
  const writer = new Writer(16)
  writer.uint(1, rows >>> 0)
  writer.uint(2, deleted >>> 0)
  return [key, sealedRecord(key, writer.finish())]
}

function removalOf(bucket: number): StateChange[] {
  return [Prefix.Summary, Prefix.SummaryMasks].map((prefix) => [numberedKey(prefix, bucket), undefined])
}
