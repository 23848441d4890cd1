import { assert } from '../../raft/assert.ts'
import type { KeyIndex } from '../index/key-index.ts'
import type { Replaced } from '../index/replaced.ts'
import { numberedKey, Prefix } from '../layout.ts'
import type { KvTuning } from '../limits.ts'
import type { StateChange } from '../types.ts'
import type { NewRows } from './new-rows.ts'
import { MOST_CHANGES, type RowDirectory } from './row-directory.ts'
import type { Rows } from './rows.ts'

/**
 * Rows are cleaned until this part of their bytes is needed. A round first cleans rows of which at most `SPARSEST` is
 * needed, because that frees the most space for what has to be moved. If this is not enough, the next one goes further.
 */
const ENOUGH = 0.75
const SPARSEST = 0.3
const LEAST_SPARSE = 0.7
const STEP = 0.1

/** One step lets go of this many replaced changes, or looks at this many rows, or reads this many. */
const RELEASES = 2000
const LOOKS = 10_000
const READS = 8

interface Parts {
  readonly index: KeyIndex
  readonly replaced: Replaced
  readonly directory: RowDirectory
  readonly compactedRevision: number
}

/**
 * Frees the space of changes that nobody can read any more. It goes round all rows, again and again. It deletes a row in
 * which nothing is needed. Where little is, it moves the rest to new rows first.
 *
 * - Only changes replaced at or before the compaction go, and both are judged as of a written checkpoint. After a crash,
 *   the log is applied again from there.
 * - Rows are deleted in the same atomic write that has what was moved out of them.
 * - Only rows wholly at or before the compaction are touched. All later changes stay in the order of revisions.
 * - A deletion outlives its key in the index: it guards against older changes of the key, which may still be in rows.
 *   When there are too many of these guards, one round cleans every row that holds anything unneeded. After it, no
 *   such older change is left, and the guards go.
 */
export class Cleaning {
  readonly #parts: Parts
  readonly #rows: Rows
  readonly #new: NewRows
  readonly #tuning: KvTuning
  /** As of the last written checkpoint: the end of `replaced`, the compaction, and the last row. */
  #written: number
  #compactedRevision: number
  #lastRow: number
  /** Slots of rows that the next checkpoint deletes, and of those that the one being written deletes. */
  #leaving: number[] = []
  #left: number[] = []
  #isFrozen = false
  /** The next slot of this round, and its last one. */
  #next = 1
  #end: number
  /** In a round that cleans everything, the newest revision whose guards can go after it. Otherwise 0. */
  #guardsUpTo = 0
  /** Rows are cleaned in this round if no more than this part of their bytes is needed. */
  #sparse = SPARSEST

  constructor(parts: Parts, rows: Rows, newRows: NewRows, tuning: KvTuning) {
    this.#parts = parts
    this.#rows = rows
    this.#new = newRows
    this.#tuning = tuning
    this.#written = parts.replaced.end
    this.#compactedRevision = parts.compactedRevision
    this.#lastRow = newRows.last
    this.#end = parts.directory.end
  }

  /** True if the next checkpoint would free space. */
  get isWaiting(): boolean {
    return this.#leaving.length > 0
  }

  /** A checkpoint is frozen. Returns the deletions that belong to it. */
  freeze(): readonly StateChange[] {
    this.#isFrozen = true
    this.#left = this.#leaving
    this.#leaving = []
    const { directory } = this.#parts
    return this.#left.map((slot) => [numberedKey(Prefix.Row, directory.number(slot)), undefined])
  }

  /**
   * The frozen checkpoint is written.
   *
   * @param written the end of `replaced` as of this checkpoint
   * @param lastRow the last row as of this checkpoint
   */
  thaw(written: number, compactedRevision: number, lastRow: number): void {
    const { directory, index } = this.#parts
    for (const slot of this.#left) directory.remove(slot)
    this.#left = []
    this.#isFrozen = false
    this.#written = written
    this.#compactedRevision = compactedRevision
    this.#lastRow = lastRow
    if (this.#next < this.#end) return
    this.#next = 1
    this.#end = directory.end
    this.#sparse = directory.neededPart() >= ENOUGH ? SPARSEST : Math.min(LEAST_SPARSE, this.#sparse + STEP)
    const tooMany = directory.guards > Math.max(this.#tuning.maxTombstones, index.size)
    // A row that is not wholly before the compaction begins after this revision.
    this.#guardsUpTo = tooMany ? Math.max(0, compactedRevision - MOST_CHANGES) : 0
  }

  /** Does about a millisecond of work. Returns whether there is more to do now. Throws DamagedDataError. */
  step(): boolean {
    // What is moved now would be in no written checkpoint when the next round begins.
    if (this.#isFrozen) return false
    return this.#release() || this.#goRound()
  }

  /** Lets go of changes that were replaced at or before the compaction. Returns whether there may be more. */
  #release(): boolean {
    const { index, replaced, directory } = this.#parts
    const { cells } = index
    for (let count = 0; count < RELEASES; count++) {
      const { head } = replaced
      if (head >= this.#written) return false
      const { cell, place, revision } = replaced.record(head)
      if (revision > this.#compactedRevision) return false
      if (place !== 0) directory.release(place)
      if (cell !== 0 && replaced.isLine(head, cells.replaced(cell))) {
        cells.setReplaced(cell, 0)
        if (cells.isDeleted(cell)) {
          directory.guard(cells.place(cell))
          index.remove(cell)
        }
      }
      replaced.shift()
    }
    return true
  }

  #goRound(): boolean {
    const { directory } = this.#parts
    let reads = 0
    for (let looks = 0; this.#next < this.#end; this.#next++, looks++) {
      if (looks === LOOKS || reads === READS) return true
      const slot = this.#next
      if (!this.#isWorthCleaning(slot)) continue
      if (directory.neededIn(slot) > 0) {
        reads++
        this.#moveNeeded(slot)
      }
      directory.leave(slot)
      this.#leaving.push(slot)
    }
    this.#dismissGuards()
    return false
  }

  #isWorthCleaning(slot: number): boolean {
    const { directory } = this.#parts
    if (!directory.isUpTo(slot, this.#compactedRevision) || directory.number(slot) > this.#lastRow)
      return false
    if (directory.neededIn(slot) === directory.changesIn(slot)) return false
    return this.#guardsUpTo > 0 || directory.neededPartOf(slot) <= this.#sparse
  }

  #moveNeeded(slot: number): void {
    const { index, directory } = this.#parts
    const { cells } = index
    const change = this.#rows.row(slot)
    while (change.next()) {
      const place = slot * MOST_CHANGES + change.position
      if (!directory.isNeeded(place)) continue
      const { key } = change
      const cell = index.find(key)
      const isGuard = directory.isGuard(place)
      // Its key was created again, at or before the compaction. The newer change guards now.
      if (isGuard && cell !== 0 && cells.replaced(cell) === 0) continue
      const moved = this.#new.move(key, change.value, change)
      directory.need(moved)
      directory.setPresent(moved, directory.isPresent(place))
      if (isGuard) directory.guard(moved)
      else if (cells.place(cell) === place) cells.setPlace(cell, moved)
      else this.#replacedMoved(cells.replaced(cell), place, moved)
    }
  }

  /**
   * A change was moved that is not the newest one of its key, but needed for reads of the past. Looks for its line from both
   * ends: back from the key's newest line, which is short for a key that seldom changes, and from the oldest line of all,
   * which is short for a key that changes all the time.
   */
  #replacedMoved(newest: number, place: number, moved: number): void {
    const { replaced } = this.#parts
    let line = newest
    let number = replaced.head
    while (replaced.place(line) !== place) {
      if (replaced.record(number).place === place) {
        replaced.setPlaceAt(number, moved)
        return
      }
      number++
      line = replaced.older(line)
      assert(line !== 0, 'a needed change must be in the index')
    }
    replaced.setPlace(line, moved)
  }

  /** A round is over. If it cleaned everything, the guards before it have nothing left to guard against. */
  #dismissGuards(): void {
    if (this.#guardsUpTo === 0) return
    const { directory } = this.#parts
    for (let slot = 1; slot < directory.end; slot++) {
      if (directory.isUpTo(slot, this.#guardsUpTo)) directory.dismissGuards(slot)
    }
    this.#guardsUpTo = 0
  }
}
