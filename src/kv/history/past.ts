import { type ErrorDetail, invalid, refusal, refusalFor } from '../../wire/errors/error-detail.ts'
import { responseTooLarge, futureRevision, ResponseSize } from '../../wire/keys/reads.ts'
import type { HistorySearch } from '../index/undo-log.ts'
import type { KeySpace } from '../key-space.ts'
import { entryOf } from '../rows/change.ts'
import type { KeyEntry, PastRead, StateMachine } from '../types.ts'
import { shareableCopy } from '../../wire/encoding/vector-writer.ts'

/** The cost of a search step and of reading a row, in bytes of the read budget. */
const STEP_BYTES = 8 * 1024
const ROW_BYTES = 16 * 1024

/** Determines which revisions can be read. */
export type StoreRevisions = Pick<StateMachine, 'revision' | 'compactedRevision' | 'lineage'> &
  Partial<Pick<StateMachine, 'isBusy'>>

/** Reads keys as of a revision. The past cannot change, so the read may span several event loop turns. */
export class PastReader implements PastRead {
  readonly #store: StoreRevisions
  readonly #space: KeySpace
  readonly #keys: readonly Uint8Array[]
  readonly #revision: number
  readonly #maxBytes: number
  readonly #found: (KeyEntry | undefined)[] = []
  readonly #size: ResponseSize
  /** The search for the next key, if one is in progress. */
  #search: HistorySearch | undefined

  /** @param maxBytes the maximum response size, in bytes */
  constructor(
    store: StoreRevisions,
    space: KeySpace,
    keys: readonly Uint8Array[],
    revision: number,
    maxBytes: number,
  ) {
    this.#store = store
    this.#space = space
    this.#keys = keys
    this.#revision = revision
    this.#maxBytes = maxBytes
    this.#size = new ResponseSize(revision, maxBytes)
  }

  advance(maxBytes: number): readonly (KeyEntry | undefined)[] | ErrorDetail | undefined {
    const refusal = pastRefusal(this.#store, this.#revision)
    if (refusal !== undefined) return refusal
    for (let bytes = 0; this.#found.length < this.#keys.length;) {
      // The first step is free: most reads are for a single key that has changed only a few times since.
      if (bytes > 0 && bytes >= maxBytes) return undefined
      const key = this.#keys[this.#found.length]!
      this.#search ??= this.#space.searchHistory(this.#space.findAny(key), this.#revision)
      const location = this.#search.step()
      bytes += STEP_BYTES
      if (location === undefined) continue
      const found = location === 0 ? undefined : this.#entry(key, location)
      this.#search = undefined
      if (!this.#size.fits(found)) return invalid(responseTooLarge(this.#maxBytes))
      bytes += ROW_BYTES + (found?.value.length ?? 0)
      this.#found.push(found)
    }
    return this.#found
  }

  #entry(key: Uint8Array, location: number): KeyEntry | undefined {
    const change = this.#space.changeAt(location)
    return change.value && { ...entryOf(change), key, value: shareableCopy(change.value) }
  }
}

/** Returns a refusal if a revision cannot be read, or undefined if it can. */
export function pastRefusal(
  { revision, compactedRevision, lineage }: StoreRevisions,
  requested: number,
): ErrorDetail | undefined {
  const oldestRevision = lineage.beyondGap(compactedRevision)
  if (requested < compactedRevision) {
    const message = `revision ${requested} has been compacted: the oldest available revision is ${oldestRevision}`
    return { ...refusal('COMPACTED', message), oldestRevision }
  }
  const readable = lineage.beyondGap(requested)
  if (readable !== requested)
    return { ...refusal('COMPACTED', notInheritedMessage(requested, readable)), oldestRevision: readable }
  return requested <= revision
    ? undefined
    : refusalFor('FUTURE_REVISION', futureRevision(requested, revision))
}

/**
 * The message for a revision that falls in a gap of the lineage.
 *
 * @param next the first revision after the gap
 */
export function notInheritedMessage(revision: number, next: number): string {
  return (
    `revision ${revision} is not available: this cluster inherited another cluster's state without that revision, ` +
    `and continues from revision ${next}. Read the keys again`
  )
}
