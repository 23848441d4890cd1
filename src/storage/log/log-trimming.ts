import type { LogIndex, LogPosition } from '../../raft/types.ts'
import type { Database } from '../disk.ts'
import { indexKey, indexOfKey } from './log-records.ts'

/**
 * The approximate distance between trim points, in bytes of entries. It is also the smallest amount that is trimmed.
 */
export const TRIM_STEP_BYTES = 256 * 1024

/**
 * The maximum number of trim points that one batch spans, and the maximum number of records in a batch that spans
 * more than one. Only every other append deletes a batch, and a single append may add several trim points.
 */
const MAX_BATCH_POINTS = 64
const MAX_BATCH_RECORDS = 1000

interface TrimPoint {
  readonly position: LogPosition
  /** The cumulative size of the entries up to this position, in bytes. */
  readonly bytes: number
}

/**
 * The positions at which a log can be trimmed. Each is the end of a record, because trimming never splits records.
 * Only about one per `stepBytes` is kept, so a long log needs little memory.
 */
export class TrimPoints {
  readonly #stepBytes: number
  #points: TrimPoint[] = []
  #startBytes = 0
  #endBytes = 0

  constructor(stepBytes = TRIM_STEP_BYTES) {
    this.#stepBytes = stepBytes
  }

  /** The approximate size of the log's entries, in bytes. */
  get bytes(): number {
    return this.#endBytes - this.#startBytes
  }

  /** Registers a new record of size `bytes` whose last entry is `last`. */
  added(last: LogPosition, bytes: number): void {
    this.#endBytes += bytes
    if (this.#endBytes - (this.#points.at(-1)?.bytes ?? this.#startBytes) < this.#stepBytes) return
    const { index, term, checksum } = last
    this.#points.push({ position: { index, term, checksum }, bytes: this.#endBytes })
  }

  /** Registers that the entries starting at `from` were truncated. */
  truncated(from: LogIndex): void {
    const kept = this.#points.findLastIndex(({ position }) => position.index < from) + 1
    if (kept === this.#points.length) return
    this.#points.length = kept
    this.#endBytes = this.#points.at(-1)?.bytes ?? this.#startBytes
  }

  /** Registers that the entries up to `upTo` were trimmed. */
  trimmed(upTo: LogIndex): void {
    const removed = this.#points.findLastIndex(({ position }) => position.index <= upTo) + 1
    this.#startBytes = this.#points[removed - 1]?.bytes ?? this.#startBytes
    this.#points = this.#points.slice(removed)
  }

  /** Returns the last trim point at or before `upTo` that has at least `keepBytes` of entries after it. */
  find(upTo: LogIndex, keepBytes: number): LogPosition | undefined {
    return this.#points.findLast(
      ({ position, bytes }) => position.index <= upTo && this.#endBytes - bytes >= keepBytes,
    )?.position
  }

  /** Returns the first trim points up to `upTo`, which are the candidate ends of the next batch. */
  next(upTo: LogIndex): readonly LogPosition[] {
    const candidates = this.#points.slice(0, MAX_BATCH_POINTS).map(({ position }) => position)
    return candidates.filter(({ index }) => index <= upTo)
  }
}

/** Complete records at the start of the log that are deleted together. */
export interface TrimBatch {
  readonly keys: readonly Uint8Array[]
  /** The last entry in these records. */
  readonly boundary: LogPosition
}

/**
 * Finds the next batch to trim, which starts at entry `from`.
 *
 * @param candidates the trim points at which it may end, in order; at least one
 */
export async function nextTrimBatch(
  database: Database,
  from: LogIndex,
  candidates: readonly LogPosition[],
): Promise<TrimBatch> {
  const last = candidates.at(-1)!
  const keys = await keysBetween(database, from, last.index, MAX_BATCH_RECORDS)
  if (keys.length < MAX_BATCH_RECORDS) return { keys, boundary: last }
  const lastRecordIndex = indexOfKey(keys.at(-1)!)
  const boundary = candidates.findLast(({ index }) => index < lastRecordIndex)
  if (boundary !== undefined)
    return { keys: keys.filter((key) => indexOfKey(key) <= boundary.index), boundary }
  const first = candidates[0]!
  return { keys: await keysBetween(database, from, first.index), boundary: first }
}

/**
 * Finds the keys of up to `limit` records whose first index is between `from` and `upTo`. Does not read the entries.
 */
export async function keysBetween(
  database: Database,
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
