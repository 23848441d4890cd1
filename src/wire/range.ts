import type { LeaseStatus } from './leases.ts'
import { bool, bytes, type Fields, message, type MessageType, optional, uint } from './codec.ts'
import { NO_BYTES } from './protobuf.ts'
import type { RightsTable } from './rights.ts'

/** All keys from `from` on and before `to`, in the order of their bytes. Without `to`, to the end. */
export interface KeyRange {
  readonly from: Uint8Array
  readonly to: Uint8Array | undefined
}

/** The question of a read of a range. */
export interface RangeQuery extends KeyRange {
  /** The most entries; 0: as many as fit into an answer. */
  readonly limit: number
  /** Begins at the end of the range. */
  readonly reverse: boolean
  /** Leaves the values out. */
  readonly keysOnly: boolean
  /** Answers only with how many keys the range has, without entries. */
  readonly countOnly: boolean
  /** Also answers with how many keys the whole range has, whatever the limit is. */
  readonly total: boolean
  /**
   * Not empty: keys that have it after their first `foldAfter` bytes are folded. All that are the same up to its end become
   * one entry with this common part as its key, version 0 and no value.
   */
  readonly delimiter: Uint8Array
  readonly foldAfter: number
  /** Leaves out entries whose last change was before this revision, or after the other; 0: no bound. */
  readonly minModRevision: number
  readonly maxModRevision: number
  /** The same for the revision that created the key. */
  readonly minCreateRevision: number
  readonly maxCreateRevision: number
  /**
   * The range is a single key. Answers with all of its changes that can still be read, the newest first, instead of the last
   * one. A deletion has version 0 and no value.
   */
  readonly changes: boolean
}

/** The part of an answer that is not its entries. */
export interface RangeRest {
  /** There are more entries after the last one. */
  readonly more: boolean
  /** The number of keys in the whole range; 0 if it was not asked for. */
  readonly count: number
  /** One for each lease, if leases were asked for. */
  readonly leases?: readonly LeaseStatus[] | undefined
  /** All users and roles, if they were asked for. */
  readonly rights?: RightsTable | undefined
}

/** A query for all entries of a range, to be changed as needed. */
export const WHOLE_RANGE: Omit<RangeQuery, 'from' | 'to'> = Object.freeze({
  limit: 0,
  reverse: false,
  keysOnly: false,
  countOnly: false,
  total: false,
  delimiter: NO_BYTES,
  foldAfter: 0,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
  changes: false,
})

/** The smallest key after a key. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1)
  next.set(key)
  return next
}

/** True if a range has room for one key only. */
export function isSingleKey({ from, to }: KeyRange): boolean {
  if (to?.length !== from.length + 1 || to[from.length] !== 0) return false
  for (let i = 0; i < from.length; i++) if (from[i] !== to[i]) return false
  return true
}

/** The smallest key that is greater than every key with this prefix; undefined if there is none. */
export function prefixEnd(prefix: Uint8Array): Uint8Array | undefined {
  let length = prefix.length
  while (length > 0 && prefix[length - 1] === 0xff) length--
  if (length === 0) return undefined
  const end = Uint8Array.from(prefix.subarray(0, length))
  end[length - 1]!++
  return end
}

/** The fields of a RangeQuery. */
export const RANGE_QUERY: Fields<RangeQuery> = Object.freeze({
  from: [1, bytes],
  to: [2, optional(bytes)],
  limit: [3, uint],
  reverse: [4, bool],
  keysOnly: [5, bool],
  countOnly: [6, bool],
  total: [7, bool],
  delimiter: [8, bytes],
  minModRevision: [9, uint],
  maxModRevision: [10, uint],
  minCreateRevision: [11, uint],
  maxCreateRevision: [12, uint],
  foldAfter: [13, uint],
  changes: [14, bool],
} as const)

export const rangeQuery: MessageType<RangeQuery> = message(RANGE_QUERY)
