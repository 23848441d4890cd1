import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { optionalUintSize } from '../../wire/encoding/protobuf.ts'
import { EncodedEntries, RESPONSE_OVERHEAD_BYTES } from '../../wire/keys/reads.ts'
import type { RangeQuery } from '../../wire/keys/range.ts'
import type { HistorySearch } from '../index/undo-log.ts'
import type { KeySpace } from '../key-space.ts'
import { entryOf } from '../rows/change.ts'
import type { RangeReadResult, RangeRead } from '../types.ts'
import { pastRefusal, type StoreRevisions } from './past.ts'

/** The cost of a search step and of reading a row, in bytes of the read budget. */
const STEP_BYTES = 8 * 1024
const ROW_BYTES = 8 * 1024

/**
 * Reads all available changes of one key, from the newest back to the one that was current at the compaction. A
 * deletion has version 0. The read may span several event loop turns, and ends early if history is compacted in the
 * meantime.
 */
export class KeyHistoryReader implements RangeRead {
  readonly #store: StoreRevisions
  readonly #space: KeySpace
  readonly #query: RangeQuery
  readonly #revision: number
  readonly #entries: EncodedEntries
  /** The next change to return is the one that was current at this revision. */
  #next: number
  #search: HistorySearch | undefined
  /** The compacted revision when the search started. Another compaction may remove the key. */
  #compacted = 0

  /**
   * @param query its range starts with the key; its modRevision bounds and its limit apply
   * @param revision the newest revision to return
   * @param maxBytes the maximum response size, in bytes
   */
  constructor(store: StoreRevisions, space: KeySpace, query: RangeQuery, revision: number, maxBytes: number) {
    this.#store = store
    this.#space = space
    this.#query = query
    this.#revision = revision
    this.#next = query.maxModRevision === 0 ? revision : Math.min(revision, query.maxModRevision)
    this.#entries = new EncodedEntries(maxBytes - RESPONSE_OVERHEAD_BYTES - optionalUintSize(revision))
  }

  advance(maxBytes: number): RangeReadResult | ErrorDetail | undefined {
    const refusal = pastRefusal(this.#store, this.#revision)
    if (refusal !== undefined) return refusal
    const { compactedRevision } = this.#store
    if (this.#compacted !== compactedRevision) this.#search = undefined
    this.#compacted = compactedRevision
    const oldest = Math.max(compactedRevision, this.#query.minModRevision)
    for (let budget = maxBytes; this.#next >= oldest;) {
      if (budget < 0) return undefined
      budget -= STEP_BYTES
      this.#search ??= this.#space.searchHistory(this.#space.findAny(this.#query.from), this.#next)
      const location = this.#search.step()
      if (location === undefined) continue
      if (location === 0) break
      const change = this.#space.changeAt(location)
      const { revision, value } = change
      const isKept =
        revision >= this.#query.minModRevision && (value !== undefined || revision > compactedRevision)
      if (!isKept) break
      budget -= ROW_BYTES + (value?.length ?? 0)
      const isFull = this.#query.limit > 0 && this.#entries.length === this.#query.limit
      if (isFull || !this.#entries.addEntry(entryOf(change), this.#query.keysOnly)) return this.#result(true)
      this.#next = revision - 1
      this.#search.retarget(this.#next)
    }
    return this.#result(false)
  }

  #result(more: boolean): RangeReadResult {
    return { revision: this.#revision, entries: this.#entries, rest: { more, count: 0 } }
  }
}
