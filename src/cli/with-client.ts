import type { Command } from 'commander'
import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaError, OutcomeUnknownError, UnavailableError, InvalidArgumentError } from '../errors.ts'
import { accessAdvice } from './access-advice.ts'
import { type CliClient, draw, type Invocation, write } from './context.ts'
import { escapeField } from './escape.ts'
import { endpointsWarning, globalOptions, type GlobalOptions } from './global-options.ts'
import type { ClusterStatus } from '../client/status.ts'

/** Given to the action of every command that talks to a cluster. */
export interface Call {
  readonly invocation: Invocation
  readonly client: CliClient
  readonly options: GlobalOptions
}

/**
 * Runs an action with a client, always closes the client, and stores the exit code in the invocation. If no majority of
 * the nodes can be reached, it reports that early. Then it also ends the action, unless the user gave a time-out.
 */
export async function withClient(
  command: Command,
  invocation: Invocation,
  action: (call: Call) => Promise<number>,
): Promise<void> {
  const { context } = invocation
  const options = globalOptions(command, context.env)
  const { endpoints, timeoutMs, tls, login } = options
  const warning = options.json || context.shellClient ? undefined : endpointsWarning(command, context.env)
  if (warning !== undefined) await write(context.stderr, `balsa: ${warning}\n`)
  const client = context.shellClient ?? (await context.connect({ endpoints, timeoutMs, tls, login }))
  const ended = new AbortController()
  const hopeless = new AbortController()
  let problem: string | undefined
  const watch = missingMajority(client, ended.signal).then(async (found) => {
    if (found === undefined || ended.signal.aborted) return
    problem = found
    if (!options.isTimeoutGiven) hopeless.abort(new UnavailableError(found))
    else if (!options.json) await write(context.stderr, `balsa: ${found}; still trying\n`)
  })
  try {
    invocation.exitCode = await action({
      invocation,
      client,
      options: { ...options, signal: hopeless.signal },
    })
  } catch (error) {
    throw problem === undefined ? error : explained(error, problem)
  } finally {
    ended.abort()
    if (client !== context.shellClient) await client.close()
    await watch
  }
}

/** Replaces an error from one node by the problem found in the status of all nodes, which explains more. */
function explained(error: unknown, problem: string): unknown {
  if (!(error instanceof BalsaError)) return error
  if (!error.outcomeUnknown) return new UnavailableError(problem, { cause: error })
  return new OutcomeUnknownError(`${problem}. The write may or may not have been applied`, { cause: error })
}

/** Prints the result as one line of JSON with `--json`, else the words. */
export async function printResult(call: Call, result: unknown, words: string): Promise<void> {
  const text = call.options.json ? JSON.stringify(result) : words
  await write(call.invocation.context.stdout, `${text}\n`)
}

/** Like `printResult`, for a table with colours. All text of others in it must have gone through `Colours`. */
export async function printTable(call: Call, result: unknown, table: string): Promise<void> {
  if (call.options.json) await printResult(call, result, '')
  else await draw(call.invocation.context.stdout, `${table}\n`)
}

/** Explains on standard error why the exit code is not 0. With `--json`, the result on standard output says it. */
export async function printMiss(call: Call, words: string): Promise<void> {
  const { stderr } = call.invocation.context
  if (!call.options.json) await write(stderr, `balsa: ${escapeField(words, stderr)}\n`)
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
    if (!done) await printMiss(call, `other keys start with this prefix; add --prefix to ${verb} all of them`)
  } catch (error) {
    if (!(error instanceof BalsaError)) throw error
  }
}

/**
 * The first check comes this long after the start of the call, the second this long after the first, in milliseconds.
 */
const FIRST_LOOK_MS = 1000
const SECOND_LOOK_MS = 700

/** Time limit for a node to answer such a check, in milliseconds. */
const LOOK_MS = 1500

/**
 * Checks during a long call whether it can succeed at all. Nodes may be out of reach for a moment, so a problem counts
 * only if two checks find one.
 *
 * @param signal ends the watch
 * @returns the reason why no majority can be reached, or a message that no endpoint is a client address. Undefined if a
 *   majority can be reached, or if the watch was ended
 */
async function missingMajority(client: CliClient, signal: AbortSignal): Promise<string | undefined> {
  try {
    await sleep(FIRST_LOOK_MS, undefined, { signal })
    const first = problemOf(await client.status({ timeoutMs: LOOK_MS }))
    if (first === undefined) return undefined
    await sleep(SECOND_LOOK_MS, undefined, { signal })
    return problemOf(await client.status({ timeoutMs: LOOK_MS }))
  } catch (error) {
    // The user has not asked for the status.
    if (error instanceof InvalidArgumentError) return error.message.replace(/^status: /, '')
    // The watch was ended, or the check failed. Then the call itself will report the problem.
    return undefined
  }
}

function problemOf({ nodes }: ClusterStatus): string | undefined {
  const silent = nodes.filter(({ reachable }) => !reachable)
  const answering = nodes.length - silent.length
  const needed = Math.floor(nodes.length / 2) + 1
  if (answering >= needed) return undefined
  const names = silent.map(({ id, clientAddress }) =>
    [id, clientAddress].filter((part) => part !== '').join(' at '),
  )
  // Only the answer tells who is behind a single address.
  if (nodes.length === 1 && nodes[0]!.id === '')
    return nodes[0]!.health.replace(/^unreachable: /, 'no node is reachable: ')
  // A node that runs, but with which TLS fails, says more than those that are down.
  const refused = silent.find(({ health }) => accessAdvice(health) !== undefined)
  const cause = refused?.health.replace(/^unreachable:/, ';') ?? ''
  if (answering === 0) return `no node is reachable: ${names.join(', ')}${cause}`
  return `${answering} of ${nodes.length} nodes reachable, ${needed} required; unreachable: ${names.join(', ')}${cause}`
}
