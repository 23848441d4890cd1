import { SMALL_BYTES } from '../../rpc/response-budget.ts'
import { keyAfter, type RangeQuery } from '../../wire/range.ts'
import type { EncodedEntries, ReadAnswer } from '../../wire/reads.ts'
import type { KeyEntry } from '../../wire/types.ts'
import type { ReadJob } from '../read-job.ts'
import type { RangeRead } from './ranges.ts'

/** The size of the pages of a large range, if their entries are only copied. */
export const PAGE_BYTES = 512 * 1024

/** The same if each entry becomes an object, which takes much longer. */
export const DECODED_PAGE_BYTES = 64 * 1024

/** The place from which a range is read. */
export interface Cursor {
  readonly query: RangeQuery
  /** 0 for the present. */
  readonly revision: number
  /** True if this node's own state will do. */
  readonly isStale: boolean
}

/** A part of a range. `more` is true only in the last one, if the limit has cut the range. */
export interface Page<Entries> extends RangeRead<Entries> {
  readonly isLast: boolean
  /** Reads this page, and the rest of the range, again. */
  readonly cursor: Cursor
}

/** The cursor for a revision that a read has shown to be committed. It needs no second confirmation. */
export function cursorAt({ node }: ReadJob, query: RangeQuery, revision: number): Cursor {
  return { query, revision, isStale: node.replica.machine.revision >= revision }
}

/** Reads a range in pages, which all show the store at one revision. A job that turns out to be large waits for admission. */
export async function* readPages<Entries>(
  job: ReadJob,
  start: Cursor,
  translate: (answer: ReadAnswer) => RangeRead<Entries>,
  pageBytes = PAGE_BYTES,
): AsyncGenerator<Page<Entries>> {
  for (let cursor: Cursor | undefined = start; cursor !== undefined;) {
    if (job.readBytes > SMALL_BYTES) await job.admit()
    const page: Page<Entries> | undefined = await readPage(job, cursor, translate, pageBytes)
    if (page === undefined) {
      await job.admit()
      continue
    }
    yield page
    cursor = page.isLast ? undefined : cursorAt(job, queryAfter(cursor.query, page), page.revision)
  }
}

/** Undefined if the job has to wait. The page is dropped then, so that waiting jobs hold neither memory nor a revision. */
async function readPage<Entries>(
  job: ReadJob,
  { query, revision, isStale }: Cursor,
  translate: (answer: ReadAnswer) => RangeRead<Entries>,
  pageBytes: number,
): Promise<Page<Entries> | undefined> {
  const answer = await job.read(
    query,
    revision,
    isStale,
    job.isLarge ? pageBytes : Math.min(pageBytes, SMALL_BYTES),
  )
  job.readBytes += (answer.entries as EncodedEntries).size
  const { entries, length, lastKey, more, count } = translate(answer)
  const isFull = query.limit > 0 && length === query.limit
  const isLast = !more || isFull || lastKey === undefined
  if (!isLast && !job.tryAdmit()) return undefined
  const cursor = cursorAt(job, query, answer.revision)
  return { revision: answer.revision, entries, length, lastKey, more: more && isFull, count, isLast, cursor }
}

/** The query for the rest of a range. */
export function queryAfter(query: RangeQuery, { length, lastKey }: RangeRead<unknown>): RangeQuery {
  // A copy, so that the query does not keep the page in memory.
  const rest = query.reverse ? { to: Buffer.from(lastKey!) } : { from: keyAfter(lastKey!) }
  return { ...query, ...rest, limit: query.limit && query.limit - length, total: false }
}

/** A page with its entries as objects. */
export function decoded({ revision, entries: found, rest }: ReadAnswer): RangeRead<readonly KeyEntry[]> {
  const entries = [...found] as readonly KeyEntry[]
  const { more = false, count = 0 } = rest ?? {}
  return { revision, entries, length: entries.length, lastKey: entries.at(-1)?.key, more, count }
}
