import { types } from 'node:util'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import { keyAfter, prefixEnd, type KeyRange, type RangeQuery } from '../../wire/keys/range.ts'
import type { ReadResult } from '../../wire/keys/reads.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { type Bytes, checkOptions, lookupKey, type ReadOptions, type SizeLimits } from '../calls/arguments.ts'
import { InvalidArgumentError } from '../../common/errors.ts'
import type { PAGE_SIZER, PageSizer } from './page-growth.ts'

/** @internal */
export { keyAfter } from '../../wire/keys/range.ts'
/** @internal */
export { keyString } from '../../wire/keys/transaction.ts'

/**
 * A single key, all keys with a prefix, or the keys from `from` (inclusive) to `to` (exclusive). Either bound is
 * optional. Reads and watches also accept a prefix with bounds, and a bound that is undefined; deletes do not.
 */
export type Range =
  | { readonly key: Bytes }
  | { readonly prefix: Bytes }
  | { readonly from?: Bytes | undefined; readonly to?: Bytes | undefined }

export interface ScanOptions extends ReadOptions {
  /** Maximum number of entries. Default: all. */
  readonly limit?: number | undefined
  /** Continue after this key, which ended the previous page. With `reverse`, that is before it. Empty means none. */
  readonly after?: Bytes | undefined
  /** Start with the last key. */
  readonly reverse?: boolean | undefined
  /** Leave all values empty. */
  readonly keysOnly?: boolean | undefined
  /** Maximum number of entries per request. Default: 1000. */
  readonly pageSize?: number | undefined
  /** @internal */
  readonly [PAGE_SIZER]?: PageSizer
}

export const RANGE_FIELDS = ['key', 'prefix', 'from', 'to'] as const

type RangeFields = { readonly [Name in (typeof RANGE_FIELDS)[number]]?: Bytes | undefined }

/**
 * Validates a range and copies its keys. An undefined variable must not select all keys, so the range needs a field that
 * is set, unless it has passed through `rangeToRead`. Throws InvalidArgumentError.
 */
export function keyRange(range: Range, limits: SizeLimits): KeyRange {
  if (typeof range !== 'object' || range === null)
    throw new InvalidArgumentError('a range must be { key }, { prefix } or { from, to }')
  const { key, prefix, from, to } = checkOptions(range, new Set<string>(RANGE_FIELDS)) as RangeFields
  assertDefined(range, 'prefix')
  const hasBounds = from !== undefined || to !== undefined
  const forms = [key !== undefined, prefix !== undefined, hasBounds].filter(Boolean).length
  if (forms === 0)
    throw new InvalidArgumentError("specify `key`, `prefix`, `from` or `to`; use { prefix: '' } for all keys")
  if (forms > 1)
    throw new InvalidArgumentError('a range must be only one of { key }, { prefix } or { from, to }')
  if (key !== undefined) {
    const singleKey = lookupKey(key, limits)
    return { from: singleKey, to: keyAfter(singleKey) }
  }
  if (prefix !== undefined) {
    const start = boundBytes(prefix, limits)
    return { from: start, to: prefixEnd(start) }
  }
  const result = {
    from: from === undefined ? NO_BYTES : boundBytes(from, limits),
    to: to === undefined ? undefined : boundBytes(to, limits),
  }
  if (result.to !== undefined && Buffer.compare(result.from, result.to) > 0)
    throw new InvalidArgumentError('invalid range: `to` must not be before `from`')
  return result
}

/** A delete or a permission must not reach further because a variable is undefined. Throws InvalidArgumentError. */
export function rangeToChange(range: Range): Range {
  if (typeof range !== 'object' || range === null) return range
  assertDefined(range, 'from')
  assertDefined(range, 'to')
  return range
}

function assertDefined(range: RangeFields, field: 'prefix' | 'from' | 'to'): void {
  if (!(field in range) || range[field] !== undefined) return
  const advice = field === 'prefix' ? "use { prefix: '' } for all keys" : 'omit it for an open end'
  throw new InvalidArgumentError(`\`${field}\` is undefined; if that is intended, ${advice}`)
}

/** In a read, the bounds are optional filters, so that a first page needs no special case. Throws InvalidArgumentError. */
export function rangeToRead(range: Range, limits: SizeLimits): Range {
  if (typeof range !== 'object' || range === null) return range
  const fields: RangeFields = range
  assertDefined(fields, 'prefix')
  const { prefix, ...bounds } = fields
  if (prefix !== undefined && (bounds.from ?? bounds.to) !== undefined)
    return intersection(keyRange({ prefix }, limits), keyRange(bounds, limits))
  if (RANGE_FIELDS.some((name) => fields[name] !== undefined)) return range
  return 'key' in range ? range : { ...range, prefix: '' }
}

/**
 * Returns the part of a range that follows a key, in the order of a scan. Throws InvalidArgumentError.
 *
 * @param folderOf returns the folder of a listing that contains the key, if any. All of it is skipped
 */
export function rangeAfterKey(
  range: Range,
  { after, reverse }: Pick<ScanOptions, 'after' | 'reverse'>,
  limits: SizeLimits,
  folderOf?: (key: Buffer) => Uint8Array | undefined,
): Range {
  const key = after === undefined ? NO_BYTES : boundBytes(after, limits)
  if (key.length === 0) return range
  const folder = folderOf?.(Buffer.from(key))
  const next = folder === undefined ? keyAfter(key) : prefixEnd(folder)
  const rest = reverse
    ? { from: NO_BYTES, to: folder ?? key }
    : { from: next ?? key, to: next ? undefined : key }
  return intersection(keyRange(range, limits), rest)
}

function intersection(one: KeyRange, other: KeyRange): KeyRange {
  const from = Buffer.compare(one.from, other.from) > 0 ? one.from : other.from
  const [to] = [one.to, other.to].filter((end) => end !== undefined).sort((a, b) => Buffer.compare(a, b))
  if (to === undefined || Buffer.compare(from, to) <= 0) return { from, to }
  // Stay within the first range, which may be all that the user can read.
  return { from: one.from, to: one.from }
}

/** An empty bound is valid: it sorts before every key. */
function boundBytes(bytes: Bytes, limits: SizeLimits): Uint8Array {
  const isEmpty = bytes === '' || (types.isUint8Array(bytes) && bytes.length === 0)
  return isEmpty ? NO_BYTES : lookupKey(bytes, limits)
}

/** The source of the pages of a scan. */
export interface PageSource {
  /** Reads one page of a range at a revision (0 for the latest). */
  read(query: RangeQuery, revision: number, isFirst: boolean): Promise<ReadResult>
  /** Throws once the call is aborted, or the client is closed. */
  assertActive(): void
}

/**
 * The entries in a range, read page by page at a single revision. One page is prefetched while the caller processes
 * the current one. Leaving the loop ends the scan. After an abort, it yields nothing more, and rejects.
 */
export class PagedScan<Item> implements AsyncIterable<Item> {
  readonly #source: PageSource
  readonly #query: RangeQuery
  readonly #limit: number
  readonly #convert: (entry: KeyEntry) => Item
  readonly #sizer: PageSizer | undefined
  #revision: number

  /**
   * @param query its `limit` is the page size
   * @param limit the maximum number of entries across all pages
   * @param revision 0 for the latest
   * @internal
   */
  constructor(
    source: PageSource,
    query: RangeQuery,
    limit: number,
    revision: number,
    convert: (entry: KeyEntry) => Item,
    sizer?: PageSizer,
  ) {
    this.#sizer = sizer
    this.#source = source
    this.#query = query
    this.#limit = limit
    this.#revision = revision
    this.#convert = convert
  }

  /** The revision being read. Undefined until the first entry arrives, unless it was set in the options. */
  get revision(): number | undefined {
    return this.#revision === 0 ? undefined : this.#revision
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Item> {
    let remaining = this.#limit
    let query: RangeQuery | undefined = this.#query
    let page: Promise<ReadResult> | undefined = this.#fetchPage(query, remaining)
    while (page !== undefined) {
      const { revision, entries, rest }: ReadResult = await page
      this.#revision = revision
      remaining -= entries.length
      const last = entries.at(-1)
      query = rest?.more && remaining > 0 && last !== undefined ? rangeAfter(query!, last) : undefined
      if (query && this.#sizer) query = { ...query, limit: await this.#sizer(this.#query.limit, entries) }
      page = query && this.#fetchPage(query, remaining)
      // The loop may end before it awaits this page.
      page?.catch(() => {})
      for (const entry of entries) {
        this.#source.assertActive()
        yield this.#convert(entry!)
      }
    }
    this.#source.assertActive()
  }

  /** Reads all items into memory. */
  toArray(): Promise<Item[]> {
    return Array.fromAsync(this)
  }

  #fetchPage(query: RangeQuery, remaining: number): Promise<ReadResult> {
    return this.#source.read(
      { ...query, limit: Math.min(query.limit, remaining) },
      this.#revision,
      query === this.#query,
    )
  }
}

/** Returns the rest of a range after an entry, or undefined if nothing remains. */
function rangeAfter(query: RangeQuery, { key, version, modRevision }: KeyEntry): RangeQuery | undefined {
  if (query.changes) return { ...query, maxModRevision: modRevision - 1 }
  if (query.reverse) return { ...query, to: key }
  // A folded entry represents all keys that have its key as a prefix.
  const from = version === 0 ? prefixEnd(key) : keyAfter(key)
  return from === undefined ? undefined : { ...query, from }
}
