import type { Command } from 'commander'
import { BalsaError, OutcomeUnknownError, UnavailableError } from '../common/errors.ts'
import { isRunning } from '../health/missing-status.ts'
import { type CliClient, writeRaw, type Invocation, writeResult, writeLines } from './context.ts'
import { globalOptions, type GlobalOptions } from './global-options.ts'
import type { EndedCall } from '../client/monitoring/hooks.ts'
import type { Logger } from '../client/monitoring/reporter.ts'
import type { ClusterStatus } from '../client/admin/status.ts'
import { awaitsLookup, checkMajority } from './majority-check.ts'
import { checkPrefixes, warn } from './mistakes.ts'

/** Passed to the action of every command that connects to a cluster. */
export interface Call {
  readonly invocation: Invocation
  readonly client: CliClient
  readonly options: GlobalOptions
  /** Reports progress that was made without `client`. */
  readonly progressed?: () => void
  /** Prints a warning when the command ends, unless it fails without progress. Only the first is printed. */
  readonly warnAtEnd?: (message: string) => void
}

/** These move much data, so they slow down to a rate limit instead of timing out. */
const BULK_COMMANDS: ReadonlySet<string> = new Set([
  'changes',
  'copy',
  'delete',
  'du',
  'export',
  'history',
  'import',
  'ls',
  'move',
])

/**
 * Runs an action with a client, always closes the client, and stores the exit code in the invocation. Reports early
 * if a majority of the voters is unreachable, and then also aborts the action, unless it has made progress or the user
 * set a timeout.
 */
export async function withClient(
  command: Command,
  invocation: Invocation,
  action: (call: Call) => Promise<number>,
  logger?: Logger,
): Promise<void> {
  const { context } = invocation
  const options = globalOptions(command, context.env)
  const { endpoints, timeoutMs, tls, login, name } = options
  await checkPrefixes(command, context)
  const isRangeRead = command.name() === 'get' && command.getOptionValue('prefix') !== undefined
  const isBulk = isRangeRead || BULK_COMMANDS.has(command.name())
  const bulk = isBulk && !options.isTimeoutGiven && { waitForRateLimit: true }
  let problem: UnavailableError | undefined
  // The shell's client does not report its calls, so a bulk command there may be half done.
  let hasProgressed = isBulk && context.shellClient !== undefined
  const progressed = (): void => {
    hasProgressed = true
    problem = undefined
  }
  const onEnd = (call: EndedCall): void => {
    if (call.outcome === 'OK' && call.name !== 'status') progressed()
  }
  const client =
    context.shellClient ??
    (await context.connect({
      endpoints,
      timeoutMs,
      tls,
      login,
      name,
      hooks: { onEnd },
      ...bulk,
      ...(!options.isTimeoutGiven && { waitForLookups: true }),
      ...(logger && !options.json && { logger }),
    }))
  const finished = new AbortController()
  const noMajority = new AbortController()
  const majorityCheck = checkMajority(client, finished.signal).then(async (found) => {
    if (found === undefined || finished.signal.aborted) return
    problem = found
    if (!options.isTimeoutGiven && !hasProgressed) noMajority.abort(found)
    else if (!options.json) await writeLines(context.stderr, `balsa: ${found.message}; still trying`)
  })
  let finalWarning: string | undefined
  try {
    invocation.exitCode = await action({
      invocation,
      client,
      options: { ...options, signal: noMajority.signal },
      progressed,
      warnAtEnd: (message) => void (finalWarning ??= message),
    })
    hasProgressed = true
  } catch (error) {
    throw problem === undefined ? error : withClusterProblem(error, problem)
  } finally {
    finished.abort()
    if (client !== context.shellClient) await client.close()
    await majorityCheck
    if (finalWarning !== undefined && hasProgressed) await warn(context, finalWarning)
  }
}

/** An outage cannot cause these. A command that waits may get one long after the cluster has recovered. */
const RESPONSE_CODES: ReadonlySet<BalsaError['code']> = new Set([
  'LOCKED',
  'COMPACTED',
  'RESTORED',
  'PERMISSION_DENIED',
  'UNAUTHENTICATED',
  'RESOURCE_EXHAUSTED',
])

/** Replaces an error from one node with the more informative problem found in the status of all nodes. */
function withClusterProblem(error: unknown, { message, diagnosis }: UnavailableError): unknown {
  if (!(error instanceof BalsaError) || RESPONSE_CODES.has(error.code)) return error
  if (!error.outcomeUnknown) return new UnavailableError(message, { cause: error, diagnosis })
  return new OutcomeUnknownError(`${message}. The write may or may not have been applied`, { cause: error })
}

/**
 * Fetches the status. A node gets `timeoutMs`, by default two seconds. The wait for DNS is limited only by an explicit
 * `--timeout`.
 */
export async function statusAfterLookups(
  { client, options }: Call,
  timeoutMs?: number,
): Promise<ClusterStatus> {
  const deadline = options.isTimeoutGiven ? performance.now() + options.timeoutMs : Infinity
  for (;;) {
    const startedAt = performance.now()
    const status = await (timeoutMs === undefined ? client.status() : client.status({ timeoutMs }))
    const now = performance.now()
    const hasTimeForAnother = deadline - now >= now - startedAt
    if (!hasTimeForAnother || !awaitsLookup(status)) return status
  }
}

/**
 * Fetches the status for a command that needs only the leader's. A silent node gets the usual two seconds, and the
 * rest of a longer `--timeout` only if no leader has responded.
 */
export async function statusWithLeader(call: Call): Promise<ClusterStatus> {
  const { client, options } = call
  const deadline = performance.now() + options.timeoutMs
  const status = await statusAfterLookups(call)
  const timeoutMs = Math.floor(deadline - performance.now())
  const hasMoreTime = options.isTimeoutGiven && timeoutMs > options.timeoutMs / 2
  return hasMoreTime && !status.nodes.some(({ role }) => role === 'leader')
    ? client.status({ timeoutMs })
    : status
}

/** Like `statusWithLeader`, but throws if there is a running leader whose status is not available from here. */
export async function requireLeaderStatus(call: Call): Promise<ClusterStatus> {
  const status = await statusWithLeader(call)
  const leader = status.nodes.find(({ id }) => id === status.leader)
  if (leader !== undefined && !leader.reachable && isRunning(leader))
    throw new UnavailableError(`this needs the leader, ${leader.id}, which is ${leader.health}`, {
      diagnosis: 'OLDER_RELEASE',
    })
  return status
}

/** Prints the result as one line of JSON with `--json`, otherwise prints the message. */
export async function printResult(call: Call, result: unknown, ...lines: readonly string[]): Promise<void> {
  await writeResult(call.invocation.context, call.options.json, result, ...lines)
}

/** Like `printResult`, for a colored table. All untrusted text in it must have been escaped through `Colors`. */
export async function printTable(call: Call, result: unknown, table: string): Promise<void> {
  if (call.options.json) await printResult(call, result, '')
  else await writeRaw(call.invocation.context.stdout, `${table}\n`)
}

/** Explains a nonzero exit code on standard error. Prints nothing with `--json`, where the result already shows it. */
export async function printExitReason(call: Call, message: string): Promise<void> {
  const { stderr } = call.invocation.context
  if (!call.options.json) await writeLines(stderr, `balsa: ${message}`)
}
