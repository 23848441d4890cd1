import { existsSync } from 'node:fs'
import { type Command, Option } from 'commander'
import type { BackupStream } from '../../../client/admin/backup.ts'
import { systemClock } from '../../../common/clock.ts'
import { DamagedError } from '../../../common/errors.ts'
import type { BackupSummary } from '../../../backup/content.ts'
import { checkRecipients } from '../../../backup/encryption.ts'
import { SnapshotError } from '../../../storage/snapshot/snapshot.ts'
import { withByteCount, openBackupFile, summaryJson, formatSummary } from '../../backup/backup-file.ts'
import { requestBackup } from '../../backup/backup-source.ts'
import { encrypting, openBackupTarget, type BackupTarget } from '../../backup/backup-target.ts'
import { type CliContext, type Invocation, writeResult, writeLines } from '../../context.ts'
import { unpacked } from '../../backup/decryption.ts'
import { UsageError } from '../../failure.ts'
import { globalOptions } from '../../global-options.ts'
import {
  allowIncompleteOption,
  checkComplete,
  type IncompleteFlag,
  incompleteWarning,
} from '../../backup/incomplete-copy.ts'
import {
  type EncryptToFlag,
  encryptToOption,
  formatRecipients,
  type IdentityFlag,
  identityOption,
  readIdentities,
  readRecipients,
} from '../../backup/key-files.ts'
import { showProgress } from '../../output/progress.ts'
import { interruptible } from '../../signals.ts'
import { checkName } from '../../mistakes.ts'
import type { DirectoryCopy } from '../../../storage/recovery/copy.ts'

interface BackupFlags extends IncompleteFlag, EncryptToFlag, IdentityFlag {
  readonly force?: boolean
  readonly data?: string
  readonly format: 'balsa' | 'etcd'
  readonly from?: string
  readonly disableAuth?: boolean
  readonly allowLostLog?: boolean
}

/** `balsa backup FILE` writes a consistent backup of a running cluster. `balsa backup verify FILE` checks one. */
export function addBackup(program: Command, invocation: Invocation): void {
  const command = program
    .command('backup')
    .description('back up a running cluster to a file; see also `balsa restore`')
    .argument('<file>', 'output file or pipe, or - for standard output')
    .addOption(new Option('--force', 'overwrite the file if it exists'))
    .addOption(encryptToOption())
    .addOption(
      new Option('--data <dir>', 'back up the data directory of a stopped node instead of a running cluster'),
    )
    .addOption(
      new Option('--format <format>', 'output format; etcd writes a snapshot for `etcdutl snapshot restore`')
        .choices(['balsa', 'etcd'])
        .default('balsa'),
    )
    .addOption(
      new Option(
        '--from <file>',
        'with --format etcd, convert this backup file instead of reading from a cluster',
      ).conflicts('data'),
    )
    .addOption(identityOption())
    .addOption(new Option('--disable-auth', 'with --format etcd, turn off access control in the snapshot'))
    .addOption(allowIncompleteOption())
    .option('--allow-lost-log', 'with --data, accept a damaged log; the latest writes may be missing')
  command.addHelpText(
    'after',
    '\nFor this command, --timeout limits how long a node may go without sending data (default: 30s).\n' +
      'The backup as a whole has no time limit.',
  )
  command.action(async (file: string, flags: BackupFlags) => {
    await backUp(file, flags, command, invocation)
  })
  const verify = command
    .command('verify')
    .description('verify a backup and summarize its contents; exits with 4 if it is damaged')
    .argument('<file>', 'backup file, or - for standard input')
    .addOption(identityOption())
    .addOption(allowIncompleteOption())
  verify.action(async (file: string) => await verifyFile(file, verify, invocation))
}

async function backUp(
  name: string,
  {
    force = false,
    data,
    format,
    from,
    disableAuth = false,
    allowIncomplete = false,
    allowLostLog = false,
    ...keyFlags
  }: BackupFlags,
  command: Command,
  invocation: Invocation,
): Promise<void> {
  const { context } = invocation
  const options = globalOptions(command, context.env)
  if (format !== 'etcd' && (from !== undefined || disableAuth))
    throw new UsageError(`${disableAuth ? '--disable-auth' : '--from'} requires --format etcd`)
  if (allowLostLog && data === undefined) throw new UsageError('--allow-lost-log requires --data')
  if (keyFlags.identity !== undefined && from === undefined)
    throw new UsageError('--identity requires --from. To encrypt a backup, use --encrypt-to')
  if (keyFlags.encryptTo !== undefined && format === 'etcd') {
    throw new UsageError(
      '--format etcd needs unencrypted temporary files, so it cannot be used with --encrypt-to. ' +
        'Take an encrypted backup, and convert it when needed with --from and --identity',
    )
  }
  await checkName(context, name)
  const recipients = await checkRecipients(await readRecipients(keyFlags, context))
  const identities = from === undefined ? [] : await readIdentities(keyFlags, context, [from])
  const etcd = format === 'etcd' ? await import('../../backup/etcd-backup.ts') : undefined
  await interruptible(context.signals, async (signal) => {
    const output = await openBackupTarget(name, context, { force, signal })
    const target = recipients.length === 0 ? output : encrypting(output, recipients)
    let summary: BackupSummary
    try {
      const conversion = { target, context, signal, disableAuth, allowIncomplete }
      const writeStream = (stream: BackupStream): Promise<BackupSummary> =>
        etcd === undefined ? copy(stream, target, context) : etcd.convertStream(stream, conversion)
      if (etcd !== undefined && from !== undefined)
        summary = await etcd.convertFile(from, identities, conversion)
      else if (data !== undefined)
        summary = await backUpStoppedNode(data, writeStream, { ...conversion, allowLostLog })
      else summary = await writeStream(await requestBackup(context, options, signal))
      await target.finish()
    } catch (error) {
      await target.abandon()
      if (!(error instanceof SnapshotError)) throw error
      throw new DamagedError(
        `The backup from ${data ?? 'the cluster'} is damaged or incomplete: ${error.message}. Try again from another node`,
        { cause: error },
      )
    }
    const isEncrypted = recipients.length > 0
    const result = { ...summaryJson(summary), ...(isEncrypted && { recipients }) }
    const lines = [
      `Backed up ${formatSummary(summary)}`,
      ...(isEncrypted ? [formatRecipients(recipients)] : []),
    ]
    if (!target.isStandardOutput) await writeResult(context, options.json, result, ...lines)
    else if (!options.json) await writeLines(context.stderr, ...lines)
    await printWarnings(summary, context)
  })
}

async function printWarnings(summary: BackupSummary, { stderr }: CliContext): Promise<void> {
  const { head, meta, checksumsOnly } = summary
  const warning = incompleteWarning(meta.archiveAndStandby, 'the backup')
  if (warning !== undefined) await writeLines(stderr, `balsa: ${warning}`)
  const unverified = `the backup's checksums were verified, but not its contents, because the cluster is newer than this command`
  if (checksumsOnly)
    await writeLines(stderr, `balsa: ${unverified}. Use Balsa ${head.version} to verify or restore it`)
}

async function copy(
  { head, chunks }: BackupStream,
  target: BackupTarget,
  context: CliContext,
): Promise<BackupSummary> {
  const { writeBackup } = await import('../../../backup/content.ts')
  using progress = showProgress(context.stderr, `Backup from ${head.nodeId}`, head.estimatedBytes)
  return await writeBackup({
    head,
    chunks,
    createdAt: new Date(),
    write: (bytes) => target.write(bytes),
    progress: (bytes, keys) => progress.update(bytes, keys),
  })
}

/** Backs up the data directory of a stopped node. */
async function backUpStoppedNode(
  data: string,
  writeStream: (stream: BackupStream) => Promise<BackupSummary>,
  {
    context,
    signal,
    ...flags
  }: Pick<BackupFlags, 'allowIncomplete' | 'allowLostLog'> & {
    readonly context: CliContext
    readonly signal: AbortSignal
  },
): Promise<BackupSummary> {
  if (!existsSync(data)) throw new UsageError(`no such directory: ${data}`)
  const { NodeDisk } = await import('../../../storage/node-disk.ts')
  const { copyDirectory } = await import('../../../storage/recovery/copy.ts')
  const { decodeSnapshotMeta } = await import('../../../storage/snapshot/chunk.ts')
  const { preserveOwnership } = await import('../../../storage/directory-owner.ts')
  const disk = await NodeDisk.open(data)
  const use = async ({ head, chunks, loss }: DirectoryCopy): Promise<BackupSummary> => {
    checkComplete(decodeSnapshotMeta(head.meta).archiveAndStandby, data, flags)
    if (loss !== undefined) await writeLines(context.stderr, `balsa: the log in ${data} is damaged. ${loss}`)
    async function* untilAborted(): AsyncGenerator<Uint8Array> {
      for await (const chunk of chunks) {
        signal.throwIfAborted()
        yield chunk
      }
    }
    return writeStream({ head, chunks: untilAborted() })
  }
  return preserveOwnership(data, () =>
    copyDirectory(disk, systemClock({ keepAlive: true }), context.version, use, flags),
  )
}

async function verifyFile(file: string, command: Command, invocation: Invocation): Promise<void> {
  const { readBackup } = await import('../../../backup/content.ts')
  const { context } = invocation
  const { json } = globalOptions(command, context.env)
  const flags = command.optsWithGlobals<BackupFlags>()
  if (flags.encryptTo !== undefined) throw new UsageError('to verify an encrypted backup, use --identity')
  const identities = await readIdentities(flags, context, [file])
  const { name, size, bytes } = await unpacked(await openBackupFile(file, context), identities)
  let summary: BackupSummary
  {
    using progress = showProgress(context.stderr, 'Verifying', size)
    const source = withByteCount(bytes, (count) => progress.update(count))
    summary = await readBackup(source, { name })
  }
  checkComplete(summary.meta.archiveAndStandby, name, flags)
  await writeResult(context, json, summaryJson(summary), `${name} is intact: ${formatSummary(summary)}`)
  await printWarnings(summary, context)
}
