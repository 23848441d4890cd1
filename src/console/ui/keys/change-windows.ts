import type { ChangedKey, ChangePeriod } from '../../keys/types.ts'

/** The search pauses after finding this many more keys. */
export const KEYS_PER_STEP = 200

/** The factor by which a window grows after a sparse one, or shrinks when it is too dense. */
const SCALE = 4

interface Position {
  readonly from: number
  readonly skip: number
}

/**
 * A search through a period, newest changes first. A node reads its history only forward, so the search reads one window
 * of revisions after another, each older than the last.
 */
export interface ChangeSearch {
  /** The keys of the finished windows. */
  readonly finished: readonly ChangedKey[]
  /** Undefined once the whole period has been read. */
  readonly window:
    | {
        readonly from: number
        readonly until: number
        readonly next: Position
        readonly rows: readonly ChangedKey[]
      }
    | undefined
}

export function startSearch(period: Pick<ChangePeriod, 'from' | 'until'>): ChangeSearch {
  return { finished: [], window: windowOf(period.from, period.until, KEYS_PER_STEP) }
}

/** Adds the response to the window's `next`. */
export function continueSearch(
  { finished, window }: ChangeSearch,
  firstRevision: number,
  page: { readonly rows: readonly ChangedKey[]; readonly next?: Position | undefined },
): ChangeSearch {
  const { from, until } = window!
  const rows = merge(window!.rows, page.rows)
  const size = until - from + 1
  if (rows.length > KEYS_PER_STEP && size > 1)
    return { finished, window: windowOf(firstRevision, until, Math.ceil(size / SCALE)) }
  if (page.next !== undefined) return { finished, window: { from, until, next: page.next, rows } }
  const nextSize = rows.length * SCALE < KEYS_PER_STEP ? size * SCALE : size
  return { finished: merge(rows, finished), window: windowOf(firstRevision, from - 1, nextSize) }
}

/** An unfinished window may lack its newest changes, unless it has only one revision. */
export function rowsOf({ finished, window }: ChangeSearch): readonly ChangedKey[] {
  return window !== undefined && window.from === window.until ? merge(window.rows, finished) : finished
}

function windowOf(firstRevision: number, until: number, size: number): ChangeSearch['window'] {
  const from = Math.max(firstRevision, until - size + 1)
  return from > until ? undefined : { from, until, next: { from, skip: 0 }, rows: [] }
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
