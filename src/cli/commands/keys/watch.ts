import { type Command, Option } from 'commander'
import type { Change } from '../../../client/calls/results.ts'
import type { Watch } from '../../../client/watches/watch.ts'
import { type CliContext, type Invocation, print, writeLines } from '../../context.ts'
import { parseRevision } from '../../input/option-values.ts'
import { type Destination, escapeField, escapeLastField } from '../../output/escape.ts'
import { ExitCode, UnfinishedError, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { withClient } from '../../with-client.ts'
import { InterruptedError } from '../../signals.ts'
import {
  addNotationOptions,
  decode,
  display,
  jsonChange,
  type Notation,
  type NotationFlags,
  notationOf,
} from '../../input/values.ts'
import { graceOption, Job, type JobResult } from '../../job.ts'
import { type Launch, shellLaunchOf } from '../../launch.ts'
import { BalsaError } from '../../../common/errors.ts'
import { accessAdvice } from '../../output/access-advice.ts'
import { formatRevision, jsonRevisionTime, LONG_HELP } from '../../output/revision-times.ts'

interface WatchCommandOptions extends NotationFlags {
  readonly fromRevision?: number
  readonly long?: boolean
  readonly exec?: string
  readonly batch?: boolean
  readonly grace: number
}

/** `balsa watch [P]`: prints a line or runs a command for each change as it happens. */
export function addWatch(program: Command, invocation: Invocation): void {
  const command = program
    .command('watch')
    .description(
      'print changes as they happen; prints a tab-separated revision, key and value per line until Ctrl-C',
    )
    .argument('[prefix]', 'watch only keys with this prefix', '')
    .addOption(
      new Option('--from-revision <revision>', 'start with the changes at this revision').argParser(
        parseRevision,
      ),
    )
    .addOption(new Option('--long', LONG_HELP).conflicts('exec'))
    .option(
      '--exec <command>',
      'run this shell command for each change, one at a time, with $BALSA_TYPE (put or delete), ' +
        '$BALSA_KEY, $BALSA_REVISION and $BALSA_TIME (empty if unknown) set and the value on standard input',
    )
    .option(
      '--batch',
      'with --exec: run the command once for all changes that have arrived, with $BALSA_REVISION and $BALSA_TIME ' +
        'of the last one set, and the lines of --json on standard input',
    )
    .addOption(graceOption())
  addNotationOptions(command).action(async (prefixArg: string, flags: WatchCommandOptions) => {
    if (flags.exec === undefined && command.getOptionValueSource('grace') === 'cli')
      throw new UsageError('--grace requires --exec')
    if (flags.exec === undefined && flags.batch) throw new UsageError('--batch requires --exec')
    const notation = notationOf(flags)
    const prefix = decode(prefixArg, notation)
    const launch = flags.exec === undefined ? undefined : shellLaunchOf(flags.exec)
    const { stdout } = invocation.context
    await withClient(command, invocation, async ({ client, options }) => {
      // This read fails fast if the cluster is unreachable, whereas the watch would wait for it. Anyone who can watch
      // the prefix can also read this key.
      const { revision } = await client.read([prefix.length > 0 ? prefix : '-'], callOptions(options))
      const times = flags.long === true || stdout.isTTY === true || options.json || flags.exec !== undefined
      const watch = client.watch(
        { prefix },
        { fromRevision: flags.fromRevision ?? revision + 1, ...(times && { times }) },
      )
      if (launch !== undefined) return runForEach(watch, launch, flags, invocation.context)
      for await (const change of watch) {
        const line = options.json
          ? formatJson(change, notation)
          : `${formatRevision(change, times)}\t${formatChange(change, notation, stdout)}`
        await print(stdout, `${line}\n`)
        // For example, `balsa watch | head -1`.
        if (stdout.destroyed) break
      }
      return ExitCode.Ok
    })
  })
}

function formatJson(change: Change, notation: Notation): string {
  return JSON.stringify({ ...jsonChange(change, notation), ...jsonRevisionTime(change.time) })
}

async function* singly(watch: Watch): AsyncGenerator<readonly Change[]> {
  for await (const change of watch) yield [change]
}

/** Groups all whole revisions that have arrived. */
async function* inBatches(watch: Watch): AsyncGenerator<readonly Change[]> {
  const batch: (readonly Change[])[] = []
  for await (const changes of watch.byRevision()) {
    batch.push(changes)
    if (!watch.hasBacklog) yield batch.splice(0).flat()
  }
}

function formatChange({ key, entry }: Change, notation: Notation, destination: Destination): string {
  const value = entry === undefined ? '(deleted)' : display(entry.value, notation)
  return `${escapeField(display(key, notation), destination)}\t${escapeLastField(value, destination)}`
}

/** Runs the `--exec` command until it fails or is interrupted. Resolves to the exit code. */
async function runForEach(
  watch: Watch,
  command: Launch,
  flags: WatchCommandOptions,
  context: CliContext,
): Promise<number> {
  let lastRevision: number | undefined
  try {
    for await (const changes of flags.batch ? inBatches(watch) : singly(watch)) {
      const { exitCode, signal } = await (flags.batch
        ? runForBatch(command, changes, flags, context)
        : run(command, changes[0]!, flags, context))
      lastRevision = changes.at(-1)!.revision
      if (exitCode === 0 && signal === undefined) continue
      const cause =
        signal === undefined ? `the command exited with code ${exitCode}` : `interrupted by ${signal}`
      // Rerunning the command from this revision misses no change.
      await writeLines(context.stderr, `balsa: ${cause}; resume with --from-revision ${changes[0]!.revision}`)
      return exitCode || new InterruptedError(signal!).exitCode
    }
    return ExitCode.Ok
  } catch (error) {
    if (lastRevision === undefined || !(error instanceof BalsaError)) throw error
    const done = `the command ran for changes up to revision ${lastRevision}`
    throw new UnfinishedError(done, error, { advice: accessAdvice(error) ?? '', ran: true })
  }
}

function runForBatch(
  command: Launch,
  changes: readonly Change[],
  flags: WatchCommandOptions,
  context: CliContext,
): Promise<JobResult> {
  const input = Buffer.from(changes.map((change) => `${formatJson(change, notationOf(flags))}\n`).join(''))
  return new Job(command, { context, env: positionOf(changes.at(-1)!), input, graceMs: flags.grace }).exited
}

function positionOf({ revision, time }: Change): Record<string, string> {
  return { BALSA_REVISION: `${revision}`, BALSA_TIME: time?.date.toISOString() ?? '' }
}

/** Runs the `--exec` command for one change. */
async function run(
  command: Launch,
  change: Change,
  flags: WatchCommandOptions,
  context: CliContext,
): Promise<JobResult> {
  const notation = notationOf(flags)
  const { type, key, revision, entry } = change
  // Environment variables cannot contain a null byte.
  const name = display(key, key.includes(0) ? 'hex' : notation)
  const env = { BALSA_TYPE: type, BALSA_KEY: name, ...positionOf(change) }
  try {
    const input = entry?.value ?? new Uint8Array(0)
    return await new Job(command, { context, env, input, graceMs: flags.grace }).exited
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'E2BIG') throw error
    // Linux allows 128 KiB per variable, which a 64 KiB key exceeds in hexadecimal but not in base64.
    const retry = notation === 'base64' ? '' : `retry with --base64 --from-revision ${revision}, or `
    throw new UsageError(
      `the ${key.length}-byte key at revision ${revision} is too long for BALSA_KEY; ${retry}skip that revision with --from-revision ${revision + 1}`,
    )
  }
}
