import {
  bool,
  bytes,
  converted,
  type Fields,
  type FieldType,
  list,
  mapped,
  message,
  messageOf,
  type MessageType,
  stringEnum,
  optional,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import {
  type LeaseQuery,
  leaseFieldSize,
  leaseId,
  leaseQuery,
  type LeaseStatus,
  leaseStatus,
  writeLease,
} from './leases.ts'
import {
  assertRoom,
  bytesFieldSize,
  NO_BYTES,
  optionalBytesSize,
  optionalUintSize,
  Reader,
  WireError,
  Writer,
} from '../encoding/protobuf.ts'
import { rangeQuery, type RangeQuery, type ReadExtras } from './range.ts'
import { type AccessTable, accessTable } from '../access/access-control.ts'
import { type TimesQuery, timesQuery, type TimesResult, timesResult } from './times.ts'
import type { KeyEntry } from './results.ts'

/** How a read is served: confirmed by a majority, from any one node's state, or under the leader's lease. */
export type Consistency = 'linearizable' | 'stale' | 'lease'

/** A read of several keys, a range, or leases. ReadRequest and GetManyRequest of kv.proto share their first fields. */
export interface ReadRequest {
  readonly keys: readonly Uint8Array[]
  /** Mutually exclusive with `keys`. */
  readonly range?: RangeQuery | undefined
  /** Mutually exclusive with `keys` and `range`. */
  readonly leases?: LeaseQuery | undefined
  /** Requests all users and roles. Mutually exclusive with `keys`, `range` and `leases`. */
  readonly rights?: boolean | undefined
  /** With `rights`: only the caller and their roles. */
  readonly own?: boolean | undefined
  /** Mutually exclusive with all of the above. */
  readonly times?: TimesQuery | undefined
  readonly consistency: Consistency
  /** Read the keys as of this revision of the store. 0 for the latest. */
  readonly revision: number
}

/**
 * The maximum number of keys in a read, or pairs in a putMany. A node processes them in one go, blocking all other
 * work, and a leader that is busy for a whole election timeout is replaced.
 */
export const MAX_REQUEST_ITEMS = 10_000

/** The error message for a request that exceeds that limit. `items` names the items. */
export function tooManyItems(items: string): string {
  return `a request can have at most ${MAX_REQUEST_ITEMS} ${items}: split it`
}

/** Throws a WireError if a request with `count` items is full. */
export function assertRequestRoom(count: number, items: string): void {
  if (count >= MAX_REQUEST_ITEMS) throw new WireError(tooManyItems(items))
}

/** The error message for a response larger than `maxBytes`. */
export function responseTooLarge(maxBytes: number): string {
  return `the response would exceed ${maxBytes} bytes: request fewer keys at a time`
}

/** The error message for a revision that does not exist yet. */
export function futureRevision(requested: number, revision: number): string {
  return `revision ${requested} is in the future: the store is at revision ${revision}`
}

/** The size of a read of these keys in bytes, as counted against the limits. */
export function readRequestSize(keys: readonly Uint8Array[]): number {
  return keys.reduce((size, key) => size + bytesFieldSize(key.length), 16)
}

/** In wire order (enum Consistency of kv.proto). */
const consistency = stringEnum<Consistency>(['linearizable', 'stale', 'lease'], (number) => {
  throw new WireError(`unknown consistency level ${number}`)
})

/** Refuses a field that is reserved for later versions. */
const readContext: FieldType<undefined> = mapped(
  bytes,
  () => NO_BYTES,
  ({ length }) => {
    if (length > 0) throw new WireError('this version does not support a read context')
    return undefined
  },
)

/** The fields of a read: a superset of those of GetRequest, GetManyRequest and RangeRequest. */
export const READ_REQUEST: Fields<ReadRequest & { readonly readContext?: undefined }> = Object.freeze({
  keys: [1, list(bytes, 'keys', assertRequestRoom)],
  consistency: [2, consistency],
  revision: [3, uint],
  readContext: [4, readContext],
  range: [5, optional(rangeQuery, 'a range')],
  leases: [6, optional(leaseQuery, 'leases')],
  rights: [7, unlessZero(bool)],
  own: [8, unlessZero(bool)],
  times: [9, optional(timesQuery, 'times')],
} as const)

export const readRequest: MessageType<ReadRequest> = converted<ReadRequest, ReadRequest>(
  message<ReadRequest & { readonly readContext?: undefined }>(READ_REQUEST),
  asIs,
  assertOneKind,
)

function asIs<T>(value: T): T {
  return value
}

/** Returns a decoded read unchanged. Throws a WireError if it requests more than one kind of data. */
export function assertOneKind<Read extends ReadRequest>(read: Read): Read {
  const { keys, range, leases, rights, times } = read
  if (range === undefined && leases === undefined && rights === undefined && times === undefined) return read
  const others = [range, leases, rights, times].filter((each) => each !== undefined)
  if (keys.length > 0 || others.length > 1)
    throw new WireError('a read can request only one of keys, a range, leases, rights or times')
  return read
}

/**
 * The entries that a read found: one per requested key, in order and undefined for a missing key, or the entries of a
 * range.
 */
export type FoundEntries = readonly (KeyEntry | undefined)[] | EncodedEntries

/** The response to a read, to be encoded. */
export interface ReadResponse {
  /** The revision of the store that was read. */
  readonly revision: number
  readonly entries: FoundEntries
  /** For a read of a range or of leases. Undefined if there are no more entries, no count and no leases. */
  readonly rest?: ReadExtras | undefined
}

/** The decoded response to a read. */
export interface ReadResult extends ReadResponse {
  readonly entries: readonly (KeyEntry | undefined)[]
}

/** The size of a read response in bytes, without tag and length. */
export function readResultSize(revision: number, entries: FoundEntries, rest?: ReadExtras): number {
  let size = optionalUintSize(revision)
  if (entries instanceof EncodedEntries) size += entries.size
  else for (const entry of entries) size += bytesFieldSize(foundSize(entry))
  if (rest === undefined) return size
  for (const lease of rest.leases ?? []) size += leaseStatus.size(6, lease, true)
  if (rest.rights !== undefined) size += accessTable.size(7, rest.rights, true)
  if (rest.times !== undefined) size += timesResult.size(8, rest.times, true)
  return size + (rest.more ? 2 : 0) + optionalUintSize(rest.count)
}

/** An upper bound on the framing around a response: tags, lengths and the request id. */
export const RESPONSE_OVERHEAD_BYTES = 32

/**
 * Adds up the size of a response key by key, so that a read can stop as soon as it gets too large. The response for a
 * single key always fits, because no smaller request could fetch it.
 */
export class ResponseSize {
  readonly #maxBytes: number
  #bytes: number
  #keys = 0

  /**
   * @param revision the store revision being read
   * @param maxBytes the maximum response size in bytes, including its framing
   */
  constructor(revision: number, maxBytes: number) {
    this.#bytes = optionalUintSize(revision) + RESPONSE_OVERHEAD_BYTES
    this.#maxBytes = maxBytes
  }

  /**
   * Adds the next key's entry, which is undefined for a missing key. Returns false if that makes the response too
   * large.
   */
  fits(entry: KeyEntry | undefined): boolean {
    this.#keys++
    this.#bytes += bytesFieldSize(foundSize(entry))
    return this.#keys === 1 || this.#bytes <= this.#maxBytes
  }
}

/**
 * Writes the fields of a read response (ReadResult or GetManyResponse), without tag and length. Handwritten, because
 * most of it is already encoded.
 */
export function writeReadResult(
  writer: Writer,
  revision: number,
  entries: FoundEntries,
  rest?: ReadExtras,
): void {
  writer.optionalUint(1, revision)
  if (entries instanceof EncodedEntries) for (const chunk of entries.chunks) writer.raw(chunk)
  else
    for (const entry of entries) {
      writer.head(2, foundSize(entry))
      if (entry !== undefined) keyEntry.write(writer, 1, entry, true)
    }
  if (rest === undefined) return
  writer.optionalBool(4, rest.more)
  writer.optionalUint(5, rest.count)
  for (const lease of rest.leases ?? []) leaseStatus.write(writer, 6, lease, true)
  if (rest.rights !== undefined) accessTable.write(writer, 7, rest.rights, true)
  if (rest.times !== undefined) timesResult.write(writer, 8, rest.times, true)
}

function readReadResult(reader: Reader): ReadResult {
  let revision = 0
  const entries: (KeyEntry | undefined)[] = []
  let missing = 0
  let more = false
  let count = 0
  const leases: LeaseStatus[] = []
  let times: TimesResult | undefined
  let rights: AccessTable | undefined
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) revision = reader.uint()
    else if (tag === 0x12) {
      const entry = readFound(reader.nested())
      // Only empty entries count toward the limit. A page of short keys can have more entries, but each takes up
      // space in the message.
      if (entry === undefined || entry.key.length === 0) assertRoom(missing++, 'entries')
      entries.push(entry)
    } else if (tag === 0x20) more = reader.bool()
    else if (tag === 0x28) count = reader.uint()
    else if (tag === 0x32) {
      assertRoom(leases.length, 'leases')
      leases.push(leaseStatus.read(reader))
    } else if (tag === 0x3a) rights = accessTable.read(reader)
    else if (tag === 0x42) times = timesResult.read(reader)
    else reader.skip(tag)
  }
  if (rights !== undefined) return { revision, entries, rest: { more, count, rights } }
  if (times !== undefined) return { revision, entries, rest: { more, count, times } }
  if (leases.length > 0) return { revision, entries, rest: { more, count, leases } }
  return more || count > 0 ? { revision, entries, rest: { more, count } } : { revision, entries }
}

/** Parses another node's response to a range read, leaving its entries encoded. Throws a WireError. */
export function encodedRead(bytes: Uint8Array): ReadResponse {
  const reader = new Reader(bytes)
  let [revision, count, length] = [0, 0, 0]
  let more = false
  // Adjacent entries form one chunk.
  const chunks: Buffer[] = []
  let [from, to] = [0, 0]
  for (let start = 0, tag = reader.tag(); tag !== 0; start = reader.position, tag = reader.tag()) {
    if (tag === 0x08) revision = reader.uint()
    else if (tag === 0x20) more = reader.bool()
    else if (tag === 0x28) count = reader.uint()
    else reader.skip(tag)
    if (tag !== 0x12) continue
    if (start !== to) {
      chunks.push(reader.buffer.subarray(from, to))
      from = start
    }
    to = reader.position
    length++
  }
  chunks.push(reader.buffer.subarray(from, to))
  return { revision, entries: EncodedEntries.of(chunks, length), rest: { more, count } }
}

/** The codec for a read response. It can also encode a ReadResponse whose entries are already encoded. */
export const readResult: MessageType<ReadResult> = messageOf<ReadResult>({
  sizeOf: ({ revision, entries, rest }) => readResultSize(revision, entries, rest),
  writeTo: (writer, { revision, entries, rest }) => writeReadResult(writer, revision, entries, rest),
  readFrom: readReadResult,
})

/** The size of a FoundEntry, which is empty if the key does not exist. */
function foundSize(entry: KeyEntry | undefined): number {
  return entry === undefined ? 0 : keyEntry.size(1, entry, true)
}

function readFound(reader: Reader): KeyEntry | undefined {
  let entry: KeyEntry | undefined
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x0a) entry = keyEntry.read(reader)
    else reader.skip(tag)
  }
  return entry
}

/** The message KeyValue. Key and value are read as views. */
export const keyEntry: MessageType<KeyEntry> = message<KeyEntry>({
  key: [1, bytes],
  value: [2, bytes],
  createRevision: [3, uint],
  modRevision: [4, uint],
  version: [5, uint],
  lease: [6, leaseId],
})

/** The size of a KeyValue in bytes, without tag and length. */
export function keyEntrySize(entry: KeyEntry): number {
  return keyEntry.sizeOf(entry)
}

/**
 * Memory is allocated in chunks, each four times the size of the last, within these bounds. A larger entry gets its
 * own chunk.
 */
const MIN_CHUNK_BYTES = 1024
const MAX_CHUNK_BYTES = 64 * 1024
const SIZE_TOLERANCE_BYTES = 4

/**
 * The entries of a response, encoded as they are found: repeated FoundEntry, as field 2. A range can have thousands,
 * and an object for each would cost more than everything else combined.
 */
export class EncodedEntries implements Iterable<KeyEntry> {
  readonly #maxBytes: number
  readonly #full: Buffer[] = []
  #chunk = Buffer.alloc(0)
  #end = 0
  #size = 0
  #length = 0

  /** @param maxBytes the maximum total size. A single entry always fits. */
  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** @param chunks whole entries, as encoded by another node */
  static of(chunks: readonly Buffer[], length: number): EncodedEntries {
    const entries = new EncodedEntries(0)
    entries.#full.push(...chunks)
    entries.#size = chunks.reduce((size, chunk) => size + chunk.length, 0)
    entries.#length = length
    return entries
  }

  /** The number of entries. */
  get length(): number {
    return this.#length
  }

  /** Their size in bytes. */
  get size(): number {
    return this.#size
  }

  /** The bytes that may still be added. */
  get room(): number {
    return this.#maxBytes - this.#size
  }

  /** Their bytes, in chunks. */
  get chunks(): readonly Uint8Array[] {
    return [...this.#full, this.#chunk.subarray(0, this.#end)]
  }

  /**
   * Adds an entry, or returns false if it does not fit. `from` and `to` select a part of `key`, so that callers need
   * not create a view.
   */
  add(
    value: Uint8Array,
    createRevision: number,
    modRevision: number,
    version: number,
    lease: bigint,
    key: Uint8Array,
    from = 0,
    to = key.length,
  ): boolean {
    const record =
      optionalBytesSize(to - from) +
      optionalBytesSize(value.length) +
      optionalUintSize(createRevision) +
      optionalUintSize(modRevision) +
      optionalUintSize(version) +
      leaseFieldSize(lease)
    const found = bytesFieldSize(record)
    const size = bytesFieldSize(found)
    if (this.#length > 0 && this.#size + size > this.#maxBytes) return false
    this.#length++
    this.#size += size
    const chunk = this.#roomFor(size)
    let end = putNumber(chunk, this.#end, 0x12, found)
    end = putNumber(chunk, end, 0x0a, record)
    if (to > from) {
      end = putNumber(chunk, end, 0x0a, to - from)
      for (let i = from; i < to; i++) chunk[end++] = key[i]!
    }
    if (value.length > 0) {
      end = putNumber(chunk, end, 0x12, value.length)
      chunk.set(value, end)
      end += value.length
    }
    if (createRevision > 0) end = putNumber(chunk, end, 0x18, createRevision)
    if (modRevision > 0) end = putNumber(chunk, end, 0x20, modRevision)
    if (version > 0) end = putNumber(chunk, end, 0x28, version)
    if (lease !== 0n) end = putLease(chunk, end, lease)
    this.#end = end
    return true
  }

  /** Like `add`, for an entry object. */
  addEntry({ key, value, createRevision, modRevision, version, lease }: KeyEntry, keyOnly: boolean): boolean {
    return this.add(keyOnly ? NO_BYTES : value, createRevision, modRevision, version, lease, key)
  }

  #roomFor(size: number): Buffer {
    if (this.#end + size > this.#chunk.length) {
      if (this.#end > 0) this.#full.push(this.#chunk.subarray(0, this.#end))
      const nextSize = Math.min(MAX_CHUNK_BYTES, 4 * this.#chunk.length)
      // The next entries are likely to have a similar size, and room for only part of one would be wasted.
      const count = Math.floor(Math.min(nextSize, this.room + size) / size)
      const bytes = count <= 1 ? size : count * (size + SIZE_TOLERANCE_BYTES)
      this.#chunk = Buffer.allocUnsafeSlow(Math.max(MIN_CHUNK_BYTES, bytes))
      this.#end = 0
    }
    return this.#chunk
  }

  /** Decodes the entries. Keys and values are views. */
  *[Symbol.iterator](): Iterator<KeyEntry> {
    for (const chunk of this.chunks) {
      const reader = new Reader(chunk)
      while (reader.tag() !== 0) {
        const found = reader.nested()
        found.tag()
        yield keyEntry.read(found)
      }
    }
  }
}

/** Writes a tag and a number. Returns the end offset. */
function putNumber(to: Buffer, at: number, tag: number, value: number): number {
  to[at++] = tag
  let rest = value
  for (; rest > 0x7fff_ffff; rest = Math.floor(rest / 0x80)) to[at++] = (rest % 0x80) | 0x80
  for (; rest > 0x7f; rest >>>= 7) to[at++] = (rest & 0x7f) | 0x80
  to[at++] = rest
  return at
}

/** Writes the lease of an entry. Returns the end offset. */
function putLease(to: Buffer, at: number, lease: bigint): number {
  const writer = new Writer(to.subarray(at))
  writeLease(writer, 6, lease)
  return at + writer.length
}
