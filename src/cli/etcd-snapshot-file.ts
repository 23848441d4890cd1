import { randomUUID } from 'node:crypto'
import { type FileHandle, open, unlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { EtcdRestoring } from '../storage/backup/restoring.ts'
import { BOLT_START, isBolt } from '../storage/etcd-snapshot/bolt-reader.ts'
import type { EtcdSnapshot } from '../storage/etcd-snapshot/reading.ts'
import type { BackupSource } from './backup-file.ts'
import { UsageError } from './failure.ts'

/** Tells a snapshot of etcd from a backup by its first bytes. The source that it returns still has them. */
export async function recognize(
  source: BackupSource,
): Promise<BackupSource & AsyncDisposable & { readonly isEtcd: boolean }> {
  const pieces = source.bytes[Symbol.asyncIterator]()
  let start = Buffer.alloc(0)
  while (start.length < BOLT_START) {
    const next = await pieces.next()
    if (next.done === true) break
    start = Buffer.concat([start, next.value])
  }
  async function* bytes(): AsyncGenerator<Uint8Array> {
    yield start
    yield* { [Symbol.asyncIterator]: () => pieces }
  }
  return {
    ...source,
    bytes: bytes(),
    isEtcd: isBolt(start),
    [Symbol.asyncDispose]: async () => void (await pieces.return?.()),
  }
}

/** Opens a snapshot for reading in any order. One that comes through a pipe is copied to a temporary file. */
export async function openSeekable({ name, size, bytes }: BackupSource): Promise<FileHandle> {
  if (size > 0) return open(name)
  const path = join(tmpdir(), `balsa-${randomUUID()}`)
  let file: FileHandle | undefined
  try {
    file = await open(path, 'wx+', 0o600)
    // Without a name, the copy goes with the process, however that ends.
    await unlink(path)
    await writeFile(file, bytes)
    return file
  } catch (error) {
    await file?.close()
    if (!(error instanceof Error && 'syscall' in error)) throw error
    throw new UsageError(
      `${name} cannot be copied to ${tmpdir()}: ${error.message}. Name a file, or set TMPDIR`,
    )
  }
}

/** Describes a snapshot that was restored with these rights, for people and for `--json`. */
export function describeSnapshot(
  snapshot: EtcdSnapshot,
  rights: EtcdRestoring['rights']['table'],
): { words: string; json: object; warnings: string[] } {
  const { revision, compactedRevision, present, leases, users, authEnabled, sha256 } = snapshot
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
    "etcd's passwords cannot be carried over. Once the cluster runs, set them with `balsa user password NAME -` for " +
    needPassword.map((name) => JSON.stringify(name)).join(', ')
  return {
    words: `a snapshot of etcd at revision ${revision}: ${counted.join(', ')}`,
    json: {
      etcd: {
        revision,
        compactedRevision,
        ...counts,
        authEnabled,
        needPassword,
        sha256: sha256.toString('hex'),
      },
    },
    warnings: needPassword.length === 0 ? [] : [warning],
  }
}
