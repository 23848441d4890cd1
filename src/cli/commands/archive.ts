import { resolve } from 'node:path'
import type { Command } from 'commander'
import { type ArchiveStatus, setArchive } from '../../client/operator-call.ts'
import { UnavailableError } from '../../errors.ts'
import { archiveInWords, archiveOf, formatDuration, isArchiveFailing, summaryOf } from '../../overview.ts'
import type { Invocation } from '../context.ts'
import { ExitCode, UsageError } from '../failure.ts'
import { durationOption } from '../option-values.ts'
import { type Call, printResult, withClient } from '../with-client.ts'
import { addArchiveReading } from './archive-reading.ts'

/** The default time-out, in milliseconds: longer than the leader waits for a silent target, so that its error arrives. */
const SET_MS = 20_000

/** `balsa archive`: controls and reads the continuous copy of the cluster. */
export function addArchive(program: Command, invocation: Invocation): void {
  const group = program
    .command('archive')
    .description('keep every change in S3 or a folder, and read it back')
  addStart(group, invocation)
  addStop(group, invocation)
  addStatus(group, invocation)
  addArchiveReading(group, invocation)
}

function addStart(group: Command, invocation: Invocation): void {
  const command = group
    .command('start')
    .description('start the archive, or change its rules')
    .argument('<target>', 's3://bucket/path, or a folder that all nodes share')
    .addOption(durationOption('--archive-lag <duration>', 'how far behind it may be (default: 5s)', 1, 100))
    .addOption(durationOption('--keep <duration>', 'how far back a restore can go (default: 30d)', 36_500))
  command.action(async (target: string, { archiveLag, keep }: { archiveLag?: number; keep?: number }) => {
    if (target.trim() === '') throw new UsageError('the target is empty: give s3://bucket/path or a folder')
    const location = /^[a-z][a-z\d+.-]+:/i.test(target) ? target : resolve(target)
    await withClient(command, invocation, async (call) => {
      const archive = await set(call, location, archiveLag, keep)
      await printResult(call, { archive }, `Archiving to ${archive.location}.\n${rulesInWords(archive)}`)
      return ExitCode.Ok
    })
  })
}

function addStop(group: Command, invocation: Invocation): void {
  const command = group.command('stop').description('write the last changes and stop; deletes nothing')
  command.action(async () => {
    await withClient(command, invocation, async (call) => {
      const archive = await set(call, '')
      if (archive.location === '') await printResult(call, { archive: null }, 'No archive was on.')
      else await printResult(call, { archive }, `Stopped. ${endInWords(archive)}`)
      return ExitCode.Ok
    })
  })
}

function addStatus(group: Command, invocation: Invocation): void {
  const command = group
    .command('status')
    .description('show how far behind it is; exits with 3 if it is off, late or failing')
  command.action(async () => {
    await withClient(command, invocation, async (call) => {
      const { isTimeoutGiven, timeoutMs } = call.options
      const status = await call.client.status(isTimeoutGiven ? { timeoutMs } : {})
      const archive = archiveOf(status)
      if (archive === undefined && !status.leader) throw new UnavailableError(summaryOf(status))
      const words = archive
        ? `${archiveInWords(archive)}\n${rulesInWords(archive)}`
        : 'No archive is on. Start one with `balsa archive start TARGET`.'
      await printResult(call, { archive: archive ?? null }, words)
      return archive === undefined || isArchiveFailing(archive) ? ExitCode.Unavailable : ExitCode.Ok
    })
  })
}

function set({ options }: Call, location: string, lagMs = 0, keepMs = 0): Promise<ArchiveStatus> {
  return setArchive(
    { location, lagMs, keepMs },
    { ...options, timeoutMs: options.isTimeoutGiven ? options.timeoutMs : SET_MS },
  )
}

function rulesInWords({ folder, lagMs, keepMs }: ArchiveStatus): string {
  return `Changes reach its folder ${folder} within ${formatDuration(lagMs)}, and stay for ${formatDuration(keepMs)}.`
}

function endInWords({ location, baseAtMs, revision, error }: ArchiveStatus): string {
  if (error !== '') return `The last changes may be missing in ${location}: ${error}`
  return baseAtMs === 0
    ? `The first base had not reached ${location} yet.`
    : `The archive in ${location} ends at revision ${revision}.`
}
