import { statSync } from 'node:fs'
import type { Command } from 'commander'
import type { Span } from '../../backup/archive/catalog.ts'
import type { OnRead } from '../../backup/archive/reader/rebuild.ts'
import type { RestorePoint, Timeline } from '../../backup/archive/reader/timeline.ts'
import { InvalidArgumentError } from '../../common/errors.ts'
import type { CliContext } from '../context.ts'
import { UsageError } from '../failure.ts'
import { parseRevision } from '../input/option-values.ts'
import { warn } from '../mistakes.ts'
import type { Progress } from '../output/progress.ts'
import { quote } from '../input/shell-words.ts'
import { formatTime, timeOption } from '../input/times.ts'
import { multilineError } from '../../common/error-lines.ts'

/** The options that select a restore point in an archive. */
export interface RestorePointFlags {
  readonly at?: number
  readonly revision?: number
  readonly base?: number
}

/** Adds `--at`, `--revision` and `--base` to a command. */
export function addRestorePointOptions(command: Command): Command {
  return command
    .addOption(timeOption('--at <time>', 'use the state at this time').conflicts('revision'))
    .option('--revision <revision>', 'use the state at this revision', parseRevision)
    .option(
      '--base <revision>',
      'ignore base backups after this revision, to work around a damaged one',
      parseRevision,
    )
}

/** Distinguishes an archive, which is a URL or a directory, from a backup file. */
export function isArchive(target: string): boolean {
  if (target === '-') return false
  try {
    return statSync(target).isDirectory()
  } catch {
    return /^[a-z][a-z\d]+:\/\//i.test(target)
  }
}

/** Opens the archive at a location. Throws UsageError unless there is exactly one. */
export async function openTimeline(
  target: string,
  identities: readonly string[],
  { env }: CliContext,
  signal: AbortSignal,
): Promise<Timeline> {
  const { openStore } = await import('../../backup/archive/stores/open.ts')
  const { findArchives, READ_AHEAD_BYTES } = await import('../../backup/archive/archive.ts')
  const { Timeline } = await import('../../backup/archive/reader/timeline.ts')
  const store = await openStore(target, { env, signal, downloadBytes: READ_AHEAD_BYTES })
  const timelines = await Promise.all(
    (await findArchives(store, { identities })).map((archive) => Timeline.of(archive, formatTime)),
  )
  if (timelines.length === 1) return timelines[0]!
  if (timelines.length === 0) {
    throw new UsageError(
      `${store.location} has no archive, or its first base backup is not complete yet. ` +
        'Specify the target of `balsa archive start`, as seen from this machine',
    )
  }
  const lines = timelines
    .sort((a, b) => b.end.timeMs - a.end.timeMs)
    .map(({ archive, extent }) => `  ${quote(archive.location)}  ${extent}`)
  throw multilineError(UsageError, [
    `${store.location} has ${timelines.length} archives. Specify one:`,
    ...lines,
  ])
}

/** Finds the restore point that the options select, by default the latest. */
export async function chooseRestorePoint(
  timeline: Timeline,
  { at, revision, base }: RestorePointFlags,
  context: CliContext,
): Promise<RestorePoint> {
  if (at === undefined)
    return await timeline.withAllEvents(timeline.atRevision(revision ?? timeline.end.revision, base))
  if (at > Math.max(Date.now(), timeline.end.timeMs)) {
    throw new InvalidArgumentError(
      `${formatTime(at)} is in the future. Check the time zone, or omit --at for the latest state.`,
      { reason: 'FUTURE_REVISION' },
    )
  }
  const point = await timeline.atTime(at, base)
  if (point.doubtful !== undefined) {
    const advice = 'To choose another, see `balsa archive log` and pass --revision'
    await warn(context, `${describeDoubt(point.doubtful, at)}; using revision ${point.revision}. ${advice}`)
  }
  return point
}

export function describeDoubt({ first, last }: Span, atMs: number): string {
  const revisions = first === last ? `revision ${first}` : `revisions ${first} to ${last}`
  return `a clock was wrong, so the changes at ${revisions} may be from before or after ${formatTime(atMs)}`
}

/** Describes the selected revision, and how the time was interpreted. */
export function describeRestorePoint(
  { end }: Timeline,
  { revision }: RestorePoint,
  { at }: RestorePointFlags,
): string {
  // An idle cluster is indistinguishable from a stopped archive, so show where the archive ends.
  const latestNote =
    revision === end.revision ? ` (the latest: the archive ends at ${formatTime(end.timeMs)})` : ''
  return `${at === undefined ? '' : `${formatTime(at)}, which is `}revision ${revision}${latestNote}`
}

/** Describes the restore point for `--json`. */
export function restorePointJson(
  { archive, end }: Timeline,
  { revision, base, doubtful }: RestorePoint,
  { at }: RestorePointFlags,
): object {
  return {
    location: archive.location,
    revision,
    baseRevision: base.revision,
    at: at === undefined ? null : new Date(at).toISOString(),
    endsAt: new Date(end.timeMs).toISOString(),
    ...(doubtful && { doubtful }),
  }
}

/** Returns a callback that reports read progress, and throws once the signal aborts. */
export function progressReporter(progress: Progress, signal: AbortSignal): OnRead {
  let total = 0
  return (bytes) => {
    signal.throwIfAborted()
    progress.update((total += bytes))
  }
}
