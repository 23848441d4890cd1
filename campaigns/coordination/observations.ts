import { type Span, type Stalls, certainSpan, type Tenure } from './tenures.ts'

/** One `leaderOf` result, with the time span of the call. */
export interface Observation extends Span {
  /** The token of the first candidate in the queue. */
  readonly token: number
}

/**
 * Finds stale results: a leader with a higher token existed before the call, or an earlier result had a higher token.
 * @param observations from one observer, in order
 */
export function staleResults(
  observations: readonly Observation[],
  tenures: readonly Tenure[],
  stalls: Stalls,
): string[] {
  const led = tenures
    .filter((tenure) => certainSpan(tenure, stalls) !== undefined)
    .sort((a, b) => a.from - b.from)
  const problems: string[] = []
  let next = 0
  let newest = 0
  for (const { from, token } of observations) {
    for (; next < led.length && led[next]!.from < from; next++) newest = Math.max(newest, led[next]!.token!)
    if (token < newest) problems.push(`leaderOf returned token ${token}, after token ${newest} had led`)
    newest = Math.max(newest, token)
  }
  return problems
}
