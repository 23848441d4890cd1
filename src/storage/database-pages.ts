import type { Database, DatabaseRange } from './disk.ts'

const PAGE_ROWS = 1000

/** Reads a range of a database or of its snapshot. The next page is read while the caller works on this one. */
export async function* pagesOf(
  database: Pick<Database, 'iterator'>,
  range: DatabaseRange,
): AsyncGenerator<[Uint8Array, Uint8Array][]> {
  const iterator = database.iterator(range)
  let next = iterator.nextv(PAGE_ROWS)
  try {
    for (;;) {
      const page = await next
      if (page.length === 0) return
      next = iterator.nextv(PAGE_ROWS)
      next.catch(() => {})
      yield page
    }
  } finally {
    await next.catch(() => {})
    await iterator.close()
  }
}
