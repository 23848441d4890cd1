import { resolve } from 'node:path'
import type { Command } from 'commander'
import { type ArchiveStatus, setArchive } from '../../client/operator-call.ts'
import { UnavailableError } from '../../errors.ts'
import { describeArchive, archiveOf, formatDuration, isArchiveFailing, summaryOf } from '../../overview.ts'
import type { Invocation } from '../context.ts'
import { ExitCode, UsageError } from '../failure.ts'
import { durationOption } from '../option-values.ts'
import { type Call, printResult, withClient } from '../with-client.ts'
import { addArchiveReadCommands } from './archive-read.ts'

/**
 * Default timeout in milliseconds. Longer than the leader's own timeout for an unresponsive target, so that the
 * leader's error reaches the user.
 */
const DEFAULT_TIMEOUT_MS = 20_000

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
  command.action(async (target: string, { archiveLag, keep }: { archiveLag?: number; keep?: number }) => {
    if (target.trim() === '')
      throw new UsageError('the target must not be empty: specify s3://bucket/path or a directory')
    const location = /^[a-z][a-z\d+.-]+:/i.test(target) ? target : resolve(target)
    await withClient(command, invocation, async (call) => {
      const archive = await configureArchive(call, location, archiveLag, keep)
      await printResult(call, { archive }, `Archiving to ${archive.location}.\n${formatSettings(archive)}`)
      return ExitCode.Ok
    })
  })
}

function addStop(group: Command, invocation: Invocation): void {
  const command = group.command('stop').description('archive the remaining changes and stop; deletes nothing')
  command.action(async () => {
    await withClient(command, invocation, async (call) => {
      const archive = await configureArchive(call, '')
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
      const { isTimeoutGiven, timeoutMs } = call.options
      const status = await call.client.status(isTimeoutGiven ? { timeoutMs } : {})
      const archive = archiveOf(status)
      if (archive === undefined && !status.leader) throw new UnavailableError(summaryOf(status))
      const text = archive
        ? `${describeArchive(archive)}\n${formatSettings(archive)}`
        : 'Archiving is off. Turn it on with `balsa archive start TARGET`.'
      await printResult(call, { archive: archive ?? null }, text)
      return archive === undefined || isArchiveFailing(archive) ? ExitCode.Unavailable : ExitCode.Ok
    })
  })
}

function configureArchive(
  { options }: Call,
  location: string,
  lagMs = 0,
  keepMs = 0,
): Promise<ArchiveStatus> {
  return setArchive(
    { location, lagMs, keepMs },
    { ...options, timeoutMs: options.isTimeoutGiven ? options.timeoutMs : DEFAULT_TIMEOUT_MS },
  )
}

function formatSettings({ folder, lagMs, keepMs }: ArchiveStatus): string {
  return `Changes are written to ${folder} within ${formatDuration(lagMs)} and retained for ${formatDuration(keepMs)}.`
}

function formatFinalState({ location, baseAtMs, revision, error }: ArchiveStatus): string {
  if (error !== '') return `The latest changes may be missing from ${location}: ${error}`
  return baseAtMs === 0
    ? `The first base backup had not been written to ${location} yet.`
    : `The archive in ${location} ends at revision ${revision}.`
}
