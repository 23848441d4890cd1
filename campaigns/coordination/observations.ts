import { type Span, type Stalls, sureSpan, type Tenure } from './tenures.ts'

/** An answer to the question who leads, with the time that it took. */
export interface Observation extends Span {
  /** Of the place that was first. */
  readonly token: number
}

/**
 * Finds answers that were out of date: somebody led with a greater token before the question, or an earlier answer had one.
 * @param observations of one observer, in order
 */
export function staleAnswers(
  observations: readonly Observation[],
  tenures: readonly Tenure[],
  stalls: Stalls,
): string[] {
  const led = tenures
    .filter((tenure) => sureSpan(tenure, stalls) !== undefined)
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
