import type { Command } from 'commander'
import type { Leadership, Lock } from '../../../client/locks.ts'
import type { QueueOptions } from '../../../client/queue.ts'
import { MAX_LISTED } from '../../../client/inspection.ts'
import { BalsaError } from '../../../errors.ts'
import { type Invocation, write } from '../../context.ts'
import { durationOption, integerParser, parseCount, MAX_TTL_DAYS } from '../../input/option-values.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { type Call, printResult, withClient, printExitReason } from '../../with-client.ts'
import { interruptible } from '../../signals.ts'
import { Job } from '../../job.ts'
import type { LockListFlags } from './lock-list.ts'
import { checkName } from '../../mistakes.ts'

interface HoldOptions {
  readonly ttl: number
  readonly wait?: number
  readonly value?: string
  readonly permits?: number
}

/**
 * `balsa lock NAME -- CMD …`: runs a command while holding a lock, and exits with the command's exit code.
 * `balsa lock ls` is not a subcommand and takes no argument, because that would capture a lock named "ls".
 */
export function addLock(program: Command, invocation: Invocation): void {
  const command = addHoldOptions(program.command('lock'))
    .description(
      'run a command while holding a lock, or list locks; waits for the lock, sets $BALSA_LOCK_TOKEN to the fencing ' +
        "token, and returns the command's exit code. `balsa lock ls` lists the holders and waiters of locks and elections",
    )
    .usage('[options] <name> -- <command> [arguments...]\n       balsa lock ls [options]')
    .argument('<name>')
    .argument('[command...]')
    .option(
      '--permits <count>',
      'let this many hold the lock at a time; all must pass the same number',
      parseCount,
    )
    .option('--prefix <prefix>', 'with ls: only locks whose names start with this')
    .option('--limit <count>', 'with ls: maximum number of locks', parseCount, 100)
    .option(
      '--waiters <count>',
      'with ls: maximum number of waiters per lock',
      integerParser(0, MAX_LISTED),
      10,
    )
  command.action(
    async (name: string, commandArgs: string[], flags: HoldOptions & LockListFlags & { prefix?: string }) => {
      const isGiven = (option: string): boolean => command.getOptionValueSource(option) === 'cli'
      if (name === 'ls' && commandArgs.length === 0 && !['ttl', 'wait', 'permits'].some(isGiven)) {
        const { listLocks } = await import('./lock-list.ts')
        return withClient(command, invocation, (call) =>
          interruptible(invocation.context.signals, (signal) =>
            listLocks(call, flags.prefix ?? '', flags, signal),
          ),
        )
      }
      if (commandArgs.length === 0)
        throw new UsageError(
          "missing required argument 'command': use `balsa lock NAME -- COMMAND` or `balsa lock ls`",
        )
      if (isGiven('prefix') || isGiven('limit') || isGiven('waiters'))
        throw new UsageError(
          '--prefix, --limit and --waiters apply only to `balsa lock ls`; put -- before the command',
        )
      return withInterruptibleClient(command, invocation, flags, async (call, options) => {
        await using lock = await call.client.lock(
          name,
          flags.permits ? { ...options, permits: flags.permits } : options,
        )
        return await run(call, commandArgs, lock, options)
      })
    },
  )
}

/** Keeps a command that failed from being recorded as finished. */
class CommandFailure extends Error {}

/** `balsa once ID -- CMD …`: runs a command unless it has already succeeded under this id. */
export function addOnce(program: Command, invocation: Invocation): void {
  const command = addHoldOptions(program.command('once'))
    .description(
      'run a command on only one of many machines; the others wait, and exit with 0 once it has succeeded. If it fails ' +
        'or its machine dies, the next one runs it, so it can run twice. Sets $BALSA_LOCK_TOKEN to the fencing token',
    )
    .usage('[options] <id> -- <command> [arguments...]')
    .argument('<id>', 'names this run of the job, such as report/2027-01-31')
    .argument('<command...>')
    .addOption(
      durationOption(
        '--remember <duration>',
        'skip the command for this long after it has succeeded (default: 1d)',
        MAX_TTL_DAYS,
      ),
    )
  command.action((id: string, commandArgs: string[], flags: HoldOptions & { readonly remember?: number }) =>
    withInterruptibleClient(command, invocation, flags, async (call, options) => {
      let exitCode: number = ExitCode.Ok
      const task = async (lock: Lock): Promise<void> => {
        exitCode = await run(call, commandArgs, lock, options)
        if (exitCode !== ExitCode.Ok) throw new CommandFailure()
      }
      try {
        const { ran } = await call.client.runOnce(id, task, { ...options, rememberMs: flags.remember })
        if (!ran)
          await printExitReason(
            call,
            `skipped: ${id} has already run. To run it again, delete the key ${id}/done`,
          )
      } catch (error) {
        if (!(error instanceof CommandFailure)) throw error
      }
      return exitCode
    }),
  )
}

/**
 * `balsa elect NAME [-- CMD …]`: campaigns in an election. Once elected, runs a command or stays leader until Ctrl-C.
 */
export function addElect(program: Command, invocation: Invocation): void {
  const command = addHoldOptions(program.command('elect'))
    .description(
      'campaign in a leader election; once elected, runs the command as `balsa lock` does, or stays leader until Ctrl-C; ' +
        '`balsa lock ls` lists all candidates',
    )
    .usage('[options] <name> [-- <command> [arguments...]]')
    .argument('<name>')
    .argument('[command...]')
    .option('--value <value>', 'value to publish for this candidate', '')
  command.action((name: string, commandArgs: string[], flags: HoldOptions) =>
    withInterruptibleClient(command, invocation, flags, async (call, options) => {
      const { signal } = options
      if (commandArgs.length === 0)
        await checkName(
          invocation.context,
          name,
          'the name of an election',
          'To list elections, use `balsa lock ls`',
        )
      await using leadership = await call.client.elect(name, { value: flags.value ?? '', ...options })
      if (commandArgs.length > 0) return await run(call, commandArgs, leadership, options)
      const { token } = leadership
      await printResult(call, { token }, `elected (token ${token})`)
      await aborted(AbortSignal.any([leadership.signal, signal]))
      signal.throwIfAborted()
      await reportLoss(call)
      return ExitCode.Unavailable
    }),
  )
}

function addHoldOptions(command: Command): Command {
  return command
    .addOption(
      durationOption(
        '--ttl <duration>',
        'release the lock or leadership if this process is unresponsive for this long',
      ).default(10_000, '10s'),
    )
    .addOption(
      durationOption(
        '--wait <duration>',
        `give up after this long and exit with ${ExitCode.Locked}; 0s tries once (default: wait indefinitely)`,
        1,
        0,
      ),
    )
}

type AcquireOptions = QueueOptions & { readonly ttlMs: number; readonly signal: AbortSignal }

/** Runs an action with a client. The signal in its options aborts when this process receives a termination signal. */
function withInterruptibleClient(
  command: Command,
  invocation: Invocation,
  { ttl: ttlMs, wait: waitMs }: HoldOptions,
  action: (call: Call, options: AcquireOptions) => Promise<number>,
): Promise<void> {
  return withClient(command, invocation, (call) =>
    interruptible(
      invocation.context.signals,
      (signal) => action(call, { ttlMs, signal, ...(waitMs !== undefined && { waitMs }) }),
      { withHangup: true },
    ),
  )
}

/** Runs a command for as long as the lock is held. Resolves to its exit code once it is safe to release the lock. */
async function run(
  call: Call,
  commandArgs: readonly string[],
  held: Lock | Leadership,
  { ttlMs, signal }: AcquireOptions,
): Promise<number> {
  signal.throwIfAborted()
  const { context } = call.invocation
  const job = new Job(commandArgs, { context, env: { BALSA_LOCK_TOKEN: `${held.token}` } })
  const onLost = (): void => {
    // If the cluster was unreachable, a tenth of the TTL remains. Half of that is reserved for clock drift.
    const hasTimeLeft = held.signal.reason instanceof BalsaError && held.signal.reason.code === 'TIMEOUT'
    job.terminate(hasTimeLeft ? ttlMs / 20 : 0)
    void reportLoss(call)
  }
  held.signal.addEventListener('abort', onLost)
  if (held.signal.aborted) onLost()
  try {
    const { exitCode } = await job.exited
    return held.signal.aborted ? ExitCode.Unavailable : exitCode
  } finally {
    held.signal.removeEventListener('abort', onLost)
  }
}

function reportLoss({ invocation }: Call): Promise<void> {
  return write(
    invocation.context.stderr,
    'balsa: lost the lock or leadership: the cluster was unreachable for too long, or the key was deleted\n',
  )
}

function aborted(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve()
    else signal.addEventListener('abort', () => resolve(), { once: true })
  })
}
