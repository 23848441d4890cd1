import { pagesOf } from '../database-pages.ts'
import type { Database } from '../disk.ts'
import { ENTRY_KEYS, HELD_KEYS, STATE_KEY } from './log-records.ts'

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
