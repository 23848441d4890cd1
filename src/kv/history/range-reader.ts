import { isSharedValue, SHARED_VALUE } from '../../wire/keys/shared-lock.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { optionalUintSize } from '../../wire/encoding/protobuf.ts'
import { EncodedEntries, RESPONSE_OVERHEAD_BYTES } from '../../wire/keys/reads.ts'
import { type KeyRange, type RangeQuery, keyAfter, prefixEnd } from '../../wire/keys/range.ts'
import type { HistorySearch } from '../index/undo-log.ts'
import type { KeySpace } from '../key-space.ts'
import { entryOf } from '../rows/change.ts'
import type { RangeReadResult, RangeRead, KeyEntry } from '../types.ts'
import { pastRefusal, type StoreRevisions } from './past.ts'
import type { FetchedRows } from '../rows/rows.ts'

/**
 * The cost of visiting a key, of searching for an older change of it, and of reading a row, in bytes of the read
 * budget.
 */
const KEY_BYTES = 64
const STEP_BYTES = 1024
const ROW_BYTES = 8 * 1024

/** Reading ahead stops at this many bytes of rows, or after visiting this many keys. */
const AHEAD_BYTES = 1024 * 1024
const AHEAD_KEYS = 2000

const NO_VALUE = Buffer.alloc(0)
/** Stands in for the location of a key's newest change, if that change was made at or before the revision. */
const NEWEST = -1

/** Large changes without their values, by `KeySpace.changeId`. A change's revisions can only be read with its value. */
export type KnownChanges = Map<number, KeyEntry>

/**
 * Reads a range of keys as of one revision. The read may span several event loop turns, because later writes cannot
 * change the state at that revision.
 */
export class RangeReader implements RangeRead {
  needsDisk = false
  readonly #store: StoreRevisions
  readonly #space: KeySpace
  readonly #query: RangeQuery
  readonly #revision: number
  readonly #entries: EncodedEntries
  readonly #known: KnownChanges | undefined
  #more = false
  #count = 0
  /**
   * The part of the range that remains to be collected, and the part that remains to be counted. Undefined once done.
   */
  #remaining: KeyRange | undefined
  #toCount: Uint8Array | undefined
  /** The bytes that may still be read in this turn. The turn ends when this drops below 0. */
  #budget = 0
  /** The search for the next key's past state, if it spans several turns. */
  #search: HistorySearch | undefined
  #mayWait = false
  #canReadAhead = true
  #fetched: FetchedRows | undefined
  /** The row that the read last waited for. If reading it failed, it is read again directly, which reports the error. */
  #awaitedRow = 0

  /**
   * @param revision the revision to read at
   * @param maxBytes the maximum response size, in bytes
   * @param known shared by readers that may visit the same changes
   */
  constructor(
    store: StoreRevisions,
    space: KeySpace,
    query: RangeQuery,
    revision: number,
    maxBytes: number,
    known?: KnownChanges,
  ) {
    this.#known = known
    this.#store = store
    this.#space = space
    this.#query = query
    this.#revision = revision
    this.#entries = new EncodedEntries(maxBytes - RESPONSE_OVERHEAD_BYTES - optionalUintSize(revision))
    const { from, to, countOnly, total } = query
    if (!countOnly) this.#remaining = { from, to }
    if (countOnly || total) this.#toCount = from
  }

  advance(maxBytes: number, mayWait = false): RangeReadResult | ErrorDetail | undefined {
    const refusal = pastRefusal(this.#store, this.#revision)
    if (refusal !== undefined) return refusal
    this.#budget = maxBytes
    this.#mayWait = mayWait && this.#canReadAhead && !this.#query.keysOnly
    this.needsDisk = false
    while (this.#remaining !== undefined) {
      if (this.#budget < 0 || this.needsDisk) return undefined
      this.#collect(this.#remaining)
    }
    while (this.#toCount !== undefined) {
      if (this.#budget < 0) return undefined
      this.#countKeys({ from: this.#toCount, to: this.#query.to })
    }
    const rest = { more: this.#more, count: this.#count }
    return { revision: this.#revision, entries: this.#entries, rest }
  }

  async readAhead(): Promise<void> {
    this.needsDisk = false
    const numbers = [...this.#nextRows()].sort((a, b) => a - b)
    // Two reads overlap their waits for the disk, and leave the other two threads to the log and the checkpoints.
    const half = Math.ceil(numbers.length / 2)
    const [first, second] = await Promise.all(
      [numbers.slice(0, half), numbers.slice(half)].map(async (part) => this.#space.readRows(part)),
    )
    this.#fetched = new Map([...(first ?? []), ...(second ?? [])])
    // Without a store that can read ahead, every row is read directly.
    this.#canReadAhead = first !== undefined
  }

  #waitsFor(cell: number): boolean {
    if (!this.#mayWait || this.#space.isCached(cell) || !this.#wantsValue(cell) || this.#isFull) return false
    const row = this.#overflows(cell) ? 0 : this.#space.rowToRead(cell)
    if (row === 0 || this.#fetched?.has(row) || row === this.#awaitedRow) return false
    this.#awaitedRow = row
    return (this.needsDisk = true)
  }

  /** The stored rows of the next values, up to the end of the page. */
  #nextRows(): Set<number> {
    const rows = new Set<number>()
    const { limit } = this.#query
    let [wanted, keys, bytes] = [limit > 0 ? limit - this.#entries.length : Infinity, 0, 0]
    let { room } = this.#entries
    for (const cells of this.#candidates(this.#remaining!)) {
      for (const cell of cells) {
        if (wanted === 0 || ++keys > AHEAD_KEYS || bytes >= AHEAD_BYTES) return rows
        if (!this.#wantsValue(cell)) continue
        wanted--
        room -= this.#space.size(cell)
        if (room < 0 && rows.size > 0) return rows
        const row = this.#space.rowToRead(cell)
        if (row === 0 || rows.has(row)) continue
        rows.add(row)
        bytes += Math.max(ROW_BYTES, this.#space.size(cell))
      }
    }
    return rows
  }

  /** True if the response includes the key's newest value. */
  #wantsValue(cell: number): boolean {
    if (this.#space.revision(cell) > this.#revision || this.#space.isDeleted(cell)) return false
    return this.#newestMatches(cell) && this.#commonPrefixOf(cell) === undefined
  }

  /** Collects entries until the budget is spent, or until the next keys are folded into a common prefix. */
  #collect(range: KeyRange): void {
    const { reverse } = this.#query
    let isFirst = true
    for (const cells of this.#candidates(range)) {
      for (const cell of cells) {
        const location = this.#locationOf(cell)
        if (location === undefined || (!isFirst && this.#budget < 0) || this.#waitsFor(cell)) {
          // Resume at this key.
          const key = this.#space.key(cell)
          this.#remaining = reverse ? { ...range, to: keyAfter(key) } : { ...range, from: key }
          return
        }
        isFirst = false
        if (!this.#existed(cell, location)) continue
        const commonPrefix = this.#commonPrefixOf(cell)
        const fits =
          commonPrefix === undefined ? this.#add(cell, location) : this.#addCommonPrefix(commonPrefix)
        if (fits && commonPrefix === undefined) continue
        this.#more = !fits
        this.#remaining = fits ? rangeAfter(range, commonPrefix!, reverse) : undefined
        return
      }
    }
    this.#remaining = undefined
  }

  /** The cells that may match the query, in the requested order. */
  #candidates(range: KeyRange): Iterable<Uint32Array> {
    const { reverse, delimiter, minCreateRevision: min, maxCreateRevision: max } = this.#query
    // A common prefix is listed regardless of the revisions of its keys.
    const isByCreation = max > 0 && delimiter.length === 0 && this.#isLatest
    const isReader = this.#query.omitsReaders ? (cell: number) => this.#isReader(cell) : undefined
    const cells = isByCreation ? this.#space.createdWithin(range, min, max, isReader) : undefined
    if (cells !== undefined) return [reverse ? cells.reverse() : cells]
    return this.#space.within(range, reverse, !this.#isLatest)
  }

  #addCommonPrefix(name: Buffer): boolean {
    return !this.#isFull && this.#entries.add(NO_VALUE, 0, 0, 0, 0n, name)
  }

  /** Adds the entry of a key that existed, if it matches the query. Returns false if there is no room for it. */
  #add(cell: number, location: number): boolean {
    const { keysOnly } = this.#query
    if (location === NEWEST) {
      if (!this.#newestMatches(cell)) return true
      if (this.#query.omitsReaders && this.#omitsNewest(cell)) return true
      if (this.#isFull || (!keysOnly && this.#overflows(cell))) return false
      if (!keysOnly) this.#budget -= this.#space.size(cell) + (this.#space.isCached(cell) ? 0 : ROW_BYTES)
      return this.#space.encode(cell, keysOnly, this.#entries, this.#fetched)
    }
    const known = this.#known?.get(this.#space.changeId(location))
    const isEnough =
      known !== undefined && (keysOnly || !this.#matches(known.createRevision, known.modRevision))
    const entry = isEnough ? known : entryOf(this.#space.changeAt(location))
    this.#budget -= ROW_BYTES + entry.value.length
    if (entry.value.length > ROW_BYTES)
      this.#known?.set(this.#space.changeId(location), {
        ...entry,
        key: Buffer.from(entry.key),
        value: NO_VALUE,
      })
    if (!this.#matches(entry.createRevision, entry.modRevision)) return true
    if (this.#omitsReaderOf(entry.createRevision) && isSharedValue(entry.value)) return true
    return !this.#isFull && this.#entries.addEntry(entry, keysOnly)
  }

  #omitsNewest(cell: number): boolean {
    if (!this.#omitsReaderOf(this.#space.metadata(cell).createRevision)) return false
    if (!this.#space.isCached(cell)) this.#budget -= ROW_BYTES
    return this.#isReader(cell)
  }

  #omitsReaderOf(createRevision: number): boolean {
    return this.#query.omitsReaders === true && createRevision < this.#query.maxCreateRevision
  }

  /** True if a key's newest value is that of a shared lock. */
  #isReader(cell: number): boolean {
    const valueBytes = this.#space.size(cell) - this.#space.size(cell, true)
    return (
      valueBytes === SHARED_VALUE.length && isSharedValue(this.#space.value(cell, 'range', this.#fetched))
    )
  }

  /** True if the query's limit has been reached. A further match only shows that there are more. */
  get #isFull(): boolean {
    return this.#query.limit > 0 && this.#entries.length === this.#query.limit
  }

  #existed(cell: number, location: number): boolean {
    return location === NEWEST ? !this.#space.isDeleted(cell) : this.#space.exists(location)
  }

  /** The common prefix that this key is folded into, or undefined if it is not folded. */
  #commonPrefixOf(cell: number): Buffer | undefined {
    const { delimiter, foldAfter } = this.#query
    if (delimiter.length === 0) return undefined
    const key = this.#space.key(cell)
    const at = key.indexOf(delimiter, foldAfter)
    return at < 0 ? undefined : key.subarray(0, at + delimiter.length)
  }

  /** True if a key's newest value is sure not to fit in the page, so that it need not be read. */
  #overflows(cell: number): boolean {
    return this.#entries.length > 0 && this.#space.size(cell) > this.#entries.room
  }

  #newestMatches(cell: number): boolean {
    const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = this.#query
    if (minModRevision + maxModRevision + minCreateRevision + maxCreateRevision === 0) return true
    const { createRevision, modRevision } = this.#space.metadata(cell)
    return this.#matches(createRevision, modRevision)
  }

  #matches(createRevision: number, modRevision: number): boolean {
    const { minModRevision, maxModRevision, minCreateRevision, maxCreateRevision } = this.#query
    return (
      modRevision >= minModRevision &&
      (maxModRevision === 0 || modRevision <= maxModRevision) &&
      createRevision >= minCreateRevision &&
      (maxCreateRevision === 0 || createRevision <= maxCreateRevision)
    )
  }

  /** Counts keys until the budget is spent. */
  #countKeys(range: KeyRange): void {
    this.#toCount = undefined
    if (this.#isLatest) {
      this.#count += this.#space.count(range.from, range.to)
      return
    }
    let isFirst = true
    for (const [known, cells] of this.#space.countAt(range, this.#revision)) {
      this.#count += known
      for (const cell of cells) {
        const location = this.#locationOf(cell)
        if (location === undefined || (!isFirst && this.#budget < 0)) {
          this.#toCount = this.#space.key(cell)
          return
        }
        isFirst = false
        if (this.#existed(cell, location)) this.#count++
      }
    }
  }

  /** True if the revision is still the store's latest, and no entry has begun to change it, so no history has to be searched. */
  get #isLatest(): boolean {
    return this.#revision === this.#store.revision && this.#store.isBusy !== true
  }

  /**
   * The location of the change that was current for a key at the revision: 0 if there was none, or undefined if the
   * search needs more steps.
   */
  #locationOf(cell: number): number | undefined {
    this.#budget -= KEY_BYTES
    if (this.#space.revision(cell) <= this.#revision) return NEWEST
    this.#budget -= STEP_BYTES
    this.#search ??= this.#space.searchHistory(cell, this.#revision)
    const found = this.#search.step()
    if (found !== undefined) this.#search = undefined
    return found
  }
}

/** The rest of a range after a common prefix. */
function rangeAfter({ from, to }: KeyRange, commonPrefix: Buffer, reverse: boolean): KeyRange | undefined {
  if (reverse) return { from, to: commonPrefix }
  const end = prefixEnd(commonPrefix)
  return end === undefined ? undefined : { from: end, to }
}
