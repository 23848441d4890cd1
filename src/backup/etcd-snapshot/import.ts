import { crc32 } from 'node:zlib'
import { ConfigurationError } from '../../common/errors.ts'
import { OldLevel } from '../../kv/old-levels.ts'
import { EMPTY_META, encodeMeta, META_KEY, numberedKey, Prefix, sealedRecord } from '../../kv/layout.ts'
import { encodeLease, Lease } from '../../kv/leases.ts'
import { KV_TUNING } from '../../kv/limits.ts'
import { MAX_ACCESS_CONTROL_BYTES, NAME } from '../../kv/access/changes.ts'
import { AccessControl, ROOT } from '../../kv/access/access-control.ts'
import { changeSize, writeChange } from '../../kv/rows/change.ts'
import { StateHasher } from '../../kv/state-hash.ts'
import type { StateChange } from '../../kv/types.ts'
import type { LogPosition } from '../../raft/types.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import { keyAfter } from '../../wire/keys/range.ts'
import { hashPassword, type Permission } from '../../wire/access/access-control.ts'
import type { SnapshotRow } from '../../storage/snapshot/chunk.ts'
import type { LevelStateStore } from '../../storage/state/level-state-store.ts'
import { Access, type StoredPermission } from './format.ts'
import type { EtcdChange, EtcdSnapshot, ProgressCallback } from './reader.ts'
import { NO_TOKENS } from '../../kv/access/tokens.ts'

const BATCH_BYTES = 4 * 1024 * 1024

/** The log entry that represents etcd's entire history. */
const IMPORT_POSITION = Object.freeze({ index: 1, term: 1 })

/**
 * Writes an etcd snapshot into an empty store. The result depends only on the arguments, so members that are restored
 * separately start with the same state. Returns the position after which their logs start.
 */
export async function importSnapshot(
  snapshot: EtcdSnapshot,
  accessControl: AccessControl,
  store: Pick<LevelStateStore, 'fill'>,
  report: ProgressCallback,
  isFinal = false,
): Promise<LogPosition> {
  const hasher = new StateHasher()
  let batch: StateChange[] = []
  for (const { id, ttlSeconds } of snapshot.leases) {
    const [key, value] = encodeLease(
      new Lease(id, Math.max(1, ttlSeconds) * 1000, IMPORT_POSITION.index, false),
    )
    hasher.add(key, value!, 0)
    batch.push([key, value])
  }
  let [rows, bytes, written] = [0, 0, 0]
  for (const { key, value, liveMask } of rowsOf(snapshot)) {
    hasher.add(key, value, liveMask)
    batch.push([key, value])
    rows++
    bytes += value.length
    if (bytes - written < BATCH_BYTES) continue
    await store.fill(batch)
    batch = []
    report((written = bytes))
  }
  // Members that were restored with different files or passwords must not end up with matching logs.
  const applied = { ...IMPORT_POSITION, checksum: crc32(snapshot.sha256, accessControl.checksum) }
  const meta = encodeMeta({
    ...EMPTY_META,
    ...hasher.parts,
    applied,
    revision: snapshot.revision,
    // Do not subtract one, as we do when an etcd client compacts: the values that this revision replaced are gone.
    compactedRevision: snapshot.compactedRevision,
    lastRow: rows,
    rows,
    historyBytes: bytes,
    // Otherwise `successorOf` raises the level, after it has chosen the wide revision gap of the lower one.
    featureLevel: isFinal && accessControl.table.tokens ? OldLevel.SignedTokens : OldLevel.EtcdRules,
    accessControl,
    archiveAndStandby: { ...EMPTY_META.archiveAndStandby, sparseUpTo: snapshot.sparseUpTo },
  })
  await store.fill([...batch, [META_KEY, meta]])
  return applied
}

function* rowsOf(snapshot: EtcdSnapshot): Generator<SnapshotRow> {
  const leases = new Set(snapshot.leases.map(({ id }) => id))
  let changes: EtcdChange[] = []
  let [number, size, liveMask, changeIndex] = [0, 0, 0, 0]
  const finishRow = (): SnapshotRow => {
    const body = Buffer.allocUnsafe(size)
    let at = 0
    for (const change of changes) at = writeChange(body, at, change.key, change.value, change)
    const key = numberedKey(Prefix.Row, ++number)
    return { key, value: sealedRecord(key, body), liveMask }
  }
  for (let change of snapshot.changes()) {
    if (snapshot.isLive(changeIndex++)) {
      liveMask |= 1 << changes.length
      // In etcd, a key whose lease is missing never expires.
      if (change.lease !== 0n && !leases.has(change.lease)) change = { ...change, lease: 0n }
    }
    changes.push(change)
    size += changeSize(change.key, change.value, change)
    if (changes.length < KV_TUNING.rowChanges && size < KV_TUNING.rowBytes) continue
    yield finishRow()
    changes = []
    size = liveMask = 0
  }
  if (changes.length > 0) yield finishRow()
}

/**
 * Converts the users and roles. etcd's bcrypt hashes cannot be used here, so only root gets a password, and it is a
 * new one. Throws ConfigurationError if they exceed Balsa's limits, or if root would be locked out.
 */
export async function importAccessControl(
  snapshot: EtcdSnapshot,
  rootPassword: string | undefined,
): Promise<AccessControl> {
  const { users, roles, authEnabled, authRevision, sha256 } = snapshot
  const refusal = (reason: string): Error =>
    new ConfigurationError(`${snapshot.name} ${reason}. Nothing was restored.`)
  const root = users.find(({ name }) => name === ROOT)
  if (rootPassword === undefined && authEnabled && root?.options?.noPassword !== true)
    throw refusal(
      "has access control enabled, and etcd's passwords cannot be imported: " +
        'set one for root with --root-password',
    )
  if (rootPassword !== undefined && root === undefined)
    throw refusal('has no root user: omit --root-password')
  const invalid = [...users, ...roles].find(({ name }) => !NAME.test(name))
  if (invalid !== undefined)
    throw refusal(
      `has a user or role ${JSON.stringify(invalid.name).replace(/\p{C}/gu, '?')} with an invalid name. ` +
        'Names can have up to 128 characters, with no invisible characters or leading space: ' +
        'replace it in etcd, then save a new snapshot',
    )
  // Use the snapshot's hash as the salt, because a random one would differ between members.
  const password = rootPassword === undefined ? NO_BYTES : await hashPassword(rootPassword, sha256)
  const accessControl = new AccessControl({
    enabled: authEnabled,
    // The cluster then starts at the level `SignedTokens`, so that `withOldTokens` does not apply.
    ...(password.length > 0 && { tokens: NO_TOKENS }),
    changes: Math.max(0, authRevision - 1),
    users: users.map(({ name, roles }) => ({ name, roles, password: name === ROOT ? password : NO_BYTES })),
    roles: roles
      .filter(({ name }) => name !== ROOT)
      .map(({ name, permissions }) => ({ name, permissions: permissions.flatMap(permissionOf) })),
  })
  if (accessControl.encoded.length > MAX_ACCESS_CONTROL_BYTES)
    throw refusal(
      `has more than ${MAX_ACCESS_CONTROL_BYTES} bytes of users and roles: ` +
        'delete some in etcd, then save a new snapshot',
    )
  return accessControl
}

/** Returns no permission for an empty range, which older etcd versions accept. */
function permissionOf({ access, key: from, rangeEnd }: StoredPermission): Permission[] {
  const isOpenEnded = rangeEnd.length === 1 && rangeEnd[0] === 0
  const to = isOpenEnded ? NO_BYTES : rangeEnd.length === 0 ? keyAfter(from) : rangeEnd
  if (!isOpenEnded && Buffer.compare(from, to) >= 0) return []
  const isReadWrite = access === Access.ReadWrite
  return [
    { from, to, read: isReadWrite || access === Access.Read, write: isReadWrite || access === Access.Write },
  ]
}
