import { type Command, Option } from 'commander'
import { InspectionClient } from '../../../client/admin/inspection.ts'
import { JOB_STATES, type JobInfo, latestJobs } from '../../../client/jobs/admin.ts'
import { formatCount } from '../../../common/format.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode } from '../../failure.ts'
import { integerParser } from '../../input/option-values.ts'
import { formatTime } from '../../input/times.ts'
import { formatRoundedDuration } from '../../input/values.ts'
import { warn } from '../../mistakes.ts'
import { fitColumns, type FittedColumn } from '../../output/columns.ts'
import { explainWait } from '../../output/progress.ts'
import { createColors } from '../../output/terminal.ts'
import { interruptible } from '../../signals.ts'
import { type Call, printExitReason, printResult, printTable, withClient } from '../../with-client.ts'
import { tryLookup } from './extra-reads.ts'

/** The leases of this many jobs can be looked up in one request. */
const MAX_LIMIT = 10_000

interface ListFlags {
  readonly limit: number
  readonly state?: JobInfo['state']
}

interface ListedJob extends JobInfo {
  /** The time until it is forgotten. Undefined if it is remembered forever. */
  readonly leftMs: number | undefined
}

const COLUMNS: readonly Omit<FittedColumn, 'cells'>[] = [
  { title: 'id', minWidth: 20 },
  { title: 'state' },
  { title: 'host', minWidth: 10, rank: 1 },
  { title: 'started' },
  { title: 'duration', isNumeric: true },
  { title: 'attempts', isNumeric: true, rank: 2 },
  { title: 'forgotten', rank: 3 },
  { title: 'last failure', minWidth: 16 },
]

/** `balsa job ls [PREFIX] | forget ID`: manages the records of `balsa once` and `runOnce`. */
export function addJob(program: Command, invocation: Invocation): void {
  const job = program.command('job').description('list or forget the jobs of `balsa once`')
  job
    .command('ls')
    .alias('list')
    .description(
      'list the remembered jobs, the latest first; shows where and when each ran, and its last failure',
    )
    .argument('[prefix]', 'start of the ids, such as nightly/; omit for all jobs', '')
    .addOption(new Option('--state <state>', 'only jobs in this state').choices(JOB_STATES))
    .option('--limit <count>', 'maximum number of jobs', integerParser(1, MAX_LIMIT), 50)
    .action((prefix: string, flags: ListFlags, command: Command) =>
      withClient(command, invocation, (call) =>
        interruptible(invocation.context.signals, (signal) => list(call, prefix, flags, signal)),
      ),
    )
  job
    .command('forget')
    .description(
      'forget a job, so that it can run again; exits with 1 if it is unknown, and with 75 if it is running',
    )
    .argument('<job-id>', 'id from `balsa job ls`')
    .action((id: string, _: object, command: Command) =>
      withClient(command, invocation, (call) => forget(call, id)),
    )
}

async function list(call: Call, prefix: string, flags: ListFlags, interrupt: AbortSignal): Promise<number> {
  const signal = call.options.signal ? AbortSignal.any([interrupt, call.options.signal]) : interrupt
  const { jobs, total } = await findLatest(call, prefix, flags, signal)
  // A job that is done is listed without its details too.
  const incomplete = flags.state !== 'done' && (await mayLackJobs(call, prefix, signal))
  if (incomplete)
    await warn(
      call.invocation.context,
      'failed and running jobs may be missing: a quota has left no room for their details. See `balsa quota ls`',
    )
  if (total === 0 && !call.options.json) {
    const kind = flags.state === undefined ? 'jobs' : `${flags.state} jobs`
    const place = prefix === '' ? '' : ` under "${prefix}"`
    await printExitReason(
      call,
      `no ${kind} are remembered${place}; by default, a job is forgotten after a day`,
    )
    return ExitCode.Ok
  }
  const rows = jobs.map(rowOf)
  const columns = COLUMNS.map((column, i) => ({ ...column, cells: rows.map((cells) => cells[i]!) }))
  const filled = columns.filter(({ cells }) => cells.length === 0 || cells.some((cell) => cell !== ''))
  const { context } = call.invocation
  const width = context.stdout.isTTY === true ? context.stdout.columns || 80 : Infinity
  const table = fitColumns(filled, width, createColors(context)).join('\n')
  const more = total > jobs.length
  await printTable(call, { jobs: jobs.map(jsonJob), total, more, ...(incomplete && { incomplete }) }, table)
  if (more) {
    const shown = `showing the latest ${formatCount(jobs.length)} of ${formatCount(total)} jobs`
    await printExitReason(call, `${shown}: give a longer prefix, --state or a higher --limit`)
  }
  return ExitCode.Ok
}

function mayLackJobs(call: Call, prefix: string, signal: AbortSignal): Promise<boolean | undefined> {
  return tryLookup(call, 'whether a quota keeps jobs out of this list', ({ options }) =>
    new InspectionClient(options, signal).mayLackJobs(Buffer.from(prefix)),
  )
}

/** Ids need not sort by time, so this reads all jobs. It holds at most twice the limit in memory. */
async function findLatest(
  { client, options, invocation }: Call,
  prefix: string,
  { limit, state }: ListFlags,
  signal: AbortSignal,
): Promise<{ jobs: ListedJob[]; total: number }> {
  const callOptions = { timeoutMs: options.timeoutMs, signal }
  let found: JobInfo[] = []
  let total = 0
  const progress = (): string => `balsa: searching for jobs, ${formatCount(total)} so far`
  using _progress = options.json ? undefined : explainWait(invocation.context.stderr, progress)
  for await (const job of client.jobs(prefix, callOptions)) {
    if (state !== undefined && job.state !== state) continue
    total++
    if (found.push(job) === 2 * limit) found = latestJobs(found, limit)
  }
  found = latestJobs(found, limit)
  const leases = await client.leases({ ...callOptions, ids: found.flatMap(({ lease }) => lease ?? []) })
  const times = new Map(leases.map(({ id, leftMs }) => [id, leftMs]))
  const leftMsOf = ({ lease }: JobInfo): number | undefined =>
    lease === undefined ? undefined : (times.get(lease) ?? 0)
  return { jobs: found.map((job) => ({ ...job, leftMs: leftMsOf(job) })), total }
}

function rowOf({ id, state, attempt, leftMs }: ListedJob): string[] {
  const forgotten = leftMs === undefined ? 'never' : `in ${formatRoundedDuration(leftMs)}`
  if (attempt === undefined) return [id, state, '-', '-', '-', '-', forgotten, '']
  const { host, startedAtMs, attempts, lastFailure } = attempt
  // The job's clock may be ahead of ours.
  const durationMs = state === 'running' ? Math.max(0, Date.now() - startedAtMs) : attempt.durationMs
  return [
    id,
    state,
    host,
    formatTime(startedAtMs).slice(0, 'YYYY-MM-DD hh:mm:ss'.length),
    durationMs === undefined ? '-' : formatRoundedDuration(durationMs),
    `${attempts}`,
    forgotten,
    lastFailure === undefined
      ? ''
      : (lastFailure.host === host ? '' : `${lastFailure.host}: `) + lastFailure.message,
  ]
}

function jsonJob({ id, state, token, attempt, leftMs }: ListedJob): object {
  return {
    id,
    state,
    token,
    host: attempt?.host ?? null,
    pid: attempt?.pid ?? null,
    startedAtMs: attempt?.startedAtMs ?? null,
    durationMs: attempt?.durationMs ?? null,
    attempts: attempt?.attempts ?? null,
    lastFailure: attempt?.lastFailure ?? null,
    leftMs: leftMs ?? null,
  }
}

async function forget(call: Call, id: string): Promise<number> {
  const { timeoutMs, signal, json } = call.options
  const result = await call.client.forgetJob(id, { timeoutMs, signal })
  if (result.forgotten || json) await printResult(call, result, 'forgotten')
  if (result.forgotten) return ExitCode.Ok
  await printExitReason(
    call,
    `job "${id}" not found: it has not run, or is already forgotten. See \`balsa job ls\``,
  )
  return ExitCode.NotFound
}
