import type { Command } from 'commander'
import { setTimeout as sleep } from 'node:timers/promises'
import {
  BalsaError,
  diagnosisOf,
  OutcomeUnknownError,
  UnavailableError,
  InvalidArgumentError,
} from '../errors.ts'
import { accessAdvice } from './output/access-advice.ts'
import { type CliClient, writeRaw, type Invocation, write } from './context.ts'
import { escapeField } from './output/escape.ts'
import { endpointsWarning, globalOptions, type GlobalOptions } from './global-options.ts'
import type { Logger } from '../client/monitoring/reporter.ts'
import type { ClusterStatus } from '../client/status.ts'
import { messageOf } from './failure.ts'
import { checkPrefixes } from './mistakes.ts'

/** Passed to the action of every command that connects to a cluster. */
export interface Call {
  readonly invocation: Invocation
  readonly client: CliClient
  readonly options: GlobalOptions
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
 * if a majority of nodes is unreachable, and then also aborts the action, unless the user set a timeout.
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
  const warning = options.json || context.shellClient ? undefined : endpointsWarning(command, context.env)
  if (warning !== undefined) await write(context.stderr, `balsa: ${warning}\n`)
  await checkPrefixes(command, context)
  const isRangeRead = command.name() === 'get' && command.getOptionValue('prefix') !== undefined
  const isBulk = isRangeRead || BULK_COMMANDS.has(command.name())
  const bulk = isBulk && !options.isTimeoutGiven && { waitForRateLimit: true }
  const client =
    context.shellClient ??
    (await context.connect({
      endpoints,
      timeoutMs,
      tls,
      login,
      name,
      ...bulk,
      ...(logger && !options.json && { logger }),
    }))
  const finished = new AbortController()
  const noMajority = new AbortController()
  let problem: UnavailableError | undefined
  const majorityCheck = checkMajority(client, finished.signal).then(async (found) => {
    if (found === undefined || finished.signal.aborted) return
    problem = found
    if (!options.isTimeoutGiven) noMajority.abort(found)
    else if (!options.json) await write(context.stderr, `balsa: ${found.message}; still trying\n`)
  })
  try {
    invocation.exitCode = await action({
      invocation,
      client,
      options: { ...options, signal: noMajority.signal },
    })
  } catch (error) {
    throw problem === undefined ? error : withClusterProblem(error, problem)
  } finally {
    finished.abort()
    if (client !== context.shellClient) await client.close()
    await majorityCheck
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
 * Fetches the status for a command that needs only the leader's. A silent node gets the usual two seconds, and the
 * rest of a longer `--timeout` only if no leader has responded.
 */
export async function statusWithLeader({ client, options }: Call): Promise<ClusterStatus> {
  const deadline = performance.now() + options.timeoutMs
  const status = await client.status()
  const timeoutMs = Math.floor(deadline - performance.now())
  const hasMoreTime = options.isTimeoutGiven && timeoutMs > options.timeoutMs / 2
  return hasMoreTime && !status.nodes.some(({ role }) => role === 'leader')
    ? client.status({ timeoutMs })
    : status
}

/** Prints the result as one line of JSON with `--json`, otherwise prints the message. */
export async function printResult(call: Call, result: unknown, message: string): Promise<void> {
  const text = call.options.json ? JSON.stringify(result) : message
  await write(call.invocation.context.stdout, `${text}\n`)
}

/** Like `printResult`, for a colored table. All untrusted text in it must have been escaped through `Colors`. */
export async function printTable(call: Call, result: unknown, table: string): Promise<void> {
  if (call.options.json) await printResult(call, result, '')
  else await writeRaw(call.invocation.context.stdout, `${table}\n`)
}

/** Explains a nonzero exit code on standard error. Prints nothing with `--json`, where the result already shows it. */
export async function printExitReason(call: Call, message: string): Promise<void> {
  const { stderr } = call.invocation.context
  if (!call.options.json) await write(stderr, `balsa: ${escapeField(message, stderr)}\n`)
}

/** Mentions `--prefix` if a missing key is a prefix of other keys. A failed lookup only omits the hint. */
export async function suggestPrefix(
  call: Call,
  prefix: Uint8Array,
  verb: string,
  revision: number,
): Promise<void> {
  const { json, consistency, timeoutMs } = call.options
  if (json) return
  const options = { consistency, revision, limit: 1, keysOnly: true, timeoutMs: Math.min(timeoutMs, 1000) }
  try {
    const { done } = await call.client.scan({ prefix }, options)[Symbol.asyncIterator]().next()
    if (!done)
      await printExitReason(call, `other keys start with this prefix; add --prefix to ${verb} all of them`)
  } catch (error) {
    if (!(error instanceof BalsaError)) throw error
  }
}

/** Delays before the first check and between the first and second checks, in milliseconds. */
const FIRST_CHECK_MS = 1000
const SECOND_CHECK_MS = 700

/** Timeout for a node to respond to a check, in milliseconds. */
const CHECK_TIMEOUT_MS = 1500

/**
 * Checks whether a slow call can succeed at all. Nodes may be briefly unreachable, so a problem counts only if both
 * checks find one.
 *
 * @param signal cancels the checks
 * @returns why a majority is unreachable, or that no endpoint is a client address. Undefined if a majority
 *   is reachable or the checks were canceled
 */
async function checkMajority(client: CliClient, signal: AbortSignal): Promise<UnavailableError | undefined> {
  try {
    await sleep(FIRST_CHECK_MS, undefined, { signal })
    const first = problemOf(await client.status({ timeoutMs: CHECK_TIMEOUT_MS }))
    if (first === undefined) return undefined
    await sleep(SECOND_CHECK_MS, undefined, { signal })
    return problemOf(await client.status({ timeoutMs: CHECK_TIMEOUT_MS }))
  } catch (error) {
    // The user did not request the status, so drop that prefix.
    if (error instanceof InvalidArgumentError) return unavailable(messageOf(error), error)
    // The check was canceled or failed. The call itself will report any problem.
    return undefined
  }
}

function problemOf({ nodes }: ClusterStatus): UnavailableError | undefined {
  const unreachable = nodes.filter(({ reachable }) => !reachable)
  const reachableCount = nodes.length - unreachable.length
  const majority = Math.floor(nodes.length / 2) + 1
  if (reachableCount >= majority) return undefined
  const names = unreachable.map(({ id, clientAddress }) =>
    [id, clientAddress].filter((part) => part !== '').join(' at '),
  )
  // With a single address, the node behind it is unknown until it responds.
  const failure = nodes.length === 1 && nodes[0]!.id === '' ? nodes[0]!.failure : undefined
  if (failure !== undefined) return unavailable(`no node is reachable: ${failure.message}`, failure)
  // A running node that fails TLS is more informative than nodes that are down.
  const refusal = unreachable.find((node) => accessAdvice(node.failure) !== undefined)?.failure
  const summary =
    reachableCount === 0
      ? `no node is reachable: ${names.join(', ')}`
      : `${reachableCount} of ${nodes.length} nodes reachable, ${majority} required; unreachable: ${names.join(', ')}`
  return unavailable(refusal === undefined ? summary : `${summary}; ${refusal.message}`, refusal)
}

function unavailable(message: string, quoted: Error | undefined): UnavailableError {
  return new UnavailableError(message, { diagnosis: diagnosisOf(quoted) })
}
