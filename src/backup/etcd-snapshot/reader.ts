import { createHash } from 'node:crypto'
import type { FileHandle } from 'node:fs/promises'
import { setImmediate } from 'node:timers/promises'
import { DamagedDataError } from '../../common/errors.ts'
import { BitSet } from '../../kv/index/bit-set.ts'
import { KeyIndex } from '../../kv/index/key-index.ts'
import { MAX_FIRST_REVISION } from '../../kv/succession.ts'
import type { ChangeMetadata } from '../../kv/rows/change.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { type BoltEntry, BoltReader, MalformedError } from './bolt-reader.ts'
import {
  HASH_BYTES,
  REVISION_BYTES,
  REVISION_SEPARATOR,
  storedKey,
  type StoredLease,
  storedLease,
  type StoredRole,
  storedRole,
  type StoredUser,
  storedUser,
  TOMBSTONE,
} from './format.ts'

/** An etcd snapshot that has been fully verified. */
export interface EtcdSnapshot extends History {
  /** The file name, for error messages. */
  readonly name: string
  /** The hash of its pages. */
  readonly sha256: Buffer
  /**
   * False if the file does not include that hash, as with `member/snap/db`. In that case, only its structure was
   * verified.
   */
  readonly hasChecksum: boolean
  readonly compactedRevision: number
  readonly leases: readonly StoredLease[]
  readonly users: readonly StoredUser[]
  readonly roles: readonly StoredRole[]
  readonly authEnabled: boolean
  readonly authRevision: number
  /** Rereads the changes, oldest first. The file must still be open. */
  changes(): Iterable<EtcdChange>
}

interface History {
  readonly revision: number
  /** The end of the last range of revisions that have no changes, which a restore leaves behind; 0 if there is none. */
  readonly sparseUpTo: number
  /** The number of existing keys. */
  readonly keys: number
  /** True if the change at this index of `changes` is the current value of its key. */
  readonly isLive: (changeIndex: number) => boolean
  /** The total size of all keys and values. */
  readonly bytes: number
}

export interface EtcdChange extends ChangeMetadata {
  readonly key: Uint8Array
  /** Undefined if the key was deleted. */
  readonly value: Uint8Array | undefined
}

/** Called periodically with the number of bytes processed. Throw to abort. */
export type ProgressCallback = (bytes: number) => void

/** After this many bytes, report progress and yield to the event loop so that signals are handled. */
const BYTES_PER_TURN = 1024 * 1024

/** Every page size is a multiple of this, so the file size reveals whether a hash follows the pages. */
const SECTOR_BYTES = 512

/**
 * Verifies a file from `etcdctl snapshot save`, or etcd's database file. Holds the key names in memory while doing
 * so, but not the values or the history. Throws DamagedDataError.
 */
export async function readEtcdSnapshot(
  file: FileHandle,
  name: string,
  report: ProgressCallback,
): Promise<EtcdSnapshot> {
  try {
    const { size } = await file.stat()
    const hasChecksum = size % SECTOR_BYTES === HASH_BYTES
    if (!hasChecksum && size % SECTOR_BYTES !== 0)
      throw new MalformedError('it is truncated (it ends with neither a SHA-256 nor a complete page)')
    const end = hasChecksum ? size - HASH_BYTES : size
    // Each of the two passes counts as half of the file.
    const sha256 = await hashOf(file, end, (bytes) => report(bytes / 2))
    const { buffer: storedHash } = await file.read(Buffer.alloc(HASH_BYTES), 0, HASH_BYTES, end)
    if (hasChecksum && !sha256.equals(storedHash)) throw new MalformedError('its SHA-256 does not match')
    const bolt = new BoltReader(file.fd, end)
    if (!bolt.has('key') || !bolt.has('meta'))
      throw new MalformedError('the database belongs to another program')
    // etcd finishes an interrupted compaction when it starts.
    const compactedRevision = Math.max(
      readRevision(bolt.get('meta', 'scheduledCompactRev')),
      readRevision(bolt.get('meta', 'finishedCompactRev')),
    )
    const leases = Array.from(bolt.entries('lease'), leaseOf)
    return {
      ...(await verifyHistory(bolt, compactedRevision, (bytes) => report((size + bytes) / 2))),
      name,
      sha256,
      hasChecksum,
      compactedRevision,
      leases,
      users: Array.from(bolt.entries('authUsers'), ({ value }) => storedUser.decode(value)),
      roles: Array.from(bolt.entries('authRoles'), ({ value }) => storedRole.decode(value)),
      authEnabled: bolt.get('auth', 'authEnabled')?.[0] === 1,
      authRevision: readRevision(bolt.get('auth', 'authRevision')),
      *changes() {
        for (const entry of bolt.entries('key')) {
          const change = changeOf(entry)
          if (change !== undefined) yield change
        }
      },
    }
  } catch (error) {
    if (!(error instanceof MalformedError || error instanceof WireError)) throw error
    throw new DamagedDataError(
      `${name} is not a usable etcd snapshot: ${error.message}. ` +
        'Nothing was restored; create a new one with `etcdctl snapshot save`.',
      { cause: error },
    )
  }
}

async function hashOf(file: FileHandle, end: number, report: ProgressCallback): Promise<Buffer> {
  const hash = createHash('sha256')
  const chunk = Buffer.allocUnsafe(BYTES_PER_TURN)
  for (let at = 0; at < end;) {
    const { bytesRead } = await file.read(chunk, 0, Math.min(chunk.length, end - at), at)
    if (bytesRead === 0) throw new MalformedError('it is truncated')
    hash.update(chunk.subarray(0, bytesRead))
    report((at += bytesRead))
  }
  return hash.digest()
}

async function verifyHistory(
  bolt: BoltReader,
  compactedRevision: number,
  report: ProgressCallback,
): Promise<History> {
  // A node's index, in which a key's location is the index of its latest change. A Map would need more memory, all of
  // it in V8's heap, and holds at most 2^24 keys.
  const index = new KeyIndex()
  const { cells } = index
  const live = new BitSet()
  let revision = Math.max(1, compactedRevision)
  let [sparseUpTo, changeIndex, bytes, reported] = [0, 0, 0, 0]
  for (const entry of bolt.entries('key')) {
    const change = changeOf(entry)
    const next = change?.revision ?? readRevision(entry.key)
    if (next > revision) {
      if (next > revision + 1 || change === undefined) sparseUpTo = next
      revision = next
    }
    if (change === undefined) continue
    const { key, value } = change
    let cell = index.find(key)
    if (cell === 0) cell = index.add(key)
    else {
      if (next > compactedRevision && cells.revision(cell) === next)
        throw new MalformedError(
          `revision ${next} changes a key twice (run \`etcdctl compact ${next}\` first)`,
        )
      live.set(cells.location(cell), false)
    }
    cells.put(cell, changeIndex, change, 0, 0)
    live.set(changeIndex, value !== undefined)
    changeIndex++
    bytes += key.length + (value?.length ?? 0)
    if (bytes - reported < BYTES_PER_TURN) continue
    report((reported = bytes))
    await setImmediate()
  }
  return { revision, sparseUpTo, bytes, keys: live.size, isLive: live.has.bind(live) }
}

/**
 * Returns undefined for the empty entry that `etcdutl snapshot restore --bump-revision` writes to raise the revision.
 */
function changeOf(entry: BoltEntry): EtcdChange | undefined {
  const isDeletion = entry.key[REVISION_BYTES] === TOMBSTONE
  if (entry.key.length !== REVISION_BYTES + Number(isDeletion) || entry.key[8] !== REVISION_SEPARATOR)
    throw new MalformedError('a change has no revision')
  if (entry.value.length === 0) return undefined
  const revision = readRevision(entry.key)
  const { key, value, createRevision, modRevision, version, lease } = storedKey.decode(entry.value)
  const isConsistent =
    modRevision === revision && createRevision > 0 && createRevision <= revision && version > 0
  if (key.length === 0 || revision === 0 || !(isDeletion || isConsistent))
    throw new MalformedError(`a change at revision ${revision} is invalid`)
  return isDeletion
    ? { key, value: undefined, revision, createRevision: 0, version: 0, lease: 0n }
    : { key, value, revision, createRevision, version, lease }
}

function leaseOf({ key, value }: BoltEntry): StoredLease {
  if (key.length === 8 && key.readBigInt64BE() < 0n)
    throw new MalformedError(
      `lease ${key.readBigInt64BE()} has a negative ID (revoke it and compact etcd first)`,
    )
  const lease = storedLease.decode(value)
  if (
    lease.id === 0n ||
    key.length !== 8 ||
    key.readBigUInt64BE() !== lease.id ||
    !Number.isSafeInteger(lease.ttlSeconds * 1000)
  )
    throw new MalformedError('a lease is invalid')
  return lease
}

/** Reads the revision at the start of a key or value. Returns 0 if the entry is missing. */
function readRevision(bytes: Buffer | undefined): number {
  if (bytes === undefined) return 0
  const number = bytes.length < 8 ? Infinity : Number(bytes.readBigUInt64BE())
  if (number > MAX_FIRST_REVISION) throw new MalformedError('a revision is out of range')
  return number
}
