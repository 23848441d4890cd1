import { keyAfter, type RangeQuery } from '../../../wire/keys/range.ts'
import type { EncodedEntries, ReadResponse } from '../../../wire/keys/reads.ts'
import type { KeyEntry } from '../../../wire/types.ts'
import type { ReadJob } from '../read-job.ts'
import type { RangeRead } from './ranges.ts'

/** Page size for a large range whose entries are only copied. */
export const PAGE_BYTES = 512 * 1024

/** Page size when each entry is decoded into an object, which is much slower. */
export const DECODED_PAGE_BYTES = 64 * 1024

/** The position from which a range is read. */
export interface Cursor {
  readonly query: RangeQuery
  /** 0 for the latest revision. */
  readonly revision: number
  /** True if this node's local state is sufficient. */
  readonly isStale: boolean
}

/** One page of a range. `more` is true only on the last page, and only if the limit truncated the range. */
export interface Page<Entries> extends RangeRead<Entries> {
  readonly isLast: boolean
  /** A cursor for rereading this page and the rest of the range. */
  readonly cursor: Cursor
}

/** A cursor at a revision that an earlier read showed to be committed, so it need not be confirmed again. */
export function cursorAt({ node }: ReadJob, query: RangeQuery, revision: number): Cursor {
  return { query, revision, isStale: node.replica.machine.revision >= revision }
}

/** Reads a range in pages, all at the same revision. A job that turns out to be large waits for a slot in the response budget. */
export async function* readPages<Entries>(
  job: ReadJob,
  start: Cursor,
  translate: (response: ReadResponse) => RangeRead<Entries>,
  pageBytes = PAGE_BYTES,
): AsyncGenerator<Page<Entries>> {
  for (let cursor: Cursor | undefined = start; cursor !== undefined;) {
    if (job.readBytes > job.node.budget.smallBytes) await job.acquireSlot()
    const page: Page<Entries> | undefined = await readPage(job, cursor, translate, pageBytes)
    if (page === undefined) {
      await job.acquireSlot()
      continue
    }
    yield page
    cursor = page.isLast ? undefined : cursorAt(job, queryAfter(cursor.query, page), page.revision)
  }
}

/**
 * Returns undefined if the job must wait. The page is then discarded, so that waiting jobs hold neither memory nor a
 * revision.
 */
async function readPage<Entries>(
  job: ReadJob,
  { query, revision, isStale }: Cursor,
  translate: (response: ReadResponse) => RangeRead<Entries>,
  pageBytes: number,
): Promise<Page<Entries> | undefined> {
  const response = await job.read(
    query,
    revision,
    isStale,
    job.isLarge ? pageBytes : Math.min(pageBytes, job.node.budget.smallBytes),
  )
  job.readBytes += (response.entries as EncodedEntries).size
  const { entries, length, lastKey, more, count } = translate(response)
  const isFull = query.limit > 0 && length === query.limit
  const isLast = !more || isFull || lastKey === undefined
  if (!isLast && !job.tryAdmit()) return undefined
  const cursor = cursorAt(job, query, response.revision)
  return {
    revision: response.revision,
    entries,
    length,
    lastKey,
    more: more && isFull,
    count,
    isLast,
    cursor,
  }
}

/** The query for the rest of a range. */
export function queryAfter(query: RangeQuery, { length, lastKey }: RangeRead<unknown>): RangeQuery {
  // Copy the key, so that the query does not keep the page in memory.
  const rest = query.reverse ? { to: Buffer.from(lastKey!) } : { from: keyAfter(lastKey!) }
  return { ...query, ...rest, limit: query.limit && query.limit - length, total: false }
}

/** Decodes a page's entries into objects. */
export function decodePage({ revision, entries: found, rest }: ReadResponse): RangeRead<readonly KeyEntry[]> {
  const entries = [...found] as readonly KeyEntry[]
  const { more = false, count = 0 } = rest ?? {}
  return { revision, entries, length: entries.length, lastKey: entries.at(-1)?.key, more, count }
}
