import { keyAfter, type KeyRange, type RangeQuery } from '../../wire/range.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { NO_BYTES } from '../../wire/protobuf.ts'
import { errors } from '../errors.ts'
import type { EtcdRange, RangeRequest } from '../messages.ts'
import type { Part } from '../read-job.ts'

/** The numbers of `SortOrder` and `SortTarget`. */
const NONE = 0
const DESCEND = 2
const KEY = 0

/** The ways to compare entries, in the order of `SortTarget`. */
const TARGETS: readonly ((a: KeyEntry, b: KeyEntry) => number)[] = [
  (a, b) => Buffer.compare(a.key, b.key),
  (a, b) => a.version - b.version,
  (a, b) => a.createRevision - b.createRevision,
  (a, b) => a.modRevision - b.modRevision,
  (a, b) => Buffer.compare(a.value, b.value),
]

/** The range of keys that etcd's two fields mean. */
export function keyRangeOf({ key, range_end: end }: EtcdRange): KeyRange {
  if (end.length === 0) return { from: key, to: keyAfter(key) }
  if (end.length === 1 && end[0] === 0) return { from: key, to: undefined }
  // etcd finds nothing where a range ends before it begins.
  return { from: key, to: Buffer.compare(key, end) > 0 ? key : end }
}

/** A plan to read a range: what the store does, and what is left to do with the entries. */
export interface RangePlan {
  readonly query: RangeQuery
  /** Sorts all entries, which are then cut to the limit. Undefined if the store returns them in the right order. */
  readonly sort: ((a: KeyEntry, b: KeyEntry) => number) | undefined
  /** The most entries of the answer; 0: all. */
  readonly limit: number
  readonly keysOnly: boolean
  readonly isDescending: boolean
}

/** The entries of a RangeResponse, encoded, and what its other fields say. */
export interface RangeParts {
  readonly revision: number
  readonly parts: readonly Part[]
  readonly more: boolean
  readonly count: number
}

/** True if the store was asked for the number of keys. Otherwise all of them are in the answer. */
export function isCounted({ query }: RangePlan): boolean {
  return query.total || query.countOnly
}

/** The answer to a read of a range, or of a part of it. */
export interface RangeRead<Entries> {
  readonly revision: number
  readonly entries: Entries
  /** The number of entries. */
  readonly length: number
  readonly lastKey: Uint8Array | undefined
  readonly more: boolean
  /** The number of keys in the whole range; 0 if it was not asked for. */
  readonly count: number
}

/** Plans the reading of a range. Throws EtcdError if the request makes no sense. */
export function planOf(request: RangeRequest): RangePlan {
  const { sort_order: order, sort_target: target, keys_only: keysOnly } = request
  if (request.key.length === 0) throw errors.emptyKey
  if (order < NONE || order > DESCEND || TARGETS[target] === undefined) throw errors.invalidSortOption
  const limit = uint(request.limit)
  const isReverse = target === KEY && order === DESCEND
  const compare = target === KEY ? undefined : TARGETS[target]
  const { from, to } = keyRangeOf(request)
  // No revision is below 0.
  const isVoid = isBelowZero(request.max_mod_revision) || isBelowZero(request.max_create_revision)
  const minModRevision = isVoid ? Number.MAX_SAFE_INTEGER : uint(request.min_mod_revision)
  const maxModRevision = uint(request.max_mod_revision)
  const minCreateRevision = uint(request.min_create_revision)
  const maxCreateRevision = uint(request.max_create_revision)
  const isFiltered = minModRevision + maxModRevision + minCreateRevision + maxCreateRevision > 0
  return {
    // No spread here: V8 takes a microsecond for each property that follows one.
    query: {
      from,
      to,
      limit: compare === undefined ? limit : 0,
      reverse: isReverse,
      // Values that are sorted by have to be read.
      keysOnly: keysOnly && compare !== TARGETS[4],
      countOnly: request.count_only,
      // Otherwise, the entries are counted.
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

/** Sorts entries and cuts them to the limit. */
export function arranged(
  { sort, limit, keysOnly }: RangePlan,
  entries: readonly KeyEntry[],
): { readonly entries: readonly KeyEntry[]; readonly more: boolean } {
  const sorted = sort === undefined ? entries : [...entries].sort(sort)
  const more = limit > 0 && sorted.length > limit
  const chosen = more ? sorted.slice(0, limit) : sorted
  return { entries: keysOnly ? chosen.map((entry) => ({ ...entry, value: NO_BYTES })) : chosen, more }
}

function isBelowZero(given: string): boolean {
  return given.startsWith('-')
}

/** A number of 64 bits that has a meaning only above 0. What no store reaches is the largest safe number. */
export function uint(given: string): number {
  return Math.min(Math.max(0, Number(given)), Number.MAX_SAFE_INTEGER)
}
