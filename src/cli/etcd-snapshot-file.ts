import type { EtcdRestoring } from '../storage/backup/restoring.ts'
import { BOLT_START, isBolt } from '../storage/etcd-snapshot/bolt-reader.ts'
import type { EtcdSnapshot } from '../storage/etcd-snapshot/reading.ts'
import { type BackupSource, peek } from './backup-file.ts'

/** Distinguishes an etcd snapshot from a backup by its first bytes. The returned source still includes them. */
export async function recognize(
  given: BackupSource,
): Promise<BackupSource & AsyncDisposable & { readonly isEtcd: boolean }> {
  const { start, source } = await peek(given, BOLT_START)
  return { ...source, isEtcd: isBolt(start) }
}

/** Describes a snapshot that was restored with these users and roles, as text and for `--json`. */
export function describeSnapshot(
  snapshot: EtcdSnapshot,
  rights: EtcdRestoring['rights']['table'],
): { words: string; json: object; warnings: string[] } {
  const { revision, compactedRevision, present, leases, users, authEnabled, sha256, hasChecksum } = snapshot
  const counts = {
    keys: present.length,
    leases: leases.length,
    users: users.length,
    roles: rights.roles.length,
  }
  const counted = Object.entries(counts).map(
    ([things, count]) => `${count.toLocaleString('en')} ${count === 1 ? things.slice(0, -1) : things}`,
  )
  const withPassword = rights.users.filter(({ password }) => password.length > 0).map(({ name }) => name)
  const needPassword = users
    .filter(({ name, options }) => options?.noPassword !== true && !withPassword.includes(name))
    .map(({ name }) => name)
  const warning =
    "etcd's passwords cannot be carried over. Once the cluster is running, set them with `balsa user password NAME -` for " +
    needPassword.map((name) => JSON.stringify(name)).join(', ')
  const unchecked =
    `${snapshot.name} has no checksum (like etcd's member/snap/db), so damaged values cannot be detected. ` + 'It may be missing the latest writes, which etcd keeps in its WAL, and is consistent only if etcd ' + 'was stopped when it was copied.'
  return {
    words: `an etcd snapshot at revision ${revision}: ${counted.join(', ')}`,
    json: {
      etcd: {
        revision,
        compactedRevision,
        ...counts,
        authEnabled,
        needPassword,
        sha256: sha256.toString('hex'),
        hasChecksum,
      },
    },
    warnings: [...(hasChecksum ? [] : [unchecked]), ...(needPassword.length === 0 ? [] : [warning])],
  }
}
