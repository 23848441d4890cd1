import type { KeyIndex } from '../index/key-index.ts'
import { LookBack, type Replaced } from '../index/replaced.ts'
import { damaged, numberedKey, Prefix } from '../layout.ts'
import type { NewRows } from '../rows/new-rows.ts'
import type { RowDirectory } from '../rows/row-directory.ts'
import type { Rows } from '../rows/rows.ts'
import type { ChangeRead, TakeChange } from '../types.ts'

/** The cost of reading a row and of delivering a change, in bytes of the read budget. */
const ROW_BYTES = 8 * 1024
const CHANGE_BYTES = 64

export interface CursorParts {
  readonly index: KeyIndex
  readonly replaced: Replaced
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
  readonly #parts: CursorParts
  /** The next change is in this row or a later one, and not before this position. */
  #row = 0
  #position = 0
  /** The number of the next change's record in `undoLog`. Every change has one, in the same order. */
  #line = 0
  /** A lower bound on the revision of the next change. */
  #next = 0
  #shown = 0
  #lastCopy: object

  /**
   * @param revision the first revision to deliver: after the compaction, and at most one past the latest
   * @param delivered how many of its changes to skip
   */
  constructor(parts: CursorParts, revision: number, shown: number) {
    this.#parts = parts
    this.#lastCopy = parts.lastCopy()
    this.#seek(revision, shown)
  }

  #seek(revision: number, shown: number): void {
    const { index, replaced, directory } = this.#parts
    this.#shown = shown
    this.#line = replaced.first(revision)
    if (shown > 0) this.#line = replaced.after(this.#line, shown)
    if (this.#line >= replaced.end) {
      this.#goToEnd()
      return
    }
    // Not always `revision`: an empty store has a revision without changes, and so does a gap between two clusters.
    const first = replaced.record(this.#line)
    this.#next = Math.min(first.revision, this.#parts.newest() + 1)
    const search = new LookBack({ index, replaced }, first.cell, first.revision)
    let place = search.step()
    while (place === undefined) place = search.step()
    this.#row = directory.number(place >>> 4)
    this.#position = place & 15
  }

  get next(): number {
    return this.#next
  }

  get shown(): number {
    return this.#shown
  }

  advance(maxBytes: number, take: TakeChange, before = Infinity): boolean {
    const { newRows, replaced, rows } = this.#parts
    const newest = this.#parts.newest()
    this.#passCopy()
    let budget = maxBytes
    let isFirst = true
    for (; this.#row <= newRows.last; this.#row++, this.#position = 0) {
      budget -= ROW_BYTES
      const row = rows.numbered(this.#row)
      while (row?.next()) {
        const { revision, position } = row
        if (position < this.#position || revision < this.#next) continue
        this.#position = position
        if (revision !== this.#next) this.#endRevision()
        if (revision > newest) return false
        if (revision !== this.#next)
          throw damaged(numberedKey(Prefix.Row, this.#row), `changes are missing before revision ${revision}`)
        if (!isFirst && (budget < 0 || (this.#shown === 0 && revision >= before))) return true
        isFirst = false
        this.#position = position + 1
        this.#shown++
        budget -= CHANGE_BYTES + (row.value?.length ?? 0)
        take(row, replaced.record(this.#line).place)
        this.#line = replaced.after(this.#line)
      }
      // This row is still open, so the next changes will be appended to it.
      if (this.#row === newRows.open) break
    }
    this.#endRevision()
    return false
  }

  skip(): number {
    this.#passCopy()
    const count = this.#parts.replaced.countFrom(this.#line)
    if (count > 0) this.#goToEnd()
    return count
  }

  #passCopy(): void {
    const copy = this.#parts.lastCopy()
    if (copy === this.#lastCopy) return
    this.#lastCopy = copy
    this.#seek(copy.revision + 1, 0)
  }

  #goToEnd(): void {
    const { newRows, replaced } = this.#parts
    this.#line = replaced.end
    this.#next = this.#parts.newest() + 1
    this.#shown = this.#position = 0
    this.#row = newRows.open ?? newRows.last + 1
  }

  /** Called once all changes of a revision have been delivered. Skips revisions without changes. */
  #endRevision(): void {
    const { replaced } = this.#parts
    const next = this.#line < replaced.end ? replaced.record(this.#line).revision : Infinity
    this.#next = Math.min(next, this.#parts.newest() + 1)
    this.#shown = 0
  }
}
