import type { FaultResult } from './faults.ts'
import type { SweepResult } from './sweep.ts'

const MAX_BEYOND_ELECTION_MS = 1000
const MAX_SLOWDOWN = 2
/** After three election timeouts without a leader, a node must refuse the calls that require one. */
const LEADERLESS_MS = 3000

/**
 * Describes each goal that was missed during a fault.
 * @param checksLatency false on a busy machine, where a call or an election can take any time
 */
export function missesOfFault(result: FaultResult, checksLatency: boolean): string[] {
  const { fault, electionMs, longestMs, longestMethod } = result
  const mayRefuse = !checksLatency && electionMs >= LEADERLESS_MS
  const failures = result.failures.filter((it) => !(mayRefuse && it.requiresLeader && it.isNoLeader))
  return [
    ...new Set(failures.map(({ method, message }) => `${method} failed: ${message}`)),
    ...result.duplicated.map((name) => `a write of ${name} was applied twice`),
    ...result.lost.map((name) => `an acknowledged write of ${name} was lost`),
    ...(checksLatency && hasSlowCall(result) ? [`${longestMethod} took ${longestMs} ms`] : []),
  ].map((miss) => `${fault} with an election of ${electionMs} ms: ${miss}`)
}

export function hasSlowCall({ longestMs, electionMs }: FaultResult): boolean {
  return longestMs > electionMs + MAX_BEYOND_ELECTION_MS
}

export function missesOfCase({ name, medianMs, normalMs }: SweepResult): string[] {
  const slowdown = medianMs / normalMs
  return slowdown > MAX_SLOWDOWN
    ? [`${name}: the median put took ${slowdown.toFixed(1)} times as long as normal`]
    : []
}
