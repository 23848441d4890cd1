import type { KeyIndex } from '../index/key-index.ts'
import { LookBack, type Replaced } from '../index/replaced.ts'
import { damaged, numberedKey, Prefix } from '../layout.ts'
import type { NewRows } from '../rows/new-rows.ts'
import type { RowDirectory } from '../rows/row-directory.ts'
import type { Rows } from '../rows/rows.ts'
import type { ChangeRead, TakeChange } from '../types.ts'

/** The cost of reading a row and of a change, counted in bytes. */
const ROW_BYTES = 8 * 1024
const CHANGE_BYTES = 64

export interface CursorParts {
  readonly index: KeyIndex
  readonly replaced: Replaced
  readonly directory: RowDirectory
  readonly rows: Rows
  readonly newRows: NewRows
  /** The last part of a copy from another cluster: a new object for each. Its keys are not history. */
  lastCopy(): { readonly revision: number }
  /** The store's revision. Changes after it belong to an entry that is being applied. */
  newest(): number
}

/**
 * Goes through the changes of all keys as they are stored, in the order of revisions: from one that is not compacted up to the
 * newest, and later on to those that were made since.
 *
 * Changes that clients made are in rows with ascending numbers. Rows that cleaning has filled lie between them. Those have
 * nothing from after the compaction, so all of it is older than what comes next.
 */
export class ChangeCursor implements ChangeRead {
  readonly #parts: CursorParts
  /** The next change is in this row, or a later one, and not before this position. */
  #row = 0
  #position = 0
  /** The line of `replaced` for the next change. Each change has one, in the same order. */
  #line = 0
  /** The revision of the next change, at least. */
  #next = 0
  #shown = 0
  #lastCopy: object

  /**
   * @param revision the first one to show: after the compaction, and at most one after the newest
   * @param shown the number of its changes to pass over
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
    // Not always `revision`: an empty store has one, too, and so has a gap between two clusters.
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
      // The next changes come into this row.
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

  /** All changes of a revision were shown. Skips the revisions that have none. */
  #endRevision(): void {
    const { replaced } = this.#parts
    const next = this.#line < replaced.end ? replaced.record(this.#line).revision : Infinity
    this.#next = Math.min(next, this.#parts.newest() + 1)
    this.#shown = 0
  }
}
