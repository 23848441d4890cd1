import type { LogIndex } from '../../raft/types.ts'
import type { Database, DatabaseIterator, DatabaseRange, Row, Rows } from '../disk.ts'
import type { Extent } from './extents.ts'
import type { EntryRecords } from './log-reader.ts'
import { ENTRY_KEYS, indexKey, indexOfKey } from './log-records.ts'

/** A reader needs two while it passes from one to the next, because each record's checksum continues the previous one. */
const CACHED_SEGMENTS = 2

export interface SegmentSource {
  readonly extents: readonly Extent[]
  /** Returns undefined if the segment is closed. */
  databaseOf(segment: number): Database | undefined
  /** Returns the verified records of a closed segment. */
  load(segment: number): Promise<Rows>
}

/** Up to `count` records that start between two indexes, inclusive. */
interface Page {
  readonly first: LogIndex
  readonly last: LogIndex
  readonly reverse: boolean
  readonly count: number
}

/**
 * Presents the entry records of all extents as one range of keys. Unlike a database's, an iterator is no snapshot: after
 * a trim or a truncation, its caller finds a gap or a broken chain of checksums.
 */
export class SegmentReader implements EntryRecords {
  readonly #source: SegmentSource
  /** The most recently used one comes last. */
  readonly #cache = new Map<number, Promise<Rows>>()

  constructor(source: SegmentSource) {
    this.#source = source
  }

  /** Supports the bounds `gte` and `lte`, which must be index keys. */
  iterator({
    gte = ENTRY_KEYS.gte,
    lte,
    limit = Infinity,
    reverse = false,
  }: DatabaseRange): DatabaseIterator {
    let low = indexOfKey(gte)
    let high = lte === undefined ? Number.MAX_SAFE_INTEGER : indexOfKey(lte)
    const nextv = async (count: number): Promise<Row[]> => {
      for (;;) {
        const { extents } = this.#source
        low = Math.max(low, extents[0]!.firstIndex)
        if (!(low <= high && limit > 0)) return []
        const at = extents.findLastIndex(({ firstIndex }) => firstIndex <= (reverse ? high : low))
        const first = Math.max(low, extents[at]!.firstIndex)
        const last = Math.min(high, (extents[at + 1]?.firstIndex ?? Infinity) - 1)
        const rows = await this.#read(extents[at]!.segment, {
          first,
          last,
          reverse,
          count: Math.min(count, limit),
        })
        const reached = rows.length > 0 ? indexOfKey(rows.at(-1)![0]) : reverse ? first : last
        if (reverse) high = reached - 1
        else low = reached + 1
        limit -= rows.length
        if (rows.length > 0) return rows
      }
    }
    return { nextv, close: async () => {} }
  }

  /** Frees the memory of one segment, or of all. */
  forget(segment?: number): void {
    if (segment === undefined) this.#cache.clear()
    else this.#cache.delete(segment)
  }

  async #read(segment: number, page: Page): Promise<Row[]> {
    const database = this.#source.databaseOf(segment)
    try {
      if (database !== undefined) return await readOpen(database, page)
    } catch (error) {
      // A rotation may have closed it meanwhile.
      if (this.#source.databaseOf(segment) !== undefined) throw error
    }
    return readClosed(await this.#load(segment), page)
  }

  #load(segment: number): Promise<Rows> {
    const cache = this.#cache
    const loading = cache.get(segment) ?? this.#source.load(segment)
    cache.delete(segment)
    cache.set(segment, loading)
    if (cache.size > CACHED_SEGMENTS) cache.delete(cache.keys().next().value!)
    return loading.catch((error: unknown) => {
      cache.delete(segment)
      throw error
    })
  }
}

async function readOpen(database: Database, { count, first, last, reverse }: Page): Promise<Row[]> {
  const iterator = database.iterator({ gte: indexKey(first), lte: indexKey(last), reverse, limit: count })
  try {
    return await iterator.nextv(count)
  } finally {
    await iterator.close()
  }
}

function readClosed(rows: Rows, { count, first, last, reverse }: Page): Row[] {
  const [start, end] = [countBefore(rows, first), countBefore(rows, last + 1)]
  return reverse
    ? rows.slice(Math.max(start, end - count), end).reverse()
    : rows.slice(start, Math.min(end, start + count))
}

/** The number of rows whose keys sort before that of an index. */
function countBefore(rows: Rows, index: LogIndex): number {
  const key = indexKey(index)
  let [low, high] = [0, rows.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if (Buffer.compare(rows.at(middle)![0], key) < 0) low = middle + 1
    else high = middle
  }
  return low
}
