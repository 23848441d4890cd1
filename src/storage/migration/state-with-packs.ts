import { crc32 } from 'node:zlib'
import { checkSeal, damaged, keyNumber, readRecord, type Meta } from '../../kv/layout.ts'
import type { Change } from '../../kv/rows/change.ts'
import { Session, type CachedResponse } from '../../kv/sessions.ts'
import { ElementKind, SetHash } from '../../kv/set-hash.ts'
import { Writer, type Reader } from '../../wire/encoding/protobuf.ts'

/**
 * The key prefixes of a format 4 state:
 * - `k` + key: the key's current value, or the tombstone left by a deletion
 * - `v` + revision: a history pack that starts at that revision
 * - `d` + revision: a summary of that pack
 * - `s` + id: a session
 * - `m`: the meta record
 */
export const OldPrefix = { Present: 0x6b, Session: 0x73, Pack: 0x76, PackLine: 0x64 } as const

/** The result of a change to a key, as stored in format 4. */
export interface OldRecord extends Change {
  /** The checksum of the entire record, which format 4 included in its hashes. */
  readonly seal: number
}

/**
 * Decodes the record stored for a key. Throws DamagedDataError if it is not what was written under that store key.
 *
 *     message KeyRecord {
 *       uint64 create_revision = 1; uint64 mod_revision = 2; uint64 version = 3;
 *       bytes value = 5;       // absent if the key was deleted
 *       fixed32 checksum = 15;
 *     }
 */
export function readOldRecord(storeKey: Uint8Array, record: Uint8Array): OldRecord {
  const found = { createRevision: 0, revision: 0, version: 0 }
  let value: Buffer | undefined
  readRecord(storeKey, record, (reader) => {
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x08) found.createRevision = reader.uint()
      else if (tag === 0x10) found.revision = reader.uint()
      else if (tag === 0x18) found.version = reader.uint()
      else if (tag === 0x2a) value = reader.bytes()
      else reader.skip(tag)
    }
  })
  const bytes = Buffer.from(record.buffer, record.byteOffset, record.length)
  return { key: keyOf(storeKey), value, ...found, lease: 0n, seal: bytes.readUInt32LE(bytes.length - 4) }
}

function keyOf(storeKey: Uint8Array): Buffer {
  return Buffer.from(storeKey.buffer, storeKey.byteOffset + 1, storeKey.length - 1)
}

/** A change as stored in a pack, which records what it replaced rather than its result. */
export interface PackedChange {
  readonly revision: number
  readonly key: Buffer
  /** The store key and record that the change replaced, or undefined if there was nothing, not even a tombstone. */
  readonly replaced: readonly [Uint8Array, Uint8Array] | undefined
}

/**
 * Reads the changes of a pack, in the order in which they were made. Throws DamagedDataError.
 *
 *     message Pack {
 *       uint64 first_revision = 1;
 *       repeated Change changes = 3;
 *       uint64 last_revision = 2;
 *       bytes by_key = 4;      // an index
 *       fixed32 checksum = 15;
 *     }
 *     message Change {
 *       uint64 revision = 1;
 *       uint32 key_size = 2;
 *       bytes replaced = 3;    // the store key, of `key_size` bytes, and the record that was replaced, if there was one
 *       bool deletion = 4;
 *     }
 */
export function readPack(storeKey: Uint8Array, pack: Uint8Array): readonly PackedChange[] {
  return readRecord(storeKey, pack, (reader) => {
    const changes: PackedChange[] = []
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x1a) changes.push(readChange(storeKey, reader.nested()))
      else reader.skip(tag)
    }
    return changes
  })
}

function readChange(storeKey: Uint8Array, reader: Reader): PackedChange {
  let revision = 0
  let keySize = 0
  let keyAndRecord: Buffer | undefined
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) revision = reader.uint()
    else if (tag === 0x10) keySize = reader.uint()
    else if (tag === 0x1a) keyAndRecord = reader.bytes()
    else reader.skip(tag)
  }
  if (revision === 0 || keySize < 1 || keyAndRecord === undefined || keyAndRecord.length < keySize)
    throw damaged(storeKey, 'it contains an incomplete change')
  const key = keyAndRecord.subarray(0, keySize)
  const replaced =
    keyAndRecord.length === keySize ? undefined : ([key, keyAndRecord.subarray(keySize)] as const)
  return { revision, key: key.subarray(1), replaced }
}

/** Decodes a session and adds it to the hash the way format 4 did. Throws DamagedDataError. */
function readOldSession(storeKey: Uint8Array, record: Uint8Array, hash: SetHash): Session {
  const session = readRecord(storeKey, record, (reader) => {
    let [ttlMs, lastActiveMs, firstUnacked] = [0, 0, 0]
    const responses: CachedResponse[] = []
    for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
      if (tag === 0x08) ttlMs = reader.uint()
      else if (tag === 0x10) lastActiveMs = reader.uint()
      else if (tag === 0x18) firstUnacked = reader.uint()
      else if (tag === 0x22) responses.push(readResponse(reader.nested(), keyNumber(storeKey), hash))
      else reader.skip(tag)
    }
    const found = new Session(keyNumber(storeKey), '', ttlMs, lastActiveMs)
    found.firstUnacked = firstUnacked
    for (const response of responses) found.keep(response)
    return found
  })
  session.addTo(hash)
  return session
}

/**
 *     message Response {
 *       uint64 sequence = 1; uint64 revision = 2; bool succeeded = 3;
 *       bytes key = 4; bytes record = 5;  // the existing entry, if a compare-and-swap failed
 *     }
 */
function readResponse(reader: Reader, session: number, hash: SetHash): CachedResponse {
  const fields = { sequence: 0, revision: 0, succeeded: false }
  let key: Buffer | undefined
  let record: Buffer | undefined
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) fields.sequence = reader.uint()
    else if (tag === 0x10) fields.revision = reader.uint()
    else if (tag === 0x18) fields.succeeded = reader.bool()
    else if (tag === 0x22) key = reader.bytes()
    else if (tag === 0x2a) record = reader.bytes()
    else reader.skip(tag)
  }
  const found = key && record && readOldRecord(Buffer.concat([Buffer.of(OldPrefix.Present), key]), record)
  const { sequence, revision, succeeded } = fields
  const flags = (succeeded ? 1 : 0) + (found === undefined ? 0 : 2)
  hash.add(ElementKind.Response, found?.seal ?? 0, session, sequence, revision, flags)
  if (found === undefined) return { ...fields, current: undefined }
  const { createRevision, revision: modRevision, version, lease } = found
  const value = found.value ?? Buffer.alloc(0)
  return { ...fields, current: { key: found.key, value, createRevision, modRevision, version, lease } }
}

/** The checksum of a key and its value that replicas now use to compare their states; see `writeChange`. */
export function pairChecksum(key: Uint8Array, value: Uint8Array): number {
  const fieldHeaders = [new Writer(8), new Writer(8)] as const
  fieldHeaders[0].head(5, key.length)
  fieldHeaders[1].head(6, value.length)
  const upToValue = crc32(fieldHeaders[1].finish(), crc32(key, crc32(fieldHeaders[0].finish())))
  // For an empty buffer without memory behind it, zlib returns 0 instead of the checksum so far.
  return value.length === 0 ? upToValue : crc32(value, upToValue)
}

/** Computes the hashes of a format 4 state from its rows, for comparison with its meta record. */
export class OldStateHasher {
  readonly #keysHash = new SetHash()
  readonly #sessionsHash = new SetHash()
  keys = 0
  sessions = 0

  /** Adds a key's current value. Tombstones are ignored. */
  addRecord({ value, seal, revision, version, createRevision }: OldRecord): void {
    if (value === undefined) return
    this.keys++
    this.#keysHash.add(ElementKind.Key, seal, revision, version, createRevision, 0)
  }

  /** Decodes a session and adds it. Throws DamagedDataError. */
  addSession(storeKey: Uint8Array, record: Uint8Array): Session {
    this.sessions++
    return readOldSession(storeKey, record, this.#sessionsHash)
  }

  /** Adds a row of any kind. Throws DamagedDataError if it is not what was written under its key. */
  add(storeKey: Uint8Array, record: Uint8Array): void {
    if (storeKey[0] === OldPrefix.Present) this.addRecord(readOldRecord(storeKey, record))
    else if (storeKey[0] === OldPrefix.Session) this.addSession(storeKey, record)
    else checkSeal(storeKey, record)
  }

  /** True if the rows added so far are exactly this state's keys and sessions. */
  matches({ keysHash, sessionsHash }: Meta): boolean {
    return this.#keysHash.value === keysHash && this.#sessionsHash.value === sessionsHash
  }
}
