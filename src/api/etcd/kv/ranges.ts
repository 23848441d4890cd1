import { keyAfter, type KeyRange, type RangeQuery } from '../../../wire/keys/range.ts'
import type { KeyEntry } from '../../../wire/types.ts'
import { NO_BYTES } from '../../../wire/encoding/protobuf.ts'
import { errors } from '../errors.ts'
import type { EtcdRange, RangeRequest } from '../messages.ts'
import type { Part } from '../read-job.ts'

/** Values of the `SortOrder` and `SortTarget` enums. */
const NONE = 0
const DESCEND = 2
const KEY = 0

/** Comparators, indexed by `SortTarget`. */
const COMPARATORS: readonly ((a: KeyEntry, b: KeyEntry) => number)[] = [
  (a, b) => Buffer.compare(a.key, b.key),
  (a, b) => a.version - b.version,
  (a, b) => a.createRevision - b.createRevision,
  (a, b) => a.modRevision - b.modRevision,
  (a, b) => Buffer.compare(a.value, b.value),
]

/** Converts etcd's `key` and `range_end` to a key range. */
export function keyRangeOf({ key, range_end: end }: EtcdRange): KeyRange {
  if (end.length === 0) return { from: key, to: keyAfter(key) }
  if (end.length === 1 && end[0] === 0) return { from: key, to: undefined }
  // In etcd, a range that ends before it starts is empty.
  return { from: key, to: Buffer.compare(key, end) > 0 ? key : end }
}

/** A plan for reading a range: the store query, and the post-processing of its entries. */
export interface RangePlan {
  readonly query: RangeQuery
  /** Sorts all entries before the limit is applied. Undefined if the store already returns them in order. */
  readonly sort: ((a: KeyEntry, b: KeyEntry) => number) | undefined
  /** Maximum number of entries to return; 0 for no limit. */
  readonly limit: number
  readonly keysOnly: boolean
  readonly isDescending: boolean
}

/** The encoded entries of a RangeResponse, and the values of its other fields. */
export interface RangeParts {
  readonly revision: number
  readonly parts: readonly Part[]
  readonly more: boolean
  readonly count: number
}

/** True if the query asks the store for a count. Otherwise, the response contains all of the keys. */
export function isCounted({ query }: RangePlan): boolean {
  return query.total || query.countOnly
}

/** The result of reading all or part of a range. */
export interface RangeRead<Entries> {
  readonly revision: number
  readonly entries: Entries
  /** The number of entries. */
  readonly length: number
  readonly lastKey: Uint8Array | undefined
  readonly more: boolean
  /** The number of keys in the whole range; 0 unless requested. */
  readonly count: number
}

/** Plans a range read. Throws EtcdError if the request is invalid. */
export function planOf(request: RangeRequest): RangePlan {
  const { sort_order: order, sort_target: target, keys_only: keysOnly } = request
  if (request.key.length === 0) throw errors.emptyKey
  if (order < NONE || order > DESCEND || COMPARATORS[target] === undefined) throw errors.invalidSortOption
  const limit = uint(request.limit)
  const isReverse = target === KEY && order === DESCEND
  const compare = target === KEY ? undefined : COMPARATORS[target]
  const { from, to } = keyRangeOf(request)
  // A negative maximum matches nothing.
  const matchesNothing = isNegative(request.max_mod_revision) || isNegative(request.max_create_revision)
  const minModRevision = matchesNothing ? Number.MAX_SAFE_INTEGER : uint(request.min_mod_revision)
  const maxModRevision = uint(request.max_mod_revision)
  const minCreateRevision = uint(request.min_create_revision)
  const maxCreateRevision = uint(request.max_create_revision)
  const isFiltered = minModRevision + maxModRevision + minCreateRevision + maxCreateRevision > 0
  return {
    // Avoid spread here: V8 takes about a microsecond for each property that follows one.
    query: {
      from,
      to,
      limit: compare === undefined ? limit : 0,
      reverse: isReverse,
      // Sorting by value requires reading the values.
      keysOnly: keysOnly && compare !== COMPARATORS[4],
      countOnly: request.count_only,
      // Otherwise, the count is the number of entries returned.
      total: limit > 0 || isFiltered,
      delimiter: NO_BYTES,
      minModRevision,
      maxModRevision,
      minCreateRevision,
      maxCreateRevision,
      foldAfter: 0,
      changes: false,
    },
    sort: compare && (order === DESCEND ? (a, b) => compare(b, a) : compare),
    limit,
    keysOnly,
    isDescending: order === DESCEND,
  }
}

/** Sorts the entries and applies the limit. */
export function sortAndLimit(
  { sort, limit, keysOnly }: RangePlan,
  entries: readonly KeyEntry[],
): { readonly entries: readonly KeyEntry[]; readonly more: boolean } {
  const sorted = sort === undefined ? entries : [...entries].sort(sort)
  const more = limit > 0 && sorted.length > limit
  const selected = more ? sorted.slice(0, limit) : sorted
  return { entries: keysOnly ? selected.map((entry) => ({ ...entry, value: NO_BYTES })) : selected, more }
}

function isNegative(text: string): boolean {
  return text.startsWith('-')
}

/** Parses a 64-bit number for which only positive values matter, clamping it between 0 and the largest safe integer. */
export function uint(text: string): number {
  return Math.min(Math.max(0, Number(text)), Number.MAX_SAFE_INTEGER)
}
