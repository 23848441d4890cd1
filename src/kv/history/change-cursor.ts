import type { KeyIndex } from '../index/key-index.ts'
import { HistorySearch, type UndoLog } from '../index/undo-log.ts'
import { damaged, numberedKey, Prefix } from '../layout.ts'
import type { NewRows } from '../rows/new-rows.ts'
import type { RowDirectory } from '../rows/row-directory.ts'
import type { Rows } from '../rows/rows.ts'
import type { ChangeRead, ChangeCallback } from '../types.ts'

/** The cost of reading a row and of delivering a change, in bytes of the read budget. */
const ROW_BYTES = 8 * 1024
const CHANGE_BYTES = 64

export interface CursorDeps {
  readonly index: KeyIndex
  readonly undoLog: UndoLog
  readonly directory: RowDirectory
  readonly rows: Rows
  readonly newRows: NewRows
  /** The last chunk copied from another cluster, as a new object for each chunk. Copied keys are not history. */
  lastCopy(): { readonly revision: number }
  /** The store's revision. Later changes belong to an entry that is still being applied. */
  newest(): number
}

/**
 * Iterates over the stored changes of all keys in revision order: from an uncompacted revision up to the latest, and
 * then on to changes made since.
 *
 * Client changes are in rows with ascending numbers. Rows filled by the cleaner lie between them, but those hold
 * nothing from after the compaction, so their contents are always older than the next change.
 */
export class ChangeCursor implements ChangeRead {
  readonly #deps: CursorDeps
  /** The next change is in this row or a later one, and not before this position. */
  #row = 0
  #position = 0
  /** The number of the next change's record in `undoLog`. Every change has one, in the same order. */
  #undoNumber = 0
  /** A lower bound on the revision of the next change. */
  #next = 0
  #delivered = 0
  #lastCopy: object
  /** True if a row was absent since the last change. It was either cleaned, or lost with a part of a revision. */
  #hasSkippedRow = false

  /**
   * @param revision the first revision to deliver: after the compaction, and at most one past the latest
   * @param delivered how many of its changes to skip
   */
  constructor(deps: CursorDeps, revision: number, delivered: number) {
    this.#deps = deps
    this.#lastCopy = deps.lastCopy()
    this.#seek(revision, delivered)
  }

  #seek(revision: number, delivered: number): void {
    const { index, undoLog, directory } = this.#deps
    this.#delivered = delivered
    this.#undoNumber = undoLog.first(revision)
    if (delivered > 0) this.#undoNumber = undoLog.after(this.#undoNumber, delivered)
    if (this.#undoNumber >= undoLog.end) {
      this.#seekToEnd()
      return
    }
    // Not always `revision`: an empty store has a revision without changes, and so does a gap between two clusters.
    const first = undoLog.record(this.#undoNumber)
    this.#next = Math.min(first.revision, this.#deps.newest() + 1)
    const search = new HistorySearch({ index, undoLog }, first.cell, first.revision)
    let location = search.step()
    while (location === undefined) location = search.step()
    this.#row = directory.number(location >>> 4)
    this.#position = location & 15
  }

  get next(): number {
    return this.#next
  }

  get delivered(): number {
    return this.#delivered
  }

  advance(maxBytes: number, onChange: ChangeCallback, before = Infinity): boolean {
    const { newRows, undoLog, rows } = this.#deps
    const newest = this.#deps.newest()
    this.#skipCopy()
    let budget = maxBytes
    let isFirst = true
    for (; this.#row <= newRows.last; this.#row++, this.#position = 0) {
      budget -= ROW_BYTES
      const row = rows.byNumber(this.#row)
      this.#hasSkippedRow ||= row === undefined
      while (row?.next()) {
        const { revision, position } = row
        if (position < this.#position || revision < this.#next) continue
        this.#position = position
        if (revision !== this.#next) this.#endRevision()
        if (revision > newest) return false
        if (revision !== this.#next || (this.#hasSkippedRow && !this.#isNext(row.key)))
          throw damaged(numberedKey(Prefix.Row, this.#row), `changes are missing before revision ${revision}`)
        if (!isFirst && (budget < 0 || (this.#delivered === 0 && revision >= before))) return true
        isFirst = this.#hasSkippedRow = false
        this.#position = position + 1
        this.#delivered++
        budget -= CHANGE_BYTES + row.valueLength
        budget -= onChange(row, undoLog.record(this.#undoNumber).location) ?? 0
        this.#undoNumber = undoLog.after(this.#undoNumber)
      }
      // This row is still open, so the next changes will be appended to it.
      if (this.#row === newRows.open) break
    }
    this.#endRevision()
    if (this.#hasSkippedRow && this.#next <= newest)
      throw damaged(numberedKey(Prefix.Row, this.#row), `changes are missing at revision ${this.#next}`)
    return false
  }

  #isNext(key: Uint8Array): boolean {
    const { index, undoLog } = this.#deps
    return index.cells.compare(undoLog.record(this.#undoNumber).cell, key) === 0
  }

  skip(): number {
    this.#skipCopy()
    const count = this.#deps.undoLog.countFrom(this.#undoNumber)
    if (count > 0) this.#seekToEnd()
    return count
  }

  #skipCopy(): void {
    const copy = this.#deps.lastCopy()
    if (copy === this.#lastCopy) return
    this.#lastCopy = copy
    this.#seek(copy.revision + 1, 0)
  }

  #seekToEnd(): void {
    const { newRows, undoLog } = this.#deps
    this.#undoNumber = undoLog.end
    this.#next = this.#deps.newest() + 1
    this.#delivered = this.#position = 0
    this.#row = newRows.open ?? newRows.last + 1
  }

  /** Called once all changes of a revision have been delivered. Skips revisions without changes. */
  #endRevision(): void {
    const { undoLog } = this.#deps
    const next = this.#undoNumber < undoLog.end ? undoLog.record(this.#undoNumber).revision : Infinity
    this.#next = Math.min(next, this.#deps.newest() + 1)
    this.#delivered = 0
  }
}
