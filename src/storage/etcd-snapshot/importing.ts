import { crc32 } from 'node:zlib'
import { ConfigurationError } from '../../errors.ts'
import { Level } from '../../kv/feature-level.ts'
import { EMPTY, encodeMeta, META_KEY, numberedKey, Prefix, sealedRecord } from '../../kv/layout.ts'
import { encodeLease, Lease } from '../../kv/leases.ts'
import { KV_TUNING } from '../../kv/limits.ts'
import { MAX_RIGHTS_BYTES, NAME, Rights, ROOT } from '../../kv/rights.ts'
import { changeSize, writeChange } from '../../kv/rows/change.ts'
import { StateHasher } from '../../kv/state-hash.ts'
import type { StateChange } from '../../kv/types.ts'
import type { LogPosition } from '../../raft/types.ts'
import { NO_BYTES } from '../../wire/protobuf.ts'
import { keyAfter } from '../../wire/range.ts'
import { hashPassword, type Permission } from '../../wire/rights.ts'
import type { SnapshotRow } from '../snapshot/chunk.ts'
import type { StateStore } from '../state/state-store.ts'
import { Access, type StoredPermission } from './format.ts'
import type { EtcdChange, EtcdSnapshot, Report } from './reading.ts'

const BATCH_BYTES = 4 * 1024 * 1024

/** The log entry that represents etcd's entire history. */
const ENTRY = Object.freeze({ index: 1, term: 1 })

/**
 * Writes an etcd snapshot into an empty store. The result depends only on the arguments, so members that are restored
 * separately start with the same state. Returns the position after which their logs start.
 */
export async function importSnapshot(
  snapshot: EtcdSnapshot,
  rights: Rights,
  store: Pick<StateStore, 'write'>,
  report: Report,
): Promise<LogPosition> {
  const hasher = new StateHasher()
  let batch: StateChange[] = []
  for (const { id, ttlSeconds } of snapshot.leases) {
    const [key, value] = encodeLease(new Lease(id, Math.max(1, ttlSeconds) * 1000, ENTRY.index, false))
    hasher.add(key, value!, 0)
    batch.push([key, value])
  }
  let [rows, bytes, written] = [0, 0, 0]
  for (const { key, value, present } of rowsOf(snapshot)) {
    hasher.add(key, value, present)
    batch.push([key, value])
    rows++
    bytes += value.length
    if (bytes - written < BATCH_BYTES) continue
    await store.write(batch)
    batch = []
    report((written = bytes))
  }
  // Members that were restored with different files or passwords must not end up with matching logs.
  const applied = { ...ENTRY, checksum: crc32(snapshot.sha256, rights.checksum) }
  const meta = encodeMeta({
    ...EMPTY,
    ...hasher.parts,
    applied,
    revision: snapshot.revision,
    // Do not subtract one, as we do when an etcd client compacts: the values that this revision replaced are gone.
    compactedRevision: snapshot.compactedRevision,
    lastRow: rows,
    rows,
    historyBytes: bytes,
    featureLevel: Level.EtcdRules,
    rights,
    mirroring: { ...EMPTY.mirroring, sparseUpTo: snapshot.sparseUpTo },
  })
  await store.write([...batch, [META_KEY, meta]])
  return applied
}

function* rowsOf(snapshot: EtcdSnapshot): Generator<SnapshotRow> {
  const leases = new Set(snapshot.leases.map(({ id }) => id))
  let changes: EtcdChange[] = []
  let [number, size, present, place, keys] = [0, 0, 0, 0, 0]
  const finish = (): SnapshotRow => {
    const body = Buffer.allocUnsafe(size)
    let at = 0
    for (const change of changes) at = writeChange(body, at, change.key, change.value, change)
    const key = numberedKey(Prefix.Row, ++number)
    return { key, value: sealedRecord(key, body), present }
  }
  for (let change of snapshot.changes()) {
    if (place++ === snapshot.present[keys]) {
      keys++
      present |= 1 << changes.length
      // In etcd, a key whose lease is missing never expires.
      if (change.lease !== 0n && !leases.has(change.lease)) change = { ...change, lease: 0n }
    }
    changes.push(change)
    size += changeSize(change.key, change.value, change)
    if (changes.length < KV_TUNING.rowChanges && size < KV_TUNING.rowBytes) continue
    yield finish()
    changes = []
    size = present = 0
  }
  if (changes.length > 0) yield finish()
}

/**
 * Converts the users and roles. etcd's bcrypt hashes cannot be used here, so only root gets a password, and it is a
 * new one. Throws ConfigurationError if they exceed Balsa's limits, or if root would be locked out.
 */
export async function importRights(
  snapshot: EtcdSnapshot,
  rootPassword: string | undefined,
): Promise<Rights> {
  const { users, roles, authEnabled, authRevision, sha256 } = snapshot
  const refused = (why: string): Error =>
    new ConfigurationError(`${snapshot.name} ${why}. Nothing was restored.`)
  const root = users.find(({ name }) => name === ROOT)
  if (rootPassword === undefined && authEnabled && root?.options?.noPassword !== true)
    throw refused(
      "has access control enabled, and etcd's passwords cannot be imported: " + 'set one for root with --root-password',
    )
  if (rootPassword !== undefined && root === undefined)
    throw refused('has no root user: omit --root-password')
  const odd = [...users, ...roles].find(({ name }) => !NAME.test(name))
  if (odd !== undefined)
    throw refused(
      `has a user or role ${JSON.stringify(odd.name).replace(/\p{C}/gu, '?')} with an invalid name. ` + 'Names can have up to 128 characters, with no invisible characters or leading space: ' + 'replace it in etcd, then save a new snapshot',
    )
  // Use the snapshot's hash as the salt, because a random one would differ between members.
  const password = rootPassword === undefined ? NO_BYTES : await hashPassword(rootPassword, sha256)
  const rights = new Rights({
    enabled: authEnabled,
    changes: Math.max(0, authRevision - 1),
    users: users.map(({ name, roles }) => ({ name, roles, password: name === ROOT ? password : NO_BYTES })),
    roles: roles
      .filter(({ name }) => name !== ROOT)
      .map(({ name, permissions }) => ({ name, permissions: permissions.flatMap(permissionOf) })),
  })
  if (rights.encoded.length > MAX_RIGHTS_BYTES)
    throw refused(
      `has more than ${MAX_RIGHTS_BYTES} bytes of users and roles: ` + 'delete some in etcd, then save a new snapshot',
    )
  return rights
}

/** Returns no permission for an empty range, which older etcd versions accept. */
function permissionOf({ access, key: from, rangeEnd }: StoredPermission): Permission[] {
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0
  const to = isOpen ? NO_BYTES : rangeEnd.length === 0 ? keyAfter(from) : rangeEnd
  if (!isOpen && Buffer.compare(from, to) >= 0) return []
  const both = access === Access.ReadWrite
  return [{ from, to, read: both || access === Access.Read, write: both || access === Access.Write }]
}
