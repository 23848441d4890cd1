import { tmpdir } from 'node:os'
import type { BackupStream } from '../../client/admin/backup.ts'
import { type BackupSummary, readBackup, writeBackup } from '../../backup/content.ts'
import { BACKUP_WITH_PACKS } from '../../backup/format.ts'
import { EtcdSnapshotWriter } from '../../backup/etcd-snapshot/writer.ts'
import { withByteCount, openBackupFile } from './backup-file.ts'
import type { BackupTarget } from './backup-target.ts'
import { type CliContext, writeLines } from '../context.ts'
import { unpacked } from './decryption.ts'
import { UsageError } from '../failure.ts'
import { checkComplete, type IncompleteFlag } from './incomplete-copy.ts'
import { showProgress } from '../output/progress.ts'

interface Conversion extends IncompleteFlag {
  readonly target: BackupTarget
  readonly context: CliContext
  readonly signal: AbortSignal
  readonly disableAuth: boolean
}

/** Writes an etcd snapshot from a backup streamed by a node. */
export function convertStream(
  { head, chunks }: BackupStream,
  conversion: Conversion,
): Promise<BackupSummary> {
  return convert(conversion, async (writer) => {
    using progress = showProgress(
      conversion.context.stderr,
      `Backup from ${head.nodeId}`,
      head.estimatedBytes,
    )
    writer.begin(head.meta)
    return await writeBackup({
      head,
      chunks,
      createdAt: new Date(),
      destination: writer.destination,
      write: async () => {},
      progress: (bytes, keys) => progress.update(bytes, keys),
    })
  })
}

/** Writes an etcd snapshot from a backup file. */
export function convertFile(
  path: string,
  identities: readonly string[],
  conversion: Conversion,
): Promise<BackupSummary> {
  const { context, signal } = conversion
  return convert(conversion, async (writer) => {
    const { name, size, bytes } = await unpacked(
      await openBackupFile(path, context, signal),
      identities,
      signal,
    )
    using progress = showProgress(context.stderr, 'Converting', size)
    const source = withByteCount(bytes, (count) => progress.update(count))
    return await readBackup(source, {
      name,
      destination: writer.destination,
      onHead(head, format, { archiveAndStandby }) {
        checkComplete(archiveAndStandby, name, conversion)
        if (format === BACKUP_WITH_PACKS)
          throw new UsageError(`${name} is in an older format: restore it, then back up the new cluster`)
        writer.begin(Buffer.from(head.meta, 'base64'))
      },
    })
  })
}

async function convert(
  { target, context, signal, disableAuth }: Conversion,
  fill: (writer: EtcdSnapshotWriter) => Promise<BackupSummary>,
): Promise<BackupSummary> {
  const directory = target.directory ?? tmpdir()
  await using writer = new EtcdSnapshotWriter({ directory, reserveBytes: 0, signal, disableAuth })
  const summary = await fill(writer)
  for await (const chunk of writer.chunks()) await target.write(chunk)
  if (writer.authEnabled) {
    await writeLines(
      context.stderr,
      "Access control is on, and etcd cannot verify Balsa's passwords. Reset them in etcd using a client " +
        'certificate for root, or write the file with --disable-auth.',
    )
  }
  return summary
}
