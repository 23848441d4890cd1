import { checkSeal, decodeMeta, keyNumber, META_KEY, Prefix, prefixBytes } from '../../kv/layout.ts'
import type { LiveRows } from '../../kv/rows/row-directory.ts'
import type { DatabaseRange, DatabaseSnapshot } from '../disk.ts'
import { ChunkWriter, initialCursor, decodeSnapshotMeta } from './chunk.ts'
import type { SnapshotChunk, SnapshotCursor, SnapshotMeta, StateSnapshot } from './snapshot.ts'
import { pagesOf } from '../database-pages.ts'

/** Tracks a store's open snapshots. LevelDB cannot drop anything that was deleted after the oldest one was taken. */
export class OpenSnapshots {
  count = 0
  /** True if they are preventing a lot of space from being reclaimed. */
  blockReclaim = false
}

/**
 * Wraps a database snapshot as a state snapshot, which takes over closing it. Returns undefined if no checkpoint has
 * been written yet. Throws DamagedDataError if the store's meta record is corrupt.
 *
 * @param liveRows which changes in the snapshot are the current values of their keys
 * @param open the store's open snapshots
 */
export async function openSnapshot(
  rows: DatabaseSnapshot,
  liveRows: LiveRows,
  open = new OpenSnapshots(),
): Promise<StateSnapshot | undefined> {
  try {
    const encoded = await rows.get(META_KEY)
    if (encoded !== undefined) return new StoreSnapshot(rows, liveRows, encoded, open)
  } catch (error) {
    await rows.close()
    throw error
  }
  await rows.close()
  return undefined
}

class StoreSnapshot implements StateSnapshot {
  readonly meta: SnapshotMeta
  readonly #rows: DatabaseSnapshot
  readonly #liveRows: LiveRows
  readonly #lastRow: number
  readonly #open: OpenSnapshots

  constructor(rows: DatabaseSnapshot, liveRows: LiveRows, encoded: Uint8Array, open: OpenSnapshots) {
    this.#rows = rows
    this.#liveRows = liveRows
    this.meta = decodeSnapshotMeta(encoded)
    this.#lastRow = decodeMeta(encoded).lastRow
    this.#open = open
    open.count++
  }

  chunks(from?: SnapshotCursor): AsyncGenerator<SnapshotChunk> {
    const start = from ?? initialCursor(this.meta)
    return chunksOf(this.#rows, this.#liveRows, this.#lastRow, start)
  }

  get blocksReclaim(): boolean {
    return this.#open.blockReclaim
  }

  async close(): Promise<void> {
    await this.#rows.close()
    this.#open.count--
  }
}

function rangeFrom({ chunks, lastKey, valueOffset }: SnapshotCursor): DatabaseRange {
  // Only the node's own summaries sort before the sessions.
  if (chunks === 0) return { gte: prefixBytes(Prefix.Session) }
  return valueOffset > 0 ? { gte: lastKey } : { gt: lastKey }
}

async function* chunksOf(
  rows: DatabaseSnapshot,
  liveRows: LiveRows,
  lastRow: number,
  start: SnapshotCursor,
): AsyncGenerator<SnapshotChunk> {
  let chunk = new ChunkWriter(start)
  let from = start.valueOffset
  for await (const page of pagesOf(rows, rangeFrom(start))) {
    for (const [key, value] of page) {
      // The builder writes this record itself, after all the others.
      if (META_KEY.every((byte, i) => byte === key[i]) && key.length === META_KEY.length) continue
      const isRow = key[0] === Prefix.Row
      // Rows from the next checkpoint may already have been written.
      if (isRow && keyNumber(key) > lastRow) continue
      checkSeal(key, value)
      const liveMask = isRow ? liveRows.of(keyNumber(key)) : 0
      do {
        from = chunk.add({ key, value, liveMask }, from)
        if (chunk.full) {
          const finished = chunk.finish(false)
          chunk = new ChunkWriter(finished.end)
          yield finished
        }
      } while (from < value.length)
      from = 0
    }
  }
  yield chunk.finish(true)
}
