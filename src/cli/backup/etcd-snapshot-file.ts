import type { EtcdRestoreOptions } from '../../backup/restore.ts'
import { BOLT_PREFIX_BYTES, isBolt } from '../../backup/etcd-snapshot/bolt-reader.ts'
import type { EtcdSnapshot } from '../../backup/etcd-snapshot/reader.ts'
import { type BackupSource, peek } from './backup-file.ts'

/** Distinguishes an etcd snapshot from a backup by its first bytes. The returned source still includes them. */
export async function detectFormat(
  input: BackupSource,
): Promise<BackupSource & AsyncDisposable & { readonly isEtcd: boolean }> {
  const { start, source } = await peek(input, BOLT_PREFIX_BYTES)
  return { ...source, isEtcd: isBolt(start) }
}

/** Describes a snapshot that was restored with these users and roles, as text and for `--json`. */
export function describeSnapshot(
  snapshot: EtcdSnapshot,
  accessControl: EtcdRestoreOptions['accessControl']['table'],
): { words: string; json: object; warnings: string[] } {
  const { revision, compactedRevision, keys, leases, users, authEnabled, sha256, hasChecksum } = snapshot
  const counts = {
    keys,
    leases: leases.length,
    users: users.length,
    roles: accessControl.roles.length,
  }
  const formattedCounts = Object.entries(counts).map(
    ([noun, count]) => `${count.toLocaleString('en')} ${count === 1 ? noun.slice(0, -1) : noun}`,
  )
  const withPassword = accessControl.users
    .filter(({ password }) => password.length > 0)
    .map(({ name }) => name)
  const needPassword = users
    .filter(({ name, options }) => options?.noPassword !== true && !withPassword.includes(name))
    .map(({ name }) => name)
  const passwordWarning =
    "etcd's passwords cannot be carried over. Once the cluster is running, set them with `balsa user password NAME -` for " +
    needPassword.map((name) => JSON.stringify(name)).join(', ')
  const checksumWarning =
    `${snapshot.name} has no checksum (like etcd's member/snap/db), so damaged values cannot be detected. ` +
    'It may be missing the latest writes, which etcd keeps in its WAL, and is consistent only if etcd ' +
    'was stopped when it was copied.'
  return {
    words: `an etcd snapshot at revision ${revision}: ${formattedCounts.join(', ')}`,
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
    warnings: [
      ...(hasChecksum ? [] : [checksumWarning]),
      ...(needPassword.length === 0 ? [] : [passwordWarning]),
    ],
  }
}
