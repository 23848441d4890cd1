import { decodeMeta, keyNumber, Prefix } from '../../src/kv/layout.ts'
import { RowReader } from '../../src/kv/rows/change.ts'
import type { NodeId } from '../../src/raft/types.ts'
import type { Rows, Change } from './engine/rows.ts'
import type { StoredChange } from './ledger-types.ts'
import type { Ledger } from './ledger.ts'

const META = String.fromCharCode(Prefix.Meta)
const ROW = String.fromCharCode(Prefix.Row)
const AFTER_ROWS = String.fromCharCode(Prefix.Row + 1)

/** True if a batch deletes state rows, which only a checkpoint does after cleaning. */
export function cleans(database: string, changes: readonly Change[]): boolean {
  return (
    database.startsWith('state-') &&
    changes.some(([key]) => key === META) &&
    changes.some(([key, value]) => key.startsWith(ROW) && value === undefined)
  )
}

/**
 * Checks the state on disk whenever a checkpoint has cleaned it or a snapshot has replaced it. Everything readable
 * must be present, and no deleted key may reappear. It relies only on the rows, not on any index.
 */
export class StoredStates {
  /** Counts of deleted rows, moved changes, and so on. */
  readonly counts = new Map<string, number>()
  readonly #ledger: Ledger
  readonly #broken: (rule: string, what: string) => void
  readonly #decoded = new WeakMap<Uint8Array, readonly StoredChange[]>()
  /** For each state, the deletions that were the only remaining record of their keys. */
  readonly #tombstones = new Map<string, ReadonlySet<string>>()
  /** For each state, the revision of its last checkpoint. */
  readonly #revisions = new Map<string, number>()

  constructor(ledger: Ledger, broken: (rule: string, what: string) => void) {
    this.#ledger = ledger
    this.#broken = broken
  }

  /** A batch was written to a node's state on disk, which now has these rows. */
  written(id: NodeId, database: string, changes: readonly Change[], rows: Rows): void {
    const name = `${database} of ${id}`
    this.#countMoved(name, changes)
    if (!changes.some(([key]) => key === META)) return
    const isSnapshot = changes.length === 1
    const deleted = changes.filter(([key, value]) => key.startsWith(ROW) && value === undefined).length
    const { revision, compactedRevision } = decodeMeta(rows.get(META)!)
    this.#revisions.set(name, revision)
    if (deleted === 0 && !isSnapshot) return
    this.count('rows deleted', deleted)
    const stored = this.#changesOf(rows)
    const problem = this.#ledger.storedProblem(stored, revision, compactedRevision)
    if (problem !== undefined) this.#broken('stored rows', `${name} at revision ${revision}: ${problem}`)
    if (isSnapshot && hasGaps(rows)) this.count('snapshots of cleaned stores', 1)
    this.#countTombstones(name, stored, compactedRevision)
  }

  #changesOf(rows: Rows): StoredChange[] {
    return rows.between(ROW, AFTER_ROWS).flatMap((key) => this.#changesIn(rows.get(key)!))
  }

  #changesIn(row: Uint8Array): readonly StoredChange[] {
    let changes = this.#decoded.get(row)
    if (changes === undefined) this.#decoded.set(row, (changes = [...changesIn(row)]))
    return changes
  }

  /** Counts moved changes: those written now that predate the last checkpoint. */
  #countMoved(state: string, changes: readonly Change[]): void {
    const last = this.#revisions.get(state) ?? 0
    for (const [key, value] of changes) {
      if (!key.startsWith(ROW) || value === undefined) continue
      this.count('changes moved', this.#changesIn(value).filter(({ revision }) => revision <= last).length)
    }
  }

  #countTombstones(state: string, stored: readonly StoredChange[], compactedRevision: number): void {
    const newest = new Map<string, StoredChange>()
    for (const change of stored) {
      if (change.revision > (newest.get(change.key)?.revision ?? 0)) newest.set(change.key, change)
    }
    const before = this.#tombstones.get(state) ?? []
    this.count('tombstones dropped', [...before].filter((key) => !newest.has(key)).length)
    const tombstones = [...newest.values()].filter(
      ({ value, revision }) => value === undefined && revision <= compactedRevision,
    )
    this.#tombstones.set(state, new Set(tombstones.map(({ key }) => key)))
  }

  count(what: string, times: number): void {
    if (times > 0) this.counts.set(what, (this.counts.get(what) ?? 0) + times)
  }
}

/** The changes in a state row. */
export function* changesIn(row: Uint8Array): Iterable<StoredChange> {
  for (const change = new RowReader(row); change.next();) {
    const { revision, createRevision, version } = change
    yield { key: change.key.toString(), value: change.value?.toString(), revision, createRevision, version }
  }
}

/** True if there are gaps in the row numbers. */
function hasGaps(rows: Rows): boolean {
  const numbers = rows.between(ROW, AFTER_ROWS).map((key) => keyNumber(Buffer.from(key, 'latin1')))
  return numbers.length > 0 && numbers.at(-1)! - numbers[0]! >= numbers.length
}
