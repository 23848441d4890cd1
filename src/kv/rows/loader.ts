import type { DamagedDataError } from '../../common/errors.ts'
import { ChunkedArray } from '../index/chunked-array.ts'
import { addToHash, KeyIndex } from '../index/key-index.ts'
import { inSlices } from '../index/key-sort.ts'
import { UndoLog } from '../index/undo-log.ts'
import type { StoreContents } from '../key-space.ts'
import {
  checkSeal,
  damaged,
  keyNumber,
  type Meta,
  META_KEY,
  numberedKey,
  Prefix,
  prefixBytes,
} from '../layout.ts'
import type { Leases } from '../leases.ts'
import { SetHash } from '../set-hash.ts'
import type { StateReader } from '../types.ts'
import { type IndexedChange, RowReader } from './change.ts'
import { RowDirectory } from './row-directory.ts'

/** A verified row, with its number. */
export type StoredRow = readonly [number: number, changes: RowReader]

/** All rows of a store in order, in pages. */
export type StoredRows = AsyncIterable<readonly StoredRow[]>

/**
 * Reads all of a store's rows and builds the index from them. Verifies every row, that no change since the compaction
 * is missing, and that the current keys match the checkpoint's hash.
 *
 * Rows of moved changes are interleaved with later ones, so changes do not arrive in revision order. Among the
 * changes up to the compaction, each key's newest one wins, wherever it is. Changes after the compaction are never
 * moved.
 *
 * Also attaches the keys to their leases, which must have no keys yet.
 *
 * Throws DamagedDataError.
 *
 * @param rows need not have their values
 */
export async function loadContents(
  reader: StateReader,
  meta: Meta,
  leases: Leases,
  rows: StoredRows = wholeRows(reader),
): Promise<StoreContents> {
  const loader = new Loader(meta, leases)
  for await (const page of rows) loader.add(page)
  const steps = loader.finish()
  while (steps.next().done !== true) await reader.pause()
  return loader.contents
}

/** Reads and verifies all rows, with their values. */
export async function* wholeRows(reader: StateReader): StoredRows {
  for await (const page of reader.scan(prefixBytes(Prefix.Row))) yield page.map(checkedRow)
}

/** Verifies the record of a row. Throws DamagedDataError. */
export function checkedRow([storeKey, row]: readonly [Uint8Array, Uint8Array]): StoredRow {
  checkSeal(storeKey, row)
  return [keyNumber(storeKey), new RowReader(row)]
}

function damagedRow(number: number, problem: string, cause?: unknown): DamagedDataError {
  return damaged(numberedKey(Prefix.Row, number), problem, cause)
}

/** Reads each row to its last change. Throws DamagedDataError. */
function changesIn(page: readonly StoredRow[]): IndexedChange[] {
  const changes: IndexedChange[] = []
  for (const [number, change] of page) {
    try {
      while (change.next()) changes.push(change.describe())
    } catch (error) {
      throw damagedRow(number, 'it cannot be decoded', error)
    }
  }
  return changes
}

class Loader {
  readonly contents: StoreContents
  readonly #meta: Meta
  /** The revision of the newest change after the compaction. */
  #revision: number
  /**
   * For each record in `undoLog`, the revision of the replaced change if it is at or before the compaction, and
   * otherwise 0.
   */
  readonly #bases = new ChunkedArray(Float64Array)
  /** The cells of all keys, in the order in which they were allocated. */
  readonly #cells = new ChunkedArray(Uint32Array)
  /** The lease of each key's newest change, by cell. The leases of older changes may no longer exist. */
  readonly #leased = new Map<number, bigint>()

  constructor(meta: Meta, leases: Leases) {
    const { revision, compactedRevision, lastRow, lineage } = meta
    this.#meta = meta
    // An empty store is at revision 1, or at 0 if an older release created its cluster.
    this.#revision = Math.max(Math.min(1, revision), compactedRevision)
    this.contents = {
      index: new KeyIndex(),
      undoLog: new UndoLog(),
      directory: new RowDirectory(),
      hash: new SetHash(),
      leases,
      lineage,
      compactedRevision,
      lastRow,
    }
  }

  add(page: readonly StoredRow[]): void {
    const { index, directory, compactedRevision, lastRow } = this.contents
    const changes = changesIn(page)
    const cells = index.findOrAddAll(changes, this.#cellAdded)
    let next = 0
    for (const [number, row] of page) {
      if (number > lastRow) throw damagedRow(number, 'it is newer than the checkpoint')
      const slot = directory.add(number)
      for (const last = next + row.position; next <= last; next++) {
        const change = changes[next]!
        const location = directory.addChange(slot, change.revision, change.size, change.isDeletion)
        if (change.revision <= compactedRevision) this.#addBase(cells[next]!, change, location)
        else this.#addRecent(cells[next]!, change, location, number)
      }
    }
  }

  readonly #cellAdded = (cell: number): void => {
    this.#cells.set(this.contents.index.size - 1, cell)
  }

  /** Adds a change from at or before the compaction. Only each key's newest one is needed. */
  #addBase(cell: number, change: IndexedChange, location: number): void {
    const { index, directory, undoLog, compactedRevision } = this.contents
    const { cells } = index
    if (cells.revision(cell) <= compactedRevision) {
      if (change.revision < cells.revision(cell)) return
      if (cells.location(cell) !== 0) this.#release(cells.location(cell))
      this.#setNewest(cell, change, location)
      return
    }
    // Later changes of the key are already loaded, so this is what the first of them replaced.
    let first = cells.undoRef(cell)
    for (let older = first; older !== 0; older = undoLog.older(older)) first = older
    if (change.revision < this.#bases.get(first)) return
    if (undoLog.location(first) !== 0) directory.release(undoLog.location(first))
    undoLog.setLocation(first, location)
    this.#bases.set(first, change.revision)
    directory.need(location)
  }

  /** Adds a change from after the compaction. These arrive in order. */
  #addRecent(cell: number, change: IndexedChange, location: number, number: number): void {
    const { index, undoLog, directory, compactedRevision } = this.contents
    const { cells } = index
    const { revision } = change
    const maySkip = revision > this.#revision && revision <= this.#meta.archiveAndStandby.sparseUpTo
    if (revision !== this.#revision && revision !== this.#settled + 1 && !maySkip)
      throw damagedRow(number, `changes are missing before revision ${revision}`)
    this.#revision = revision
    const before = cells.revision(cell)
    const ref = undoLog.push(cell, cells.location(cell), revision, cells.undoRef(cell))
    this.#bases.set(ref, before <= compactedRevision ? before : 0)
    cells.setUndoRef(cell, ref)
    if (cells.location(cell) !== 0) directory.setLive(cells.location(cell), false)
    this.#setNewest(cell, change, location)
  }

  /** The revision that the store may have reached without any further change. */
  get #settled(): number {
    const { lineage, archiveAndStandby } = this.#meta
    return lineage.settled(Math.max(this.#revision, archiveAndStandby.sparseUpTo))
  }

  /** Makes a change its key's newest. */
  #setNewest(cell: number, change: IndexedChange, location: number): void {
    const { index, directory } = this.contents
    directory.need(location)
    if (change.lease !== 0n) this.#leased.set(cell, change.lease)
    else if (this.#leased.size > 0) this.#leased.delete(cell)
    if (change.isDeletion) index.cells.delete(cell, location, change.revision)
    else {
      directory.setLive(location, true)
      index.cells.put(cell, location, change, change.valueLength, change.checksum)
    }
  }

  #release(location: number): void {
    const { directory } = this.contents
    directory.release(location)
    directory.setLive(location, false)
  }

  /** Finalizes and verifies the index. Yields periodically, so that other work can run. */
  *finish(): Generator<void> {
    const { index, directory, hash } = this.contents
    const { revision, keysHash, rows } = this.#meta
    if (this.#settled !== revision) throw damaged(META_KEY, 'the newest changes are missing')
    if (directory.size !== rows) throw damaged(META_KEY, `found ${directory.size} rows, expected ${rows}`)
    const all = new Uint32Array(index.size)
    let kept = 0
    yield* inSlices(index.size, (first, end) => {
      for (let i = first; i < end; i++) {
        const cell = this.#cells.get(i)
        if (this.#finishKey(cell)) all[kept++] = cell
      }
    })
    if (hash.value !== keysHash) throw damaged(META_KEY, 'some keys are missing or unexpected')
    yield* index.sortKeys(all.subarray(0, kept))
  }

  /** Returns false if the key has left the index. */
  #finishKey(cell: number): boolean {
    const { index, directory, hash, leases, compactedRevision } = this.contents
    const { cells } = index
    const lease = this.#leased.size === 0 ? 0n : (this.#leased.get(cell) ?? 0n)
    if (lease !== 0n && !leases.attach(cell, cells.keyLength(cell), lease))
      throw damaged(META_KEY, `lease ${lease} is missing`)
    if (!cells.isDeleted(cell)) addToHash(hash, index, cell, lease, 1)
    else if (cells.revision(cell) <= compactedRevision) {
      // The key can no longer be read. Its deletion remains as a tombstone; see `Cleaner`.
      directory.markTombstone(cells.location(cell))
      index.remove(cell)
      return false
    }
    return true
  }
}

/**
 * Throws DamagedDataError if a store without a metadata record contains anything else. Rows from an unfinished first
 * checkpoint are already gone, because the store removes them when it is opened.
 */
export async function assertEmpty(reader: StateReader): Promise<void> {
  for (const prefix of [Prefix.Row, Prefix.Session, Prefix.Lease, Prefix.Event, Prefix.Times]) {
    for await (const page of reader.scan(prefixBytes(prefix))) {
      if (page.length > 0) throw damaged(META_KEY, 'it is missing, but other records exist')
    }
  }
}
