import { createHash } from 'node:crypto'
import { decodeMeta, EMPTY_META, META_KEY, type Meta, Prefix } from '../../kv/layout.ts'
import { decodeLease } from '../../kv/leases.ts'
import { ROOT } from '../../kv/access/access-control.ts'
import { entryOf, RowReader } from '../../kv/rows/change.ts'
import type { StateChange } from '../../kv/types.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import { keyAfter } from '../../wire/keys/range.ts'
import type { Permission, AccessTable } from '../../wire/access/access-control.ts'
import { type Destination, nullDestination, StateBuilder } from '../../storage/snapshot/builder.ts'
import type { StateSnapshot } from '../../storage/snapshot/snapshot.ts'
import { BoltWriter } from './bolt-writer.ts'
import { ExternalSort } from './external-sort.ts'
import {
  Access,
  REVISION_BYTES,
  REVISION_SEPARATOR,
  storedKey,
  storedLease,
  type StoredPermission,
  storedRole,
  storedUser,
  TOMBSTONE,
} from './format.ts'
import { Scratch, type ScratchOptions } from './scratch.ts'

const BUCKETS = Object.freeze([
  'alarm',
  'auth',
  'authRoles',
  'authUsers',
  'cluster',
  'key',
  'lease',
  'members',
  'members_removed',
  'meta',
])

/** etcd upgrades an older storage schema but rejects a newer one. This is the first versioned schema. */
const STORAGE_VERSION = '3.6.0'

/** The offset of a change's index within its revision, in a key of the `key` bucket. */
const SUB_REVISION_OFFSET = 9
const KEY_LENGTH_BYTES = 4

export interface EtcdSnapshotOptions extends ScratchOptions {
  /** Writes the snapshot with access control turned off. Users and roles are kept. */
  readonly disableAuth?: boolean
}

/**
 * Converts a state to the file format of `etcdctl snapshot save`. Call `begin`, build the state in `destination`,
 * then read `chunks`.
 *
 * etcd needs all changes in revision order. In Balsa, the changes up to the compacted revision are unordered, and
 * some are obsolete (see `Cleaner`). A sort by key, without the values, finds the obsolete ones. The values are sorted
 * only by revision, which is cheap because most of them are already in that order.
 */
export class EtcdSnapshotWriter implements AsyncDisposable {
  readonly destination: Destination = {
    ...nullDestination(),
    store: { fill: (records) => this.#addRecords(records), close: async () => {} },
  }
  readonly #disableAuth: boolean
  readonly #scratch: Scratch
  readonly #bolt: BoltWriter
  readonly #byKey: ExternalSort
  readonly #byRevision: ExternalSort
  #meta: Meta = EMPTY_META
  #changeCount = 0

  constructor({ disableAuth = false, ...scratch }: EtcdSnapshotOptions) {
    this.#disableAuth = disableAuth
    this.#scratch = new Scratch(scratch)
    this.#bolt = new BoltWriter(this.#scratch.file(), BUCKETS)
    this.#byKey = new ExternalSort(this.#scratch)
    this.#byRevision = new ExternalSort(this.#scratch)
  }

  /** Writes the entire file from a store's snapshot, which it closes as soon as it has been read. */
  static async from(snapshot: StateSnapshot, options: EtcdSnapshotOptions): Promise<EtcdSnapshotWriter> {
    const writer = new EtcdSnapshotWriter(options)
    const builder = new StateBuilder(snapshot.meta, writer.destination)
    const read = async (): Promise<void> => {
      writer.begin(snapshot.meta.encoded)
      for await (const { bytes } of snapshot.chunks()) await builder.add(bytes)
    }
    try {
      await read().finally(() => snapshot.close())
      await builder.finish()
      return writer
    } catch (error) {
      await writer[Symbol.asyncDispose]()
      throw error
    }
  }

  /** Sets the state's meta record. Call this before writing any rows. */
  begin(meta: Uint8Array): void {
    this.#meta = decodeMeta(meta)
  }

  get revision(): number {
    return this.#meta.revision
  }

  /** True if access control is on in the file. */
  get authEnabled(): boolean {
    return this.#meta.accessControl.enabled && !this.#disableAuth
  }

  /** The size of the finished file, excluding its hash. */
  get databaseBytes(): number {
    return this.#bolt.size
  }

  /** Reads the finished file. The last chunk is the hash of the preceding ones. */
  async *chunks(): AsyncGenerator<Uint8Array> {
    const hash = createHash('sha256')
    for await (const chunk of this.#bolt.chunks()) {
      hash.update(chunk)
      yield chunk
    }
    yield hash.digest()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#scratch[Symbol.asyncDispose]()
  }

  async #addRecords(records: Iterable<StateChange>): Promise<void> {
    for (const [key, record] of records) {
      if (key[0] === Prefix.Row) await this.#addRow(record!)
      else if (key[0] === Prefix.Lease) {
        const { id, ttlMs } = decodeLease(key, record!)
        await this.#bolt.put(
          'lease',
          uint64(id),
          storedLease.encode({ id, ttlSeconds: Math.ceil(ttlMs / 1000) }),
        )
      } else if (Buffer.compare(key, META_KEY) === 0) await this.#finish()
    }
  }

  async #addRow(row: Uint8Array): Promise<void> {
    for (const change = new RowReader(row); change.next();) {
      const { key, revision, isDeletion } = change
      // Until they are sorted, changes are numbered globally, which preserves their order within a revision.
      const revKey = revisionKey(revision, this.#changeCount++, isDeletion)
      const entry = entryOf(change)
      const value = storedKey.encode(isDeletion ? { ...entry, modRevision: 0 } : entry)
      await this.#byRevision.add([revKey, value])
      if (revision <= this.#meta.compactedRevision) await this.#byKey.add([joinKey(key, revKey), NO_BYTES])
    }
  }

  async #finish(): Promise<void> {
    const { revision, compactedRevision, accessControl } = this.#meta
    // etcd can still watch from the revision it was compacted to, whereas Balsa has dropped that revision's changes.
    const compacted = compactedRevision === 0 ? 0 : Math.min(compactedRevision + 1, revision)
    const last = await this.#putChanges(this.#obsoleteChanges(compacted))
    // A restored cluster starts above its last change. `etcdutl --bump-revision` records that the same way.
    if (revision > Math.max(1, last, compacted)) await this.#bolt.put('key', revisionKey(revision), NO_BYTES)
    await this.#putAccessControl(accessControl.table)
    const compaction = compacted === 0 ? [] : ['finishedCompactRev', 'scheduledCompactRev']
    await this.#putNamed('meta', [
      ...compaction.map((name) => [name, revisionKey(compacted)] as const),
      ['storageVersion', Buffer.from(STORAGE_VERSION)],
      // A restore replaces these two.
      ['consistent_index', uint64(1)],
      ['term', uint64(1)],
    ])
    await this.#bolt.finish()
  }

  /**
   * Yields, in order, the revision keys of the changes that were replaced at or before the compacted revision, and of
   * the deletions that can no longer be watched.
   */
  async *#obsoleteChanges(compacted: number): AsyncGenerator<Buffer, undefined> {
    const obsolete = new ExternalSort(this.#scratch)
    // Copy the key, or a few entries would keep many blocks in memory.
    const drop = (revKey: Buffer): Promise<void> => obsolete.add([Buffer.from(revKey), NO_BYTES])
    let kept: { key: Buffer; revKey: Buffer } | undefined
    for await (const block of this.#byKey.sorted()) {
      for (const [joined] of block) {
        const [key, revKey] = splitKey(joined)
        if (kept?.key.equals(key)) await drop(kept.revKey)
        const isOldDeletion = revKey[REVISION_BYTES] === TOMBSTONE && readRevision(revKey) < compacted
        if (isOldDeletion) await drop(revKey)
        kept = isOldDeletion ? undefined : { key, revKey }
      }
    }
    for await (const block of obsolete.sorted()) for (const [revKey] of block) yield revKey
  }

  /** Writes all changes but the obsolete ones. Returns the revision of the last change. */
  async #putChanges(obsolete: AsyncIterator<Buffer, undefined>): Promise<number> {
    let last = 0
    let sub = 0
    let nextObsolete = (await obsolete.next()).value
    for await (const block of this.#byRevision.sorted()) {
      for (const [revKey, value] of block) {
        if (nextObsolete?.equals(revKey)) {
          nextObsolete = (await obsolete.next()).value
          continue
        }
        const revision = readRevision(revKey)
        sub = revision === last ? sub + 1 : 0
        last = revision
        revKey.writeBigUInt64BE(BigInt(sub), SUB_REVISION_OFFSET)
        await this.#bolt.put('key', revKey, value)
      }
    }
    return last
  }

  async #putAccessControl({ changes, users, roles }: AccessTable): Promise<void> {
    await this.#putNamed('auth', [
      ['authEnabled', Buffer.of(Number(this.authEnabled))],
      ['authRevision', uint64(changes + 1)],
    ])
    await this.#putNamed(
      'authUsers',
      users.map((user) => [
        user.name,
        storedUser.encode({
          name: user.name,
          // etcd cannot verify scrypt hashes. An empty hash matches no password.
          password: NO_BYTES,
          // etcd finds a user's roles, and a role's permissions, by binary search.
          roles: user.roles.toSorted(compareNames),
          // A `noPassword` user can never be given a password in etcd, and a user imported from etcd may only lack
          // one because the import dropped it.
          options: { noPassword: false },
        }),
      ]),
    )
    const root = users.some((user) => user.roles.includes(ROOT)) ? [{ name: ROOT, permissions: [] }] : []
    await this.#putNamed(
      'authRoles',
      [...roles, ...root].map(({ name, permissions }) => {
        const sorted = permissions.map(permissionOf).sort((a, b) => Buffer.compare(a.key, b.key))
        return [name, storedRole.encode({ name, permissions: sorted })]
      }),
    )
  }

  async #putNamed(bucket: string, entries: readonly (readonly [string, Uint8Array])[]): Promise<void> {
    for (const [name, value] of entries.toSorted(([a], [b]) => compareNames(a, b)))
      await this.#bolt.put(bucket, Buffer.from(name), value)
  }
}

function permissionOf({ from, to, read, write }: Permission): StoredPermission {
  // etcd has no empty key. A zero byte represents either end of the key space.
  const bound = (key: Uint8Array): Uint8Array => (key.length === 0 ? Buffer.alloc(1) : key)
  return {
    access: read && write ? Access.ReadWrite : read ? Access.Read : Access.Write,
    key: bound(from),
    rangeEnd: Buffer.compare(keyAfter(from), to) === 0 ? NO_BYTES : bound(to),
  }
}

function revisionKey(revision: number, sub = 0, isDeletion = false): Buffer {
  const key = Buffer.allocUnsafe(REVISION_BYTES + Number(isDeletion))
  key[key.writeBigUInt64BE(BigInt(revision))] = REVISION_SEPARATOR
  key.writeBigUInt64BE(BigInt(sub), SUB_REVISION_OFFSET)
  if (isDeletion) key[REVISION_BYTES] = TOMBSTONE
  return key
}

function readRevision(revKey: Buffer): number {
  return Number(revKey.readBigUInt64BE())
}

/** A sort key that groups the changes to each key, oldest first. */
function joinKey(key: Buffer, revKey: Buffer): Buffer {
  const joined = Buffer.allocUnsafe(KEY_LENGTH_BYTES + key.length + revKey.length)
  joined.set(key, joined.writeUInt32BE(key.length))
  joined.set(revKey, KEY_LENGTH_BYTES + key.length)
  return joined
}

function splitKey(joined: Buffer): [key: Buffer, place: Buffer] {
  const end = KEY_LENGTH_BYTES + joined.readUInt32BE()
  return [joined.subarray(KEY_LENGTH_BYTES, end), joined.subarray(end)]
}

function compareNames(a: string, b: string): number {
  return Buffer.compare(Buffer.from(a), Buffer.from(b))
}

function uint64(value: number | bigint): Buffer {
  const bytes = Buffer.allocUnsafe(8)
  bytes.writeBigUInt64BE(BigInt(value))
  return bytes
}
