import { setTimeout as sleep } from 'node:timers/promises'
import type { ClusterStatus } from '../client/admin/status.ts'
import { diagnosisOf, InvalidArgumentError, UnavailableError } from '../common/errors.ts'
import { isRunning } from '../health/missing-status.ts'
import type { CliClient } from './context.ts'
import { messageOf } from './failure.ts'
import { accessAdvice } from './output/access-advice.ts'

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
export async function checkMajority(
  client: CliClient,
  signal: AbortSignal,
): Promise<UnavailableError | undefined> {
  try {
    await sleep(FIRST_CHECK_MS, undefined, { signal })
    let first: ClusterStatus
    do first = await client.status({ timeoutMs: CHECK_TIMEOUT_MS, signal })
    while (awaitsLookup(first))
    if (problemOf(first) === undefined) return undefined
    await sleep(SECOND_CHECK_MS, undefined, { signal })
    return problemOf(await client.status({ timeoutMs: CHECK_TIMEOUT_MS, signal }))
  } catch (error) {
    // The user did not request the status, so drop that prefix.
    if (error instanceof InvalidArgumentError) return unavailable(messageOf(error), error)
    // The check was canceled or failed. The call itself will report any problem.
    return undefined
  }
}

/** True if no node has responded, but one could not even be dialed yet, because DNS is slow. */
export function awaitsLookup({ nodes }: ClusterStatus): boolean {
  return !nodes.some(isRunning) && nodes.some(({ failure }) => diagnosisOf(failure) === 'LOOKUP_PENDING')
}

function problemOf({ learners, nodes: members }: ClusterStatus): UnavailableError | undefined {
  const nodes = members.filter(({ id }) => !learners?.includes(id))
  const noun = nodes.length < members.length ? 'voter' : 'node'
  const unreachable = nodes.filter((node) => !isRunning(node))
  const reachableCount = nodes.length - unreachable.length
  const majority = Math.floor(nodes.length / 2) + 1
  if (reachableCount >= majority || nodes.length === 0) return undefined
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
      ? `no ${noun} is reachable: ${names.join(', ')}`
      : `${reachableCount} of ${nodes.length} ${noun}s reachable, ${majority} required; unreachable: ${names.join(', ')}`
  return unavailable(refusal === undefined ? summary : `${summary}; ${refusal.message}`, refusal)
}

function unavailable(message: string, quoted: Error | undefined): UnavailableError {
  return new UnavailableError(message, { diagnosis: diagnosisOf(quoted) })
}
