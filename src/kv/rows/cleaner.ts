import { assert } from '../../raft/assert.ts'
import type { KeyIndex } from '../index/key-index.ts'
import type { UndoLog, UndoRecord } from '../index/undo-log.ts'
import { numberedKey, Prefix } from '../layout.ts'
import type { KvTuning } from '../limits.ts'
import type { StateChange } from '../types.ts'
import type { NewRows } from './new-rows.ts'
import { MAX_ROW_CHANGES, type RowDirectory } from './row-directory.ts'
import type { Rows } from './rows.ts'

/**
 * Rows are cleaned until this fraction of their bytes is needed. A pass starts with rows of which at most
 * `MIN_THRESHOLD` is needed, because they free the most space per byte moved. If that is not enough, the next pass
 * raises the threshold.
 */
const TARGET_UTILIZATION = 0.75
const MIN_THRESHOLD = 0.3
const MAX_THRESHOLD = 0.7
const THRESHOLD_STEP = 0.1

/** One step releases this many replaced changes, or checks this many rows, or reads this many rows. */
const RELEASES_PER_STEP = 2000
const CHECKS_PER_STEP = 10_000
const READS_PER_STEP = 8

/** A large value has its own row, which is never moved, so this many rows take at most 4 MiB. */
const PREFETCH_ROWS = 256

/** One checkpoint deletes at most this many rows, because it does so in a single batch. */
export const MAX_DELETES = 50_000

/** One step frees the slots of this many deleted rows. */
const FREES_PER_STEP = 2000

interface CleanerDeps {
  readonly index: KeyIndex
  readonly undoLog: UndoLog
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
export class Cleaner {
  readonly #deps: CleanerDeps
  readonly #rows: Rows
  readonly #newRows: NewRows
  readonly #tuning: KvTuning
  /** As of the last written checkpoint: the end of `undoLog`, the compacted revision, and the last row. */
  #written: number
  #compactedRevision: number
  #lastRow: number
  /** The slots of the rows that the next checkpoint will delete, and of those that the one being written deletes. */
  #pendingDeletes: number[] = []
  #frozenDeletes: number[] = []
  #isFrozen = false
  /** The next slot in this pass, and the slot at which the pass ends. */
  #next = 1
  #end: number
  /** The rows to be moved have been prefetched up to this slot. */
  #prefetchEnd = 0
  /** During a full pass, the newest revision whose tombstones can be dropped afterward. Otherwise 0. */
  #tombstonesUpTo = 0
  /** After a full pass, the next slot whose tombstones are dropped. */
  #nextToDrop = 1
  /** In this pass, a row is cleaned if at most this fraction of its bytes is needed. */
  #threshold = MIN_THRESHOLD

  constructor(deps: CleanerDeps, rows: Rows, newRows: NewRows, tuning: KvTuning) {
    this.#deps = deps
    this.#rows = rows
    this.#newRows = newRows
    this.#tuning = tuning
    this.#written = deps.undoLog.end
    this.#compactedRevision = deps.compactedRevision
    this.#lastRow = newRows.last
    this.#end = deps.directory.end
  }

  /** True if the next checkpoint would free space. */
  get hasPendingDeletes(): boolean {
    return this.#pendingDeletes.length > 0
  }

  /** Called when a checkpoint is frozen. Returns the row deletions that belong to it. */
  freeze(): { readonly deletions: Iterable<StateChange>; readonly count: number } {
    this.#isFrozen = true
    this.#frozenDeletes = this.#pendingDeletes
    this.#pendingDeletes = []
    return { deletions: this.#deletions(), count: this.#frozenDeletes.length }
  }

  *#deletions(): Generator<StateChange> {
    const { directory } = this.#deps
    for (const slot of this.#frozenDeletes) yield [numberedKey(Prefix.Row, directory.number(slot)), undefined]
  }

  /** Called once the frozen checkpoint has been written. Returns false if it must be called again. */
  freeDeleted(): boolean {
    for (const slot of this.#frozenDeletes.splice(0, FREES_PER_STEP)) this.#deps.directory.remove(slot)
    return this.#frozenDeletes.length === 0
  }

  /**
   * Resumes cleanup, after `freeDeleted`.
   *
   * @param written the end of `undoLog` as of this checkpoint
   * @param lastRow the last row as of this checkpoint
   */
  thaw(written: number, compactedRevision: number, lastRow: number): void {
    const { directory, index } = this.#deps
    this.#isFrozen = false
    this.#written = written
    this.#compactedRevision = compactedRevision
    this.#lastRow = lastRow
    if (this.#next < this.#end || this.#tombstonesUpTo > 0) return
    this.#next = this.#nextToDrop = 1
    this.#end = directory.end
    this.#prefetchEnd = 0
    this.#threshold =
      directory.neededFraction() >= TARGET_UTILIZATION
        ? MIN_THRESHOLD
        : Math.min(MAX_THRESHOLD, this.#threshold + THRESHOLD_STEP)
    const tooMany = directory.tombstoneCount > Math.max(this.#tuning.maxTombstones, index.size)
    // A row that is not entirely before the compaction starts after this revision.
    this.#tombstonesUpTo = tooMany ? Math.max(0, compactedRevision - MAX_ROW_CHANGES) : 0
  }

  /** See `StateMachine.prefetchCleanup`. */
  prefetch(): Promise<void> | undefined {
    if (this.#next < this.#prefetchEnd || this.#nextToRelease() !== undefined) return undefined
    const slots: number[] = []
    const end = Math.min(this.#end, this.#next + CHECKS_PER_STEP)
    let slot = this.#next
    for (; slot < end && slots.length < PREFETCH_ROWS; slot++)
      if (this.#isWorthCleaning(slot) && this.#deps.directory.neededIn(slot) > 0) slots.push(slot)
    this.#prefetchEnd = slot
    return slots.length === 0 ? undefined : this.#rows.prefetch(slots)
  }

  /** Does about a millisecond of work. Returns whether there is more to do now. Throws DamagedDataError. */
  step(): boolean {
    // Anything moved now would not be in a written checkpoint when the next pass starts.
    if (this.#isFrozen) return false
    return this.#release() || this.#continuePass()
  }

  /** Releases changes that were replaced at or before the compaction. Returns whether there were any. */
  #release(): boolean {
    const { index, undoLog, directory } = this.#deps
    const { cells } = index
    for (let count = 0; count < RELEASES_PER_STEP; count++) {
      const { head } = undoLog
      const record = this.#nextToRelease()
      if (record === undefined) return count > 0
      const { cell, location } = record
      if (location !== 0) directory.release(location)
      if (cell !== 0 && undoLog.hasRef(head, cells.undoRef(cell))) {
        cells.setUndoRef(cell, 0)
        if (cells.isDeleted(cell)) {
          directory.markTombstone(cells.location(cell))
          index.remove(cell)
        }
      }
      undoLog.shift()
    }
    return true
  }

  #nextToRelease(): UndoRecord | undefined {
    const { undoLog } = this.#deps
    if (undoLog.head >= this.#written) return undefined
    const record = undoLog.record(undoLog.head)
    return record.revision > this.#compactedRevision ? undefined : record
  }

  #continuePass(): boolean {
    const { directory } = this.#deps
    let reads = 0
    for (let checks = 0; this.#next < this.#end; this.#next++, checks++) {
      if (checks === CHECKS_PER_STEP || reads === READS_PER_STEP) return true
      if (checks > 0 && this.#next === this.#prefetchEnd) return true
      if (this.#pendingDeletes.length === MAX_DELETES) return false
      const slot = this.#next
      if (!this.#isWorthCleaning(slot)) continue
      if (directory.neededIn(slot) > 0) {
        reads++
        this.#moveNeeded(slot)
      }
      directory.retire(slot)
      this.#pendingDeletes.push(slot)
    }
    return this.#dropTombstones()
  }

  #isWorthCleaning(slot: number): boolean {
    const { directory } = this.#deps
    if (!directory.isUpTo(slot, this.#compactedRevision) || directory.number(slot) > this.#lastRow)
      return false
    if (directory.neededIn(slot) === directory.changesIn(slot)) return false
    return this.#tombstonesUpTo > 0 || directory.neededFractionOf(slot) <= this.#threshold
  }

  #moveNeeded(slot: number): void {
    const { index, directory } = this.#deps
    const { cells } = index
    const change = this.#rows.row(slot)
    while (change.next()) {
      const location = slot * MAX_ROW_CHANGES + change.position
      if (!directory.isNeeded(location)) continue
      const { key } = change
      const cell = index.find(key)
      const isTombstone = directory.isTombstone(location)
      // The key was recreated at or before the compaction, so the newer change now masks the older ones.
      if (isTombstone && cell !== 0 && cells.undoRef(cell) === 0) continue
      const moved = this.#newRows.move(key, change.value, change)
      directory.need(moved)
      directory.setLive(moved, directory.isLive(location))
      if (isTombstone) directory.markTombstone(moved)
      else if (cells.location(cell) === location) cells.setLocation(cell, moved)
      else this.#updateUndoRecord(cells.undoRef(cell), location, moved)
    }
  }

  /**
   * Updates the undo record of a moved change that is not its key's newest, but is needed for historical reads.
   * Searches from both ends: backward from the key's newest record, which is fast for a key that rarely changes, and
   * forward from the oldest record overall, which is fast for a key that changes constantly.
   */
  #updateUndoRecord(newest: number, location: number, moved: number): void {
    const { undoLog } = this.#deps
    let ref = newest
    let number = undoLog.head
    while (undoLog.location(ref) !== location) {
      if (undoLog.record(number).location === location) {
        undoLog.setLocationAt(number, moved)
        return
      }
      number++
      ref = undoLog.older(ref)
      assert(ref !== 0, 'a needed change must be in the index')
    }
    undoLog.setLocation(ref, moved)
  }

  /**
   * Called at the end of a pass. After a full pass, the earlier tombstones have nothing left to mask. Returns whether
   * there are more to drop.
   */
  #dropTombstones(): boolean {
    if (this.#tombstonesUpTo === 0) return false
    const { directory } = this.#deps
    for (let checks = 0; this.#nextToDrop < directory.end; checks++) {
      if (checks === CHECKS_PER_STEP) return true
      const slot = this.#nextToDrop++
      if (directory.isUpTo(slot, this.#tombstonesUpTo)) directory.dropTombstones(slot)
    }
    this.#tombstonesUpTo = 0
    return false
  }
}
