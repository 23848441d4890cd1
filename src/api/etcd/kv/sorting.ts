import { Reader } from '../../../wire/encoding/protobuf.ts'
import { keyAfter, WHOLE_RANGE } from '../../../wire/keys/range.ts'
import type { Part, ReadJob } from '../read-job.ts'
import { type Cursor, cursorAt, DECODED_PAGE_BYTES, readPages } from './pages.ts'
import { isCounted, type RangeParts, type RangePlan } from './ranges.ts'
import { transcodeRange } from './transcoding.ts'
import type { RangeRequest } from '../messages.ts'

/** Protobuf tags of a KeyValue's key and value, and of the sortable fields, indexed by `SortTarget`. */
const KEY_TAG = 0x0a
const VALUE_TAG = 0x2a
const TARGET_TAGS: readonly number[] = [KEY_TAG, 0x20, 0x10, 0x18, VALUE_TAG]

/** Up to this limit, fetching the values of the top entries individually is cheaper than reading all values. */
const MAX_LOOKUPS = 1000

/** Memory overhead per row: as a view into its page, and with its own buffer. */
const VIEW_BYTES = 112
const COPY_BYTES = 384

/** A merge checks whether its turn is over after this many rows. */
const MERGE_ROWS = 4096

/** Sorted rows are packed into buffers of about this size. */
const PACK_BYTES = 64 * 1024

/** An entry, encoded as a RangeResponse field. `valueAt` is relative to `start`. */
interface Row {
  buffer: Buffer
  start: number
  readonly length: number
  readonly rank: number
  readonly valueAt: number
  readonly valueLength: number
}

type Compare = (a: Row, b: Row) => number

/**
 * Reads a range in an order other than key order. This is a stable merge sort over the pages that yields between
 * steps and discards rows beyond the limit.
 */
export async function sortedRange(
  job: ReadJob,
  request: RangeRequest,
  plan: RangePlan,
  start: Cursor,
): Promise<RangeParts> {
  const tag = TARGET_TAGS[request.sort_target]!
  const limit = plan.limit || Infinity
  const ascending: Compare = tag === VALUE_TAG ? byValue : (a, b) => a.rank - b.rank
  const compare: Compare = plan.isDescending ? (a, b) => ascending(b, a) : ascending
  const defersValues = !start.query.keysOnly && tag !== VALUE_TAG && limit <= MAX_LOOKUPS
  const cursor = defersValues ? { ...start, query: { ...start.query, keysOnly: true } } : start
  /** Sorted runs of adjacent pages. Each is less than half as long as the one before it. */
  const runs: { rows: Row[]; bytes: number }[] = []
  const overhead = limit === Infinity ? VIEW_BYTES : COPY_BYTES
  const push = (rows: Row[]): void =>
    void runs.push({ rows, bytes: rows.reduce((sum, { length }) => sum + length + overhead, 0) })
  let first: { revision: number; count: number } | undefined
  let matches = 0
  let kept = 0
  for await (const page of readPages(job, cursor, transcodeRange, DECODED_PAGE_BYTES)) {
    first ??= { revision: page.revision, count: page.count }
    matches += page.length
    const worst = runs[0]?.rows[limit - 1]
    let rows = rowsOf(page.entries, tag)
    if (worst !== undefined) rows = rows.filter((row) => compare(row, worst) < 0)
    rows.sort(compare)
    if (rows.length > limit) rows.length = limit
    if (limit !== Infinity && !page.isLast) rows.forEach(detach)
    push(rows)
    const needed = runs.reduce((sum, { bytes }) => sum + bytes, 0)
    await job.reserveForSort(needed - kept)
    kept = Math.max(kept, needed)
    while (runs.length > 1 && (page.isLast || runs.at(-2)!.rows.length <= 2 * runs.at(-1)!.rows.length)) {
      const [earlier, later] = runs.splice(-2)
      const all = await mergeRuns(job, earlier!.rows, later!.rows, compare, limit)
      if (all.length === limit) push(all)
      else runs.push({ rows: all, bytes: earlier!.bytes + later!.bytes })
    }
  }
  const { revision, count } = first!
  const { rows } = runs[0]!
  const parts = defersValues
    ? await withValues(job, rows, revision)
    : await packRows(job, rows, plan.keysOnly && tag === VALUE_TAG)
  return { revision, parts, more: matches > limit, count: isCounted(plan) ? count : matches }
}

function rowsOf(chunks: readonly Uint8Array[], rankTag: number): Row[] {
  const rows: Row[] = []
  for (const chunk of chunks) {
    const reader = new Reader(chunk)
    const { buffer } = reader
    while (reader.position < chunk.length) {
      const start = reader.position++
      const end = reader.uint() + reader.position
      let [rank, valueAt, valueLength] = [0, 0, 0]
      while (reader.position < end) {
        const tag = reader.tag()
        if (tag === VALUE_TAG) {
          valueLength = reader.uint()
          valueAt = reader.position - start
          reader.position += valueLength
        } else if (tag === rankTag) rank = reader.uint()
        else reader.skip(tag)
      }
      rows.push({ buffer, start, length: end - start, rank, valueAt, valueLength })
    }
  }
  return rows
}

function byValue(a: Row, b: Row): number {
  const [from, otherFrom] = [a.start + a.valueAt, b.start + b.valueAt]
  return a.buffer.compare(b.buffer, otherFrom, otherFrom + b.valueLength, from, from + a.valueLength)
}

/** Copies a row into its own buffer, so that it does not keep its page in memory. */
function detach(row: Row): void {
  const copy = Buffer.allocUnsafeSlow(row.length)
  row.buffer.copy(copy, 0, row.start, row.start + row.length)
  row.buffer = copy
  row.start = 0
}

async function mergeRuns(job: ReadJob, a: Row[], b: Row[], compare: Compare, limit: number): Promise<Row[]> {
  if (b.length === 0) return a
  const rows = new Array<Row>(Math.min(limit, a.length + b.length))
  for (let at = 0, i = 0, j = 0; at < rows.length; at++) {
    rows[at] = j === b.length || (i < a.length && compare(a[i]!, b[j]!) <= 0) ? a[i++]! : b[j++]!
    if (at % MERGE_ROWS === MERGE_ROWS - 1) await job.pause()
  }
  return rows
}

/** Returns a reader positioned at the key, the first field of a row's KeyValue. */
function fieldsOf({ buffer, start, length }: Row): Reader {
  const reader = new Reader(buffer, start + 1, start + length)
  reader.uint()
  return reader
}

async function withValues(job: ReadJob, rows: readonly Row[], revision: number): Promise<Part[]> {
  const parts: Part[] = []
  for (const row of rows) {
    const reader = fieldsOf(row)
    reader.tag()
    const from = reader.bytes()
    const cursor = cursorAt(job, { ...WHOLE_RANGE, from, to: keyAfter(from) }, revision)
    for await (const { entries } of readPages(job, cursor, transcodeRange)) {
      const entry = Buffer.concat(entries)
      await job.reserveForSort(entry.length)
      parts.push(entry)
    }
  }
  return parts
}

/** Groups the rows into parts, which are concatenated only when they are sent. */
async function packRows(job: ReadJob, rows: readonly Row[], dropsValues: boolean): Promise<Part[]> {
  const parts: Part[] = []
  for (let at = 0; at < rows.length;) {
    const group: Row[] = []
    let length = 0
    while (at < rows.length && length < PACK_BYTES) {
      const row = dropsValues ? withoutValue(rows[at++]!) : rows[at++]!
      length += row.length
      group.push(row)
    }
    parts.push({ length, produce: () => [concatRows(group, length)] })
    await job.pause()
  }
  return parts
}

function concatRows(rows: readonly Row[], bytes: number): Buffer {
  const all = Buffer.allocUnsafe(bytes)
  let at = 0
  for (const { buffer, start, length } of rows) at += buffer.copy(all, at, start, start + length)
  return all
}

/** Removes the value from a row, in place. The value follows the key, and the length prefix can only shrink. */
function withoutValue(row: Row): Row {
  if (row.valueLength === 0) return row
  const { buffer, start } = row
  const reader = fieldsOf(row)
  const keyAt = reader.position
  reader.skip(reader.tag())
  const [keyEnd, restAt, end] = [reader.position, start + row.valueAt + row.valueLength, start + row.length]
  let at = start + 1
  let size = keyEnd - keyAt + end - restAt
  for (; size >= 0x80; size >>>= 7) buffer[at++] = (size & 0x7f) | 0x80
  buffer[at++] = size
  at += buffer.copy(buffer, at, keyAt, keyEnd)
  at += buffer.copy(buffer, at, restAt, end)
  return { ...row, length: at - start, valueAt: 0, valueLength: 0 }
}
