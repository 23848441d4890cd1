import { useEffect, useState } from 'preact/hooks'
import type { ResponseOf } from '../../api.ts'
import type { Bytes, ChangedKey, ChangePeriod } from '../../keys/types.ts'
import { call } from '../calls.ts'

type Found = ResponseOf<'changedKeys'>

/** Reads a period's history until it ends, or `limit` keys have been found. A higher limit continues from there. */
export function useChangedKeys(
  prefix: Bytes,
  { from, until }: ChangePeriod,
  limit: number,
): Found & { error: Error | undefined } {
  const [found, setFound] = useState<Found>({ rows: [], next: { from, skip: 0 }, isRestricted: false })
  const [error, setError] = useState<Error>()
  useEffect(() => {
    const { rows, next } = found
    if (next === undefined || rows.length >= limit) return
    const controller = new AbortController()
    call('changedKeys', { prefix, until, ...next }, controller.signal).then(
      (page) => setFound({ ...page, rows: merge(rows, page.rows) }),
      (failure: Error) => setError(controller.signal.aborted ? undefined : failure),
    )
    return () => controller.abort()
  }, [found, limit])
  return { ...found, error }
}

/** Returns one row per key, with the latest change first. */
function merge(older: readonly ChangedKey[], newer: readonly ChangedKey[]): ChangedKey[] {
  const rows = new Map(older.map((row) => [row.key, row]))
  for (const row of newer) {
    const earlier = rows.get(row.key)
    const { before, firstRevision } = earlier ?? row
    rows.set(row.key, { ...row, before, firstRevision, count: row.count + (earlier?.count ?? 0) })
  }
  return [...rows.values()].sort((a, b) => b.lastRevision - a.lastRevision)
}
