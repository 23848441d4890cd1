import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import type { Timeline } from '../../../backup/archive/reader/timeline.ts'
import { systemClock } from '../../../common/clock.ts'
import { UnavailableError } from '../../../common/errors.ts'
import {
  addRestorePointOptions,
  chooseRestorePoint,
  type RestorePointFlags,
  restorePointJson,
  describeDoubt,
  describeRestorePoint,
  openTimeline,
  progressReporter,
} from '../../backup/archive-source.ts'
import { type CliContext, type Invocation, print, writeResult, writeLines } from '../../context.ts'
import { escapeLine } from '../../output/escape.ts'
import { ExportRecords, KEEP_TTL_HELP } from '../../output/export-records.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { globalOptions } from '../../global-options.ts'
import { type IdentityFlag, identityOption, readIdentities } from '../../backup/key-files.ts'
import { showProgress } from '../../output/progress.ts'
import { interruptible } from '../../signals.ts'
import { checkEqualTimes, formatTime, timeOption } from '../../input/times.ts'
import { checkPrefixes, warn } from '../../mistakes.ts'
import { display, jsonKey } from '../../input/values.ts'
import { type Call, statusWithLeader, withClient } from '../../with-client.ts'

interface ReadContext {
  readonly timeline: Timeline
  readonly context: CliContext
  readonly json: boolean
  readonly signal: AbortSignal
}

interface LogFlags {
  readonly since?: number
  readonly until?: number
  readonly deleted?: boolean
}

interface GetFlags extends RestorePointFlags {
  readonly keepTtl?: boolean
}

const FROM_ADVICE = 'To read an archive without a running cluster, pass --from LOCATION'

/** Maximum wait for the latest changes to reach the archive, and the polling interval, in milliseconds. */
const CATCH_UP_MS = 10_000
const POLL_MS = 200

/** A separate function, because tsc does not rewrite the extension of a dynamic import in a block with `using`. */
const loadRebuildModule = () => import('../../../backup/archive/reader/rebuild.ts')

/** `balsa archive log`, `get` and `verify`. They read the archive directly, and use the cluster only to locate it. */
export function addArchiveReadCommands(group: Command, invocation: Invocation): void {
  const add = (name: string, description: string): Command =>
    group
      .command(name)
      .description(description)
      .option(
        '--from <location>',
        's3://bucket/path or a directory (default: the archive of the running cluster)',
      )
      .addOption(identityOption())

  const nowMs = Date.now()
  add('log', 'show who changed or deleted which keys, and when')
    .argument('[prefix]', 'key prefix, such as jobs/ (default: all keys)')
    .addOption(timeOption('--since <time>', 'show only changes since this time', nowMs))
    .addOption(timeOption('--until <time>', 'show only changes until this time', nowMs))
    .option('--deleted', 'show only deletions')
    .action((prefix: string | undefined, flags: LogFlags, command: Command) =>
      withArchive(command, invocation, (readContext) => log(readContext, Buffer.from(prefix ?? ''), flags)),
    )
  addRestorePointOptions(
    add('get', 'print the entries under a prefix as of a restore point, for `balsa import -`'),
  )
    .argument('<prefix>', 'key prefix, such as config/, or "" for all keys')
    .option('--keep-ttl', KEEP_TTL_HELP)
    .action((prefix: string, flags: GetFlags, command: Command) =>
      withArchive(command, invocation, (readContext) => get(readContext, Buffer.from(prefix), flags)),
    )
  addRestorePointOptions(
    add(
      'verify',
      'verify the whole archive or one restore point; exits with 4 if it is damaged, 1 if it has gaps',
    ),
  )
    .argument('[location]', 'archive location; an alternative to --from')
    .action((location: string | undefined, flags: RestorePointFlags, command: Command) =>
      withArchive(command, invocation, (readContext) => verify(readContext, flags), location),
    )
}

async function withArchive(
  command: Command,
  invocation: Invocation,
  action: (readContext: ReadContext) => Promise<number>,
  location = command.opts<{ from?: string }>().from,
): Promise<void> {
  const { context } = invocation
  const { json } = globalOptions(command, context.env)
  await checkPrefixes(command, context)
  const identities = await readIdentities(command.opts<IdentityFlag>(), context)
  if (location === undefined) {
    await withClient(command, invocation, async (call) => {
      location = await locateArchive(call)
      return ExitCode.Ok
    }).catch((cause: unknown) => {
      throw cause instanceof UnavailableError
        ? new UnavailableError(`${cause.message}. ${FROM_ADVICE}`, { cause, diagnosis: cause.diagnosis })
        : cause
    })
  }
  invocation.exitCode = await interruptible(
    context.signals,
    async (signal) =>
      action({ timeline: await openTimeline(location!, identities, context, signal), context, json, signal }),
    { withHangup: true },
  )
}

/**
 * Gets the archive's location from the cluster. Waits for the archive to catch up, because the change that the user
 * wants to undo may be only a second old.
 */
async function locateArchive(call: Call): Promise<string> {
  const { options, invocation } = call
  const { stderr } = invocation.context
  const timeoutMs = options.isTimeoutGiven ? options.timeoutMs : undefined
  const deadline = performance.now() + (timeoutMs ?? CATCH_UP_MS)
  for (let targetRevision: number | undefined; ; await sleep(POLL_MS)) {
    const nodes = (await statusWithLeader(call)).nodes.filter(({ reachable }) => reachable)
    const leader = nodes.find(({ role }) => role === 'leader')
    const node = leader ?? nodes[0]
    if (node === undefined) throw new UnavailableError('no node is reachable')
    const { archive } = node
    if (!archive?.location) throw new UsageError(`the cluster has no archive. ${FROM_ADVICE}`)
    const location = `${archive.location.replace(/\/+$/, '')}/${archive.folder}`
    const isFirstPoll = targetRevision === undefined
    targetRevision ??= node.revision ?? 0
    if (archive.revision >= targetRevision) return location
    if (isFirstPoll && !options.json)
      await writeLines(stderr, `Waiting for the archive to reach revision ${targetRevision} …`)
    if (leader !== undefined && !archive.error && performance.now() < deadline) continue
    await writeLines(
      stderr,
      `balsa: the archive may be missing the latest changes; the cluster is at revision ${targetRevision}`,
    )
    return location
  }
}

async function log(
  { timeline, context, json, signal }: ReadContext,
  prefix: Buffer,
  flags: LogFlags,
): Promise<number> {
  const { since = 0, until = Infinity, deleted = false } = flags
  const { stdout, stderr } = context
  if (since > until)
    throw new UsageError(`--since ${formatTime(since)} is after --until ${formatTime(until)}`)
  await checkEqualTimes(flags, context)
  if (since > Math.max(Date.now(), timeline.end.timeMs))
    await warn(context, `the interval is empty: --since ${formatTime(since)} is in the future`)
  for (const { first, last } of await timeline.gaps())
    await writeLines(stderr, `balsa: the archive is missing revisions ${first} to ${last}`)
  let count = 0
  const records = timeline.changes(since, until, (span, atMs) => warn(context, describeDoubt(span, atMs)))
  for await (const { revision, timeMs, user, changes } of records) {
    signal.throwIfAborted()
    const lines = changes
      .filter(
        ({ key, value }) =>
          prefix.equals(key.subarray(0, prefix.length)) && (!deleted || value === undefined),
      )
      .map(({ key, value }) => {
        const type = value === undefined ? 'delete' : 'put'
        const time = timeMs === undefined ? null : new Date(timeMs)
        if (json) return JSON.stringify({ revision, time, user: user ?? null, type, ...jsonKey(key, 'utf8') })
        const fields = [
          timeMs === undefined ? '-' : formatTime(timeMs),
          `${revision}`,
          user ?? '-',
          type,
          display(key, 'utf8'),
        ]
        // Escape even when piped: a key that contains a newline could forge a line that blames another user.
        return fields.map((field) => escapeLine(field)).join('\t')
      })
    if (lines.length > 0) await print(stdout, `${lines.join('\n')}\n`)
    count += lines.length
  }
  if (count === 0 && !json)
    await writeLines(stderr, `balsa: no matching changes; the archive contains ${timeline.extent}`)
  return ExitCode.Ok
}

async function get(
  { timeline, context, json, signal }: ReadContext,
  prefix: Buffer,
  flags: GetFlags,
): Promise<number> {
  const { entriesOf, lifetimeIn, openRestorePoint, withState } = await loadRebuildModule()
  const restorePoint = await chooseRestorePoint(timeline, flags, context)
  using progress = showProgress(context.stderr, 'Reading', 0)
  const archivedState = openRestorePoint(timeline.archive, restorePoint, progressReporter(progress, signal))
  const records = new ExportRecords(flags.keepTtl)
  let keys = 0
  await withState(archivedState, systemClock({ keepAlive: true }), async (state) => {
    progress[Symbol.dispose]()
    for (const entries of entriesOf(state, prefix)) {
      signal.throwIfAborted()
      await print(
        context.stdout,
        entries
          .map((entry) => records.line(entry, entry.lease !== 0n, lifetimeIn(state, entry.lease)))
          .join(''),
      )
      keys += entries.length
    }
  })
  await records.printWarnings(context)
  const summary = `${keys} ${keys === 1 ? 'key' : 'keys'} at ${describeRestorePoint(timeline, restorePoint, flags)}`
  await writeLines(
    context.stderr,
    json ? JSON.stringify({ ...restorePointJson(timeline, restorePoint, flags), keys }) : summary,
  )
  return keys === 0 ? ExitCode.NotFound : ExitCode.Ok
}

async function verify(
  { timeline, context, json, signal }: ReadContext,
  flags: RestorePointFlags,
): Promise<number> {
  const { openRestorePoint, verifyAll, withState } = await loadRebuildModule()
  const { archive, catalog, end } = timeline
  const { location } = archive
  const restorePoint =
    (flags.at ?? flags.revision ?? flags.base) === undefined
      ? undefined
      : await chooseRestorePoint(timeline, flags, context)
  {
    using progress = showProgress(context.stderr, 'Verifying', 0)
    const onRead = progressReporter(progress, signal)
    const clock = systemClock({ keepAlive: true })
    await (restorePoint === undefined
      ? verifyAll(timeline, clock, onRead)
      : withState(openRestorePoint(archive, restorePoint, onRead), clock))
  }
  const report = (result: object, summary: string) => writeResult(context, json, result, summary)
  if (restorePoint !== undefined) {
    await report(
      restorePointJson(timeline, restorePoint, flags),
      `${location} can be restored to ${describeRestorePoint(timeline, restorePoint, flags)}.`,
    )
    return ExitCode.Ok
  }
  const { bases, segments } = catalog
  const gaps = await timeline.gaps()
  const missing = gaps.map(({ first, last }) => `${first} to ${last}`).join(' and ')
  await report(
    {
      location,
      firstRevision: bases[0]!.revision,
      lastRevision: end.revision,
      beginsAt: new Date(bases[0]!.timeMs),
      endsAt: new Date(end.timeMs),
      bases: bases.length,
      segments: segments.length,
      gaps,
    },
    `${location} ${missing === '' ? 'is intact' : `is missing revisions ${missing}. The rest is intact`}: ${timeline.extent}.`,
  )
  return gaps.length === 0 ? ExitCode.Ok : ExitCode.NotFound
}
