import { resolve } from 'node:path'
import { type Command, Option } from 'commander'
import { type ArchiveStatus, setArchive } from '../../../client/admin/operator-call.ts'
import { UnavailableError } from '../../../common/errors.ts'
import { formatDuration } from '../../../common/format.ts'
import { archiveOf, isArchiveFailing } from '../../../health/progress.ts'
import { describeArchive, summaryOf } from '../../../health/summaries.ts'
import { isMixed } from '../../../backup/encryption.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import {
  type EncryptToFlag,
  encryptToOption,
  formatRecipients,
  readRecipients,
} from '../../backup/key-files.ts'
import { durationOption } from '../../input/option-values.ts'
import {
  type Call,
  printResult,
  requireLeaderStatus,
  statusWithLeader,
  withClient,
} from '../../with-client.ts'
import { addArchiveReadCommands } from './archive-read.ts'
import { checkName, warn } from '../../mistakes.ts'

/**
 * Default timeout in milliseconds. Longer than the leader's own timeout for an unresponsive target, so that the
 * leader's error reaches the user.
 */
const DEFAULT_TIMEOUT_MS = 20_000

interface StartFlags extends EncryptToFlag {
  readonly archiveLag?: number
  readonly keep?: number
  /** False with `--no-encryption`. */
  readonly encryption: boolean
}

/** `balsa archive`: manages and reads the cluster's continuous backup. */
export function addArchive(program: Command, invocation: Invocation): void {
  const group = program.command('archive').description('manage continuous backup to S3 or a shared directory')
  addStart(group, invocation)
  addStop(group, invocation)
  addStatus(group, invocation)
  addArchiveReadCommands(group, invocation)
}

function addStart(group: Command, invocation: Invocation): void {
  const command = group
    .command('start')
    .description('start archiving, or change the archive settings')
    .argument('<target>', 's3://bucket/path, or a directory shared by all nodes')
    .addOption(
      durationOption(
        '--archive-lag <duration>',
        'maximum delay before a change is archived (default: 5s)',
        1,
        100,
      ),
    )
    .addOption(durationOption('--keep <duration>', 'how long to retain changes (default: 30d)', 36_500))
    .addOption(encryptToOption())
    .addOption(
      new Option('--no-encryption', "do not encrypt (default: keep a running archive's keys)").conflicts(
        'encryptTo',
      ),
    )
  command.action(async (target: string, flags: StartFlags) => {
    if (target.trim() === '')
      throw new UsageError('the target must not be empty: specify s3://bucket/path or a directory')
    await checkName(invocation.context, target)
    const location = /^[a-z][a-z\d+.-]+:/i.test(target) ? target : resolve(target)
    const { archiveLag: lagMs = 0, keep: keepMs = 0, encryption } = flags
    const recipients = await readRecipients(flags, invocation.context)
    await withClient(command, invocation, async (call) => {
      if (recipients.length > 0) await requireEncryptionLevel(call)
      const archive = await configureArchive(call, {
        location,
        lagMs,
        keepMs,
        recipients,
        plaintext: !encryption,
      })
      if (isMixed(archive.recipients ?? []))
        await warn(
          invocation.context,
          'the archive has post-quantum and classic keys. Any one key opens it, so it has no post-quantum protection: use only age1pq1… keys',
        )
      await printResult(call, { archive }, `Archiving to ${archive.location}.`, ...formatSettings(archive))
      return ExitCode.Ok
    })
  })
}

function addStop(group: Command, invocation: Invocation): void {
  const command = group.command('stop').description('archive the remaining changes and stop; deletes nothing')
  command.action(async () => {
    await withClient(command, invocation, async (call) => {
      const archive = await configureArchive(call, { location: '', lagMs: 0, keepMs: 0 })
      if (archive.location === '') await printResult(call, { archive: null }, 'Archiving is already off.')
      else await printResult(call, { archive }, `Stopped. ${formatFinalState(archive)}`)
      return ExitCode.Ok
    })
  })
}

function addStatus(group: Command, invocation: Invocation): void {
  const command = group
    .command('status')
    .description('show the archive status and lag; exits with 3 if it is off, late or failing')
  command.action(async () => {
    await withClient(command, invocation, async (call) => {
      const status = await requireLeaderStatus(call)
      const archive = archiveOf(status)
      if (archive === undefined && !status.leader) throw new UnavailableError(summaryOf(status))
      const lines = archive
        ? [describeArchive(archive), ...formatSettings(archive)]
        : ['Archiving is off. Turn it on with `balsa archive start TARGET`.']
      await printResult(call, { archive: archive ?? null }, ...lines)
      return archive === undefined || isArchiveFailing(archive) ? ExitCode.Unavailable : ExitCode.Ok
    })
  })
}

/** The feature level from which a node knows the recipients of an archive. */
const ENCRYPTION_LEVEL = 9

/** Nodes before 0.7.0 are unsupported, but one that dropped the recipients would silently write the archive in plaintext. */
async function requireEncryptionLevel(call: Call): Promise<void> {
  const status = await statusWithLeader(call)
  // The level never decreases, so any node's report is proof.
  const level = Math.max(0, ...status.nodes.map(({ featureLevel }) => featureLevel ?? 0))
  if (level >= ENCRYPTION_LEVEL) return
  if (!status.leader) throw new UnavailableError(summaryOf(status))
  throw new UnavailableError(
    `an encrypted archive requires feature level ${ENCRYPTION_LEVEL}, but the cluster is at level ${level}: ` +
      'its nodes run an older release. Nothing was changed',
    { diagnosis: 'OLDER_RELEASE' },
  )
}

function configureArchive(
  { options }: Call,
  request: Parameters<typeof setArchive>[0],
): Promise<ArchiveStatus> {
  return setArchive(request, {
    ...options,
    timeoutMs: options.isTimeoutGiven ? options.timeoutMs : DEFAULT_TIMEOUT_MS,
  })
}

function formatSettings(
  archive: Pick<ArchiveStatus, 'folder' | 'lagMs' | 'keepMs'> & Partial<ArchiveStatus>,
): string[] {
  const { folder, lagMs, keepMs, endpoint, credentials, recipients = [] } = archive
  return [
    `Changes are written to ${folder} within ${formatDuration(lagMs)} and retained for ${formatDuration(keepMs)}.`,
    ...(endpoint ? [`Endpoint: ${endpoint}`] : []),
    ...(credentials ? [`Credentials: ${credentials}`] : []),
    recipients.length > 0 ? formatRecipients(recipients) : 'Not encrypted by Balsa.',
  ]
}

function formatFinalState({ location, baseAtMs, revision, error }: ArchiveStatus): string {
  if (error !== '') return `The latest changes may be missing from ${location}: ${error}`
  return baseAtMs === 0
    ? `The first base backup had not been written to ${location} yet.`
    : `The archive in ${location} ends at revision ${revision}.`
}
