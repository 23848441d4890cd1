// Frees the space of a log that has no segments yet, record by record. Only directories of format 3 need this.
import type { LogIndex, LogPosition } from '../../raft/types.ts'
import { pagesOf } from '../database-pages.ts'
import type { Database } from '../disk.ts'
import { keysBetween } from './log-reader.ts'
import { ENTRY_KEYS, HELD_KEYS, indexKey, indexOfKey, STATE_KEY } from './log-records.ts'

/** The maximum number of records in a batch that spans more than one trim point. */
const MAX_BATCH_RECORDS = 1000

/**
 * After this many bytes have been trimmed, LevelDB is told to reclaim their space. Left to itself, it may keep
 * gigabytes: it only compacts key ranges that are written to, and trimmed entries sit in tables at the low end of the
 * key space.
 */
const RECLAIM_BYTES = 128 * 1024 * 1024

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

export class Reclaimer {
  readonly #database: Database
  /** Bytes trimmed since LevelDB was last told to reclaim space. */
  #trimmedBytes = 0
  #isReclaiming = false

  constructor(database: Database) {
    this.#database = database
  }

  /** Call when the entries up to `upTo` have been deleted. */
  trimmed(upTo: LogIndex, bytes: number): void {
    this.#trimmedBytes += bytes
    if (this.#trimmedBytes < RECLAIM_BYTES || this.#isReclaiming) return
    this.#trimmedBytes = 0
    this.#isReclaiming = true
    const done = (): void => {
      this.#isReclaiming = false
    }
    // A failure here only wastes space. If the disk is failing, so will the next append.
    this.#database.compactRange(ENTRY_KEYS.gte, indexKey(upTo)).then(done, done)
  }
}

/**
 * Empties the database once segments hold the whole log, and its files too. The next start continues after an
 * interruption. Each batch is synced, because a gap in the write-ahead file would look like damage.
 */
export async function emptyDatabase(database: Database, isCanceled: () => boolean): Promise<void> {
  const hasTables = (await database.approximateSize(STATE_KEY, ENTRY_KEYS.lt)) > 0
  if (database.getSync(STATE_KEY) === undefined && !hasTables) return
  for await (const page of pagesOf(database, { gte: HELD_KEYS.gte, keysOnly: true })) {
    if (isCanceled()) return
    const batch = database.batch()
    for (const [key] of page) batch.del(key)
    await batch.write({ sync: true })
  }
  await database.compactRange(STATE_KEY, ENTRY_KEYS.lt)
  // That may only have flushed the values to a table, beside their deletions. LevelDB rewrites its lowest tables
  // only when newer keys overlap them.
  await database.batch().del(STATE_KEY).del(ENTRY_KEYS.lt).write({ sync: true })
  await database.compactRange(STATE_KEY, ENTRY_KEYS.lt)
}
