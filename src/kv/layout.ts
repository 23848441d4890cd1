import { crc32 } from 'node:zlib'
import { DamagedDataError, WrongDirectoryError } from '../common/errors.ts'
import type { IndexedConfiguration } from '../raft/configuration.ts'
import { LOG_START, type LogPosition } from '../raft/types.ts'
import { configurationCodec } from '../wire/log/configuration.ts'
import { Reader, WireError, Writer } from '../wire/encoding/protobuf.ts'
import { assertKnownLevel, isNewer } from './feature-level.ts'
import { Lineage } from './history/lineage.ts'
import { AccessControl } from './access/access-control.ts'
import type { RevisionMark } from './history/revision-marks.ts'
import {
  type ArchiveAndStandby,
  archiveAndStandbyState,
  NO_ARCHIVE_OR_STANDBY,
} from '../wire/recovery/archive-and-standby.ts'
import { bool, message, uint } from '../wire/encoding/codec.ts'

/**
 * The first byte of each key in the state store: `c` plus an id for a client session, `d` plus a revision for a page of
 * times, `e` plus a number for an event waiting to be archived, `l` plus an id for a lease, `m` for the metadata of
 * the whole state, and `r` plus a number for a row of changes. `a` and `b` plus a number are a node's own summaries of
 * rows, which are not part of the state. Numbers are 8 bytes, big-endian, so that the store sorts them correctly.
 *
 * Rows sort last, and new rows are only ever appended. Otherwise LevelDB would merge the last table of rows with each
 * new one, rewriting it every time.
 */
export const Prefix = {
  Summary: 0x61,
  SummaryMasks: 0x62,
  Session: 0x63,
  Times: 0x64,
  Event: 0x65,
  Lease: 0x6c,
  Meta: 0x6d,
  Row: 0x72,
} as const

/** The key of the metadata. */
export const META_KEY: Uint8Array = Buffer.from([Prefix.Meta])

/** A prefix as bytes, for scans. */
export function prefixBytes(prefix: number): Uint8Array {
  return Buffer.from([prefix])
}

/** The key of a session, an event or a row. */
export function numberedKey(prefix: number, number: number): Buffer {
  const key = Buffer.allocUnsafe(9)
  writeNumberedKey(key, 0, prefix, number)
  return key
}

export function writeNumberedKey(bytes: Buffer, at: number, prefix: number, number: number): void {
  bytes[at] = prefix
  bytes.writeUInt32BE(Math.floor(number / 0x1_0000_0000), at + 1)
  bytes.writeUInt32BE(number >>> 0, at + 5)
}

/** The number in a key. */
export function keyNumber(storeKey: Uint8Array): number {
  const key = bufferOf(storeKey)
  if (key.length !== 9) throw damaged(key, 'its key has the wrong length')
  return key.readUInt32BE(1) * 0x1_0000_0000 + key.readUInt32BE(5)
}

/** Wraps the bytes in a Buffer without copying them. */
function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}

/** Every record ends with the field `fixed32 checksum = 15`: this tag and four bytes. */
const CHECKSUM_TAG = 0x7d
const CHECKSUM_SIZE = 4
/** The placeholder for the checksum while it is being computed. */
const NO_CHECKSUM = new Uint8Array(CHECKSUM_SIZE)
/** The size of the checksum with its tag, in bytes. */
export const SEAL_SIZE = 1 + CHECKSUM_SIZE

/**
 * Writes the checksum at the end of a record, and returns it. It is the CRC32 of the key followed by the record with
 * a zero checksum. Covering the key detects records that have ended up under another key.
 *
 * @param bytes the key, followed by the record with room for the checksum at its end
 */
export function seal(bytes: Buffer): number {
  const end = bytes.length - SEAL_SIZE
  bytes[end] = CHECKSUM_TAG
  bytes.writeUInt32LE(0, end + 1)
  const checksum = crc32(bytes)
  bytes.writeUInt32LE(checksum, end + 1)
  return checksum
}

/** Verifies the checksum of a record, and returns it. Throws DamagedDataError if it is wrong. */
export function checkSeal(storeKey: Uint8Array, record: Uint8Array): number {
  const buffer = bufferOf(record)
  const end = buffer.length - CHECKSUM_SIZE
  if (end < 1 || buffer[end - 1] !== CHECKSUM_TAG) throw damaged(storeKey, 'it has no checksum')
  const checksum = crc32(NO_CHECKSUM, crc32(buffer.subarray(0, end), crc32(storeKey)))
  if (buffer.readUInt32LE(end) !== checksum) throw damaged(storeKey, 'its checksum does not match')
  return checksum
}

/** Appends the checksum to the body of a record that will be stored under `storeKey`. */
export function sealedRecord(storeKey: Uint8Array, body: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(storeKey.length + body.length + SEAL_SIZE)
  bytes.set(storeKey)
  bytes.set(body, storeKey.length)
  seal(bytes)
  return bytes.subarray(storeKey.length)
}

/** Verifies a record and reads its body. Throws DamagedDataError if its checksum is wrong, or if `read` throws a WireError. */
export function readRecord<T>(storeKey: Uint8Array, record: Uint8Array, read: (reader: Reader) => T): T {
  checkSeal(storeKey, record)
  try {
    return read(new Reader(record, 0, record.length - SEAL_SIZE))
  } catch (error) {
    if (error instanceof WireError) throw damaged(storeKey, error.message, error)
    throw error
  }
}

/** The error for a damaged record. */
export function damaged(storeKey: Uint8Array, problem: string, cause?: unknown): DamagedDataError {
  const key = bufferOf(storeKey)
  const hex = key.subarray(0, 40).toString('hex') + (key.length > 40 ? '…' : '')
  return new DamagedDataError(
    `state store record ${hex} (hex) is damaged: ${problem}. ` +
      'Run `balsa recover --data DIR` to rebuild the state',
    { cause },
  )
}

/** The time of day of the last timestamp; see `TimeRecorder`. */
export interface LastStamp {
  /** It applies to the revisions after this one. */
  readonly revision: number
  readonly timeMs: number
  /** True once another term has started. */
  readonly isExpired: boolean
}

const lastStamp = message<LastStamp>({ revision: [1, uint], timeMs: [2, uint], isExpired: [3, bool] })

/** The metadata of the whole state. It is written last, in the batch that makes a checkpoint take effect. */
export interface Meta {
  readonly applied: LogPosition
  readonly revision: number
  /** The oldest readable revision. */
  readonly compactedRevision: number
  readonly clusterTimeMs: number
  /** The set hashes of the current keys, the sessions, the leases and the pages of times. */
  readonly keysHash: bigint
  readonly sessionsHash: bigint
  readonly leasesHash: bigint
  readonly timesHash: bigint
  readonly lastStamp: LastStamp | undefined
  /** The size of all changes ever written to this store, in bytes. */
  readonly historyBytes: number
  /** The number of the last row. Any later rows belong to an interrupted checkpoint. */
  readonly lastRow: number
  /** The number of rows. If one is missing, history may be wrong even though the current keys have the right hash. */
  readonly rows: number
  /** Oldest first; see `RevisionMarks`. */
  readonly marks: readonly RevisionMark[]
  /** The latest applied configuration. Undefined while the cluster has its initial members. */
  readonly configuration: IndexedConfiguration | undefined
  /** The active feature level. */
  readonly featureLevel: number
  readonly accessControl: AccessControl
  readonly lineage: Lineage
  readonly archiveAndStandby: ArchiveAndStandby
}

/** The metadata of a store that has not applied any entries. */
export const EMPTY_META: Meta = Object.freeze({
  applied: LOG_START,
  // As in etcd, so that the first write is at revision 2.
  revision: 1,
  compactedRevision: 0,
  clusterTimeMs: 0,
  keysHash: 0n,
  sessionsHash: 0n,
  leasesHash: 0n,
  timesHash: 0n,
  lastStamp: undefined,
  historyBytes: 0,
  lastRow: 0,
  rows: 0,
  marks: [],
  configuration: undefined,
  featureLevel: 0,
  accessControl: AccessControl.NONE,
  lineage: Lineage.NONE,
  archiveAndStandby: NO_ARCHIVE_OR_STANDBY,
})

/** The format version, which covers all record types. */
const FORMAT = 5

/** The last version that stored the current keys and their history separately; see `src/storage/migration`. */
export const FORMAT_WITH_PACKS = 4

/** Encodes the metadata. */
export function encodeMeta(meta: Meta): Uint8Array {
  const writer = new Writer(96)
  writer.uint(1, FORMAT)
  writer.uint(2, meta.applied.index)
  writer.uint(3, meta.applied.term)
  writer.fixed32(4, meta.applied.checksum)
  writer.uint(5, meta.revision)
  writer.uint(6, meta.compactedRevision)
  writer.uint(7, meta.clusterTimeMs)
  writer.bytes(8, hashBytes(meta.keysHash))
  writer.bytes(9, hashBytes(meta.sessionsHash))
  writer.uint(10, meta.historyBytes)
  writer.uint(12, meta.lastRow)
  writer.uint(13, meta.rows)
  writer.bytes(14, hashBytes(meta.leasesHash))
  for (const mark of meta.marks) {
    const start = writer.begin(11)
    writer.uint(1, mark.clusterTimeMs)
    writer.uint(2, mark.revision)
    writer.uint(3, mark.historyBytes)
    writer.end(start)
  }
  if (meta.configuration !== undefined) {
    writer.uint(16, meta.configuration.index)
    writer.bytes(17, configurationCodec.encode(meta.configuration.configuration))
  }
  writer.optionalUint(18, meta.featureLevel)
  writer.optionalBytes(19, meta.accessControl.encoded)
  writer.optionalBytes(20, meta.lineage.encoded)
  writer.optionalBytes(21, archiveAndStandbyState.encode(meta.archiveAndStandby))
  if (meta.timesHash !== 0n) writer.bytes(22, hashBytes(meta.timesHash))
  if (meta.lastStamp !== undefined) writer.bytes(23, lastStamp.encode(meta.lastStamp))
  return sealedRecord(META_KEY, writer.finish())
}

/**
 * Decodes the metadata. Throws DamagedDataError if it is damaged, and WrongDirectoryError if it has a different
 * format version or a feature level that this version of Balsa does not support.
 *
 * @param format the expected format version
 * @param acceptsNewer accept a newer feature level, in order to copy the state without interpreting it
 */
export function decodeMeta(record: Uint8Array, format: number = FORMAT, acceptsNewer = false): Meta {
  const meta = readRecord(META_KEY, record, (reader) => readMeta(reader, format))
  assertFormat(meta.format, format)
  if (!acceptsNewer) assertKnownLevel(meta.featureLevel)
  return meta
}

/** Reads only the format version of the metadata. Throws DamagedDataError if it is damaged. */
export function formatOf(record: Uint8Array): number {
  return readRecord(META_KEY, record, (reader) => (reader.tag() === 0x08 ? reader.uint() : 0))
}

/** Deliberately not a DamagedDataError, which would make `balsa recover` set a healthy state aside. */
function assertFormat(found: number, expected: number): void {
  if (found !== expected) throw new WrongDirectoryError(formatMismatchMessage(found))
}

function readMeta(reader: Reader, format: number): Meta & { readonly format: number } {
  const meta = {
    ...EMPTY_META,
    format: 0,
    applied: { index: 0, term: 0, checksum: 0 },
    revision: 0,
    marks: [] as RevisionMark[],
  }
  let configurationIndex = 0
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) {
      // Check immediately, because the other fields may mean something else in another version.
      assertFormat((meta.format = reader.uint()), format)
    } else if (tag === 0x10) meta.applied.index = reader.uint()
    else if (tag === 0x18) meta.applied.term = reader.uint()
    else if (tag === 0x25) meta.applied.checksum = reader.fixed32()
    else if (tag === 0x28) meta.revision = reader.uint()
    else if (tag === 0x30) meta.compactedRevision = reader.uint()
    else if (tag === 0x38) meta.clusterTimeMs = reader.uint()
    else if (tag === 0x42) meta.keysHash = readHash(reader)
    else if (tag === 0x4a) meta.sessionsHash = readHash(reader)
    else if (tag === 0x72) meta.leasesHash = readHash(reader)
    else if (tag === 0x50) meta.historyBytes = reader.uint()
    else if (tag === 0x60) meta.lastRow = reader.uint()
    else if (tag === 0x68) meta.rows = reader.uint()
    else if (tag === 0x5a) meta.marks.push(readMark(reader.nested()))
    else if (tag === 0x80) configurationIndex = reader.uint()
    else if (tag === 0x8a)
      meta.configuration = {
        index: configurationIndex,
        configuration: configurationCodec.decode(reader.bytes()),
      }
    else if (tag === 0x90) meta.featureLevel = reader.uint()
    // A newer level may have added kinds of users or limits.
    else if (tag === 0x9a && isNewer(meta)) reader.skip(tag)
    else if (tag === 0x9a) meta.accessControl = AccessControl.decode(reader.bytes())
    else if (tag === 0xa2) meta.lineage = Lineage.decode(reader.bytes())
    else if (tag === 0xaa) meta.archiveAndStandby = archiveAndStandbyState.decode(reader.bytes())
    else if (tag === 0xb2) meta.timesHash = readHash(reader)
    else if (tag === 0xba) meta.lastStamp = lastStamp.decode(reader.bytes())
    else reader.skip(tag)
  }
  return meta
}

function readHash(reader: Reader): bigint {
  const bytes = reader.bytes()
  if (bytes.length !== 8) throw new WireError('a hash has the wrong length')
  return bytes.readBigUInt64BE()
}

function formatMismatchMessage(format: number): string {
  const found = `the state has format version ${format}, but this version of Balsa reads version ${FORMAT}. `
  return `${found}Use the version of Balsa that wrote it${format > FORMAT ? ', or a newer one' : ''}`
}

function readMark(reader: Reader): RevisionMark {
  const mark = { clusterTimeMs: 0, revision: 0, historyBytes: 0 }
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) mark.clusterTimeMs = reader.uint()
    else if (tag === 0x10) mark.revision = reader.uint()
    else if (tag === 0x18) mark.historyBytes = reader.uint()
    else reader.skip(tag)
  }
  return mark
}

function hashBytes(hash: bigint): Buffer {
  const bytes = Buffer.allocUnsafe(8)
  bytes.writeBigUInt64BE(hash)
  return bytes
}
