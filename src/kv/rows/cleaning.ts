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
 * Rows are cleaned until this fraction of their bytes is needed. A pass starts with rows of which at most
 * `MIN_THRESHOLD` is needed, because they free the most space per byte moved. If that is not enough, the next pass
 * raises the threshold.
 */
const ENOUGH = 0.75
const SPARSEST = 0.3
const LEAST_SPARSE = 0.7
const STEP = 0.1

/** One step releases this many replaced changes, or checks this many rows, or reads this many rows. */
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
 * Reclaims the space of changes that can no longer be read. It makes repeated passes over all rows, and deletes those
 * in which nothing is needed. If little of a row is needed, it first moves that part to new rows.
 *
 * - Only changes replaced at or before the compaction are removed, and both are judged as of a written checkpoint,
 *   because after a crash the log is replayed from there.
 * - A row is deleted in the same atomic write that stores whatever was moved out of it.
 * - Only rows entirely at or before the compaction are touched, so all later changes stay in revision order.
 * - A deletion outlives its key in the index as a tombstone, which masks older changes of the key that may still be
 *   in rows. When there are too many tombstones, one pass cleans every row that holds anything unneeded. After that,
 *   no such older change is left, and the tombstones are dropped.
 */
export class Cleaning {
  readonly #parts: Parts
  readonly #rows: Rows
  readonly #new: NewRows
  readonly #tuning: KvTuning
  /** As of the last written checkpoint: the end of `undoLog`, the compacted revision, and the last row. */
  #written: number
  #compactedRevision: number
  #lastRow: number
  /** The slots of the rows that the next checkpoint will delete, and of those that the one being written deletes. */
  #leaving: number[] = []
  #left: number[] = []
  #isFrozen = false
  /** The next slot in this pass, and the slot at which the pass ends. */
  #next = 1
  #end: number
  /** During a full pass, the newest revision whose tombstones can be dropped afterward. Otherwise 0. */
  #guardsUpTo = 0
  /** In this pass, a row is cleaned if at most this fraction of its bytes is needed. */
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

  /** Called when a checkpoint is frozen. Returns the row deletions that belong to it. */
  freeze(): readonly StateChange[] {
    this.#isFrozen = true
    this.#left = this.#leaving
    this.#leaving = []
    const { directory } = this.#parts
    return this.#left.map((slot) => [numberedKey(Prefix.Row, directory.number(slot)), undefined])
  }

  /**
   * Called once the frozen checkpoint has been written.
   *
   * @param written the end of `undoLog` as of this checkpoint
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
    // A row that is not entirely before the compaction starts after this revision.
    this.#guardsUpTo = tooMany ? Math.max(0, compactedRevision - MOST_CHANGES) : 0
  }

  /** Does about a millisecond of work. Returns whether there is more to do now. Throws DamagedDataError. */
  step(): boolean {
    // Anything moved now would not be in a written checkpoint when the next pass starts.
    if (this.#isFrozen) return false
    return this.#release() || this.#goRound()
  }

  /** Releases changes that were replaced at or before the compaction. Returns whether there may be more. */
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
      // The key was recreated at or before the compaction, so the newer change now masks the older ones.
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
   * Updates the undo record of a moved change that is not its key's newest, but is needed for historical reads.
   * Searches from both ends: backward from the key's newest record, which is fast for a key that rarely changes, and
   * forward from the oldest record overall, which is fast for a key that changes constantly.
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

  /** Called at the end of a pass. After a full pass, the earlier tombstones have nothing left to mask. */
  #dismissGuards(): void {
    if (this.#guardsUpTo === 0) return
    const { directory } = this.#parts
    for (let slot = 1; slot < directory.end; slot++) {
      if (directory.isUpTo(slot, this.#guardsUpTo)) directory.dismissGuards(slot)
    }
    this.#guardsUpTo = 0
  }
}
