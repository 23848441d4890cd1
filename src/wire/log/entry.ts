import { crc32 } from 'node:zlib'
import { assert } from '../../raft/assert.ts'
import {
  EntryKind,
  type LogEntry,
  type LogPosition,
  type Proposal,
  type SealEntries,
  type Term,
} from '../../raft/types.ts'
import { Reader, varintSize, WireError, Writer } from '../encoding/protobuf.ts'

/**
 * The encoding of log entries, which is the same on disk and on the wire: field `entries` (1) of LogRecord and
 * AppendEntries in raft.proto.
 *
 * An entry has exactly one encoding: fields 1 to 5 in order, each once, including zeros. The checksum covers these
 * bytes, so anything else is refused, even unknown fields. Later versions can extend an entry's data, or use a new
 * feature level.
 *
 * Memory: entries that were sealed or decoded together are views of one buffer, so keeping one keeps the whole
 * buffer. `sealEntries` allocates a buffer for just these entries. `decodeEntries` returns views of its input, so the
 * caller must ensure that the input is not much larger than the entries. That holds for a record of the log store.
 * Entries in a received frame are copied if they make up less than three quarters of it. State that outlives the
 * in-memory log tail must copy what it needs from an entry's data.
 */

const ENTRY_TAG = 0x0a

/** The bytes of every entry besides index, term and data: five tags, the kind and the checksum. */
const FIXED_BODY_SIZE = 10

/** An entry's checksum does not match. Its bytes were changed, or it belongs to another log. */
export class ChecksumError extends WireError {
  /** The index of the entry. */
  readonly index: number

  constructor(index: number) {
    super(`the checksum of entry ${index} does not match its bytes and the previous entry`)
    this.index = index
  }
}

/** An entry is intact, but its kind is unknown to this version. */
export class UnknownKindError extends WireError {}

/** The size of the checksum field, which comes last in an entry. */
const CHECKSUM_SIZE = 5

/**
 * An entry, stored as its position in a buffer. Views are created only on demand. The log's tail holds tens of
 * thousands of entries, and two views for each would be most of the garbage collector's work.
 */
class EncodedEntry implements LogEntry {
  readonly index: number
  readonly term: Term
  readonly kind: EntryKind
  readonly checksum: number
  readonly size: number
  /** The previous entry's checksum, if this one was computed from it or verified against it. Signed, so V8 need not box it. */
  readonly #seed: number | undefined
  readonly #buffer: Buffer
  readonly #start: number
  readonly #dataStart: number

  constructor(
    index: number,
    term: Term,
    kind: EntryKind,
    checksum: number,
    seed: number | undefined,
    buffer: Buffer,
    start: number,
    dataStart: number,
    dataEnd: number,
  ) {
    this.index = index
    this.term = term
    this.kind = kind
    this.checksum = checksum
    this.size = dataEnd + CHECKSUM_SIZE - start
    this.#seed = seed === undefined ? undefined : seed | 0
    this.#buffer = buffer
    this.#start = start
    this.#dataStart = dataStart
  }

  get data(): Buffer {
    return this.#buffer.subarray(this.#dataStart, this.#start + this.size - CHECKSUM_SIZE)
  }

  get encoded(): Buffer {
    return EncodedEntry.run(this, this)
  }

  hasSeed(checksum: number): boolean {
    return this.#seed === (checksum | 0)
  }

  /** True if `next` starts right after this entry in the same buffer. */
  isFollowedBy(next: LogEntry | undefined): next is EncodedEntry {
    return (
      next instanceof EncodedEntry && next.#buffer === this.#buffer && next.#start === this.#start + this.size
    )
  }

  /** The bytes from `first` to `last`. There must be only entries between them. */
  static run(first: EncodedEntry, last: EncodedEntry): Buffer {
    return first.#buffer.subarray(first.#start, last.#start + last.size)
  }
}

/**
 * Encodes proposals as the entries after `previous`, in a buffer of their own. Throws a WireError for an unknown kind.
 */
export const sealEntries: SealEntries = (
  previous: LogPosition,
  term: Term,
  proposals: readonly Proposal[],
): readonly LogEntry[] => {
  let size = 0
  for (let i = 0; i < proposals.length; i++) {
    const body = bodySize(previous.index + 1 + i, term, proposals[i]!.data.length)
    size += 1 + varintSize(body) + body
  }
  // Avoid Node's buffer pool: entries are long-lived and would keep unrelated pooled data alive.
  const buffer = Buffer.allocUnsafeSlow(size)
  const writer = new Writer(buffer)
  const entries: LogEntry[] = []
  let index = previous.index
  let checksum = previous.checksum
  for (const { kind, data } of proposals) {
    assertKnownKind(++index, kind)
    const start = writer.length
    writer.head(1, bodySize(index, term, data.length))
    const body = writer.length
    writer.uint(1, index)
    writer.uint(2, term)
    writer.uint(3, kind)
    writer.bytes(4, data)
    const end = writer.length
    const seed = checksum
    checksum = crc32(buffer.subarray(body, end), seed)
    writer.fixed32(5, checksum)
    entries.push(new EncodedEntry(index, term, kind, checksum, seed, buffer, start, end - data.length, end))
  }
  assert(writer.length === size, 'the sealed entries do not have the calculated size')
  return entries
}

function bodySize(index: number, term: number, length: number): number {
  return FIXED_BODY_SIZE + varintSize(index) + varintSize(term) + varintSize(length) + length
}

/**
 * Decodes consecutive entries and verifies that indexes have no gaps, terms never decrease, and checksums are
 * chained. The entries are views of `bytes`.
 *
 * Throws a ChecksumError if a checksum does not match, an UnknownKindError for an entry of an unknown kind, and a
 * plain WireError if the bytes are not consecutive entries.
 *
 * @param previousChecksum the checksum of the entry before the first. If undefined, the first entry's own checksum is
 *   not verified.
 */
export function decodeEntries(bytes: Uint8Array, previousChecksum: number | undefined): LogEntry[] {
  const reader = new Reader(bytes)
  const entries: LogEntry[] = []
  let seed = previousChecksum
  let previous: LogEntry | undefined
  while (reader.position < reader.end) {
    const entry = readEntry(reader, seed, previous)
    entries.push(entry)
    seed = entry.checksum
    previous = entry
  }
  return entries
}

/**
 * Throws a WireError unless `entry` continues the chain from this checksum. Reads its bytes only if not already
 * verified.
 */
export function verifyChain(entry: LogEntry, previousChecksum: number): void {
  if (entry instanceof EncodedEntry && entry.hasSeed(previousChecksum)) return
  decodeEntries(entry.encoded, previousChecksum)
}

function readEntry(reader: Reader, seed: number | undefined, previous: LogEntry | undefined): LogEntry {
  const start = reader.position
  reader.expect(ENTRY_TAG, 'an entry')
  const size = reader.uint()
  const body = reader.position
  if (size > reader.end - body) throw new WireError('truncated entry')
  reader.expect(0x08, 'an entry')
  const index = reader.uint()
  reader.expect(0x10, 'an entry')
  const term = reader.uint()
  reader.expect(0x18, 'an entry')
  const kind = reader.uint()
  reader.expect(0x22, 'an entry')
  const length = reader.uint()
  if (length > reader.end - reader.position) throw new WireError('truncated entry')
  reader.position += length
  const covered = reader.position
  reader.expect(0x2d, 'an entry')
  const checksum = reader.fixed32()
  if (reader.position !== body + size) throw new WireError('an entry has the wrong length')
  if (seed !== undefined && crc32(reader.buffer.subarray(body, covered), seed) !== checksum) {
    // The index in the entry itself may be the damaged part.
    throw new ChecksumError(previous === undefined ? index : previous.index + 1)
  }
  assertFollows(previous, index, term)
  assertKnownKind(index, kind)
  return new EncodedEntry(index, term, kind, checksum, seed, reader.buffer, start, covered - length, covered)
}

function assertFollows(previous: LogEntry | undefined, index: number, term: number): void {
  if (previous === undefined) {
    if (index === 0) throw new WireError('an entry has index 0')
    return
  }
  if (index !== previous.index + 1) throw new WireError(`entry ${index} follows entry ${previous.index}`)
  if (term < previous.term) {
    throw new WireError(`entry ${index} has term ${term}, but the previous entry has term ${previous.term}`)
  }
}

function assertKnownKind(index: number, kind: number): asserts kind is EntryKind {
  if (kind > EntryKind.ArchiveOrStandby) {
    throw new UnknownKindError(
      `entry ${index} has unknown kind ${kind}: ` +
        'it was written by a newer version of Balsa, which is needed to read it',
    )
  }
}

/**
 * Returns the encoded bytes of consecutive entries. If they are next to each other in one buffer, as after being sealed
 * or decoded together, this is a view and copies nothing.
 */
export function concatEntries(entries: readonly LogEntry[]): Uint8Array {
  const runs = encodedRuns(entries)
  return runs.length === 1 ? runs[0]! : Buffer.concat(runs)
}

/** Returns the encoded bytes of entries as views: one for each group that is contiguous in memory. */
export function encodedRuns(entries: readonly LogEntry[]): Uint8Array[] {
  const runs: Uint8Array[] = []
  for (let i = 0; i < entries.length;) {
    const first = entries[i++]!
    if (!(first instanceof EncodedEntry)) {
      runs.push(first.encoded)
      continue
    }
    let last = first
    for (let next = entries[i]; last.isFollowedBy(next); next = entries[++i]) last = next
    runs.push(EncodedEntry.run(first, last))
  }
  return runs
}
