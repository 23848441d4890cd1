import type { LeaseStatus } from './leases.ts'
import {
  bool,
  bytes,
  type Fields,
  message,
  type MessageType,
  optional,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import { NO_BYTES } from '../encoding/protobuf.ts'
import type { AccessTable } from '../access/access-control.ts'
import type { TimesResult } from './times.ts'

/** The keys in [from, to), in byte order. Without `to`, there is no upper bound. */
export interface KeyRange {
  readonly from: Uint8Array
  readonly to: Uint8Array | undefined
}

/** The parameters of a range read. */
export interface RangeQuery extends KeyRange {
  /** The maximum number of entries; 0: as many as fit in a response. */
  readonly limit: number
  /** Returns keys in descending order. */
  readonly reverse: boolean
  /** Omits the values. */
  readonly keysOnly: boolean
  /** Returns only the number of keys in the range, without entries. */
  readonly countOnly: boolean
  /** Also returns the number of keys in the whole range, regardless of the limit. */
  readonly total: boolean
  /**
   * If not empty, keys that contain it after their first `foldAfter` bytes are folded: keys with the same prefix, up
   * to and including the delimiter, become one entry with that prefix as its key, version 0 and no value.
   */
  readonly delimiter: Uint8Array
  readonly foldAfter: number
  /** Omits entries last changed before `minModRevision` or after `maxModRevision`; 0: no bound. */
  readonly minModRevision: number
  readonly maxModRevision: number
  /** The same for the revision that created the key. */
  readonly minCreateRevision: number
  readonly maxCreateRevision: number
  /**
   * For a single-key range: returns all of its readable changes, newest first, instead of only the latest. A deletion
   * has version 0 and no value.
   */
  readonly changes: boolean
  /**
   * Omits the readers of a shared lock that were created before `maxCreateRevision`. Transactions ignore it.
   */
  readonly omitsReaders?: boolean | undefined
}

/** The parameters that a step of a transaction has too. */
export type StepQuery = Omit<RangeQuery, 'omitsReaders'>

/** The fields of a read response other than its entries. */
export interface ReadExtras {
  /** There are more entries after the last one. */
  readonly more: boolean
  /** The number of keys in the whole range; 0 unless requested. */
  readonly count: number
  /** One for each lease, if leases were requested. */
  readonly leases?: readonly LeaseStatus[] | undefined
  /** All users and roles, if requested. */
  readonly rights?: AccessTable | undefined
  readonly times?: TimesResult | undefined
}

/** A query for all entries of a range, to use as defaults. */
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

/** True if a range can contain only one key. */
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

export const RANGE_QUERY: Fields<StepQuery> = Object.freeze({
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

export const rangeQuery: MessageType<RangeQuery> = message<RangeQuery>({
  ...RANGE_QUERY,
  omitsReaders: [16, unlessZero(bool)],
})
