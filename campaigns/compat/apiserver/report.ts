import { markdownTable } from '../../../bench/all/page.ts'
import type { Failure, Observations } from './load.ts'

const FIGURES: Readonly<Record<string, (seen: Observations) => string>> = {
  Requests: ({ requests }) => count(requests),
  'Failed requests': ({ failures }) => count(failures.length),
  'Last failure after a fault (s)': ({ failures }) =>
    failures.length > 0
      ? (failures.some(({ isAtEnd }) => isAtEnd) ? 'over ' : '') + seconds(lastFailureMs(failures))
      : 'none',
  'Longest request (s)': ({ maxRequestMs }) => seconds(maxRequestMs),
  'Longest time between Lease renewals (s)': ({ maxRenewalGapMs }) => seconds(maxRenewalGapMs),
  'Failed `/readyz` probes (%)': ({ failedProbes, probes }) =>
    count(Math.ceil((100 * failedProbes.length) / probes)),
  'Watches that ended': ({ endedWatches }) => count(endedWatches),
  'Longest wait for a watch event (s)': ({ maxEventDelayMs, missingEvents }) =>
    (missingEvents > 0 ? 'over ' : '') + seconds(maxEventDelayMs),
  'Watch events not delivered': ({ missingEvents }) => count(missingEvents),
  'Writes lost or applied twice': ({ anomalies }) => count(anomalies.length),
}

/** @param runs by column heading */
export function tableOf(runs: ReadonlyMap<string, Observations>): string {
  const rows = Object.entries(FIGURES).map(([name, figure]) => [name, ...[...runs.values()].map(figure)])
  return markdownTable(['What clients saw', ...runs.keys()], rows)
}

/** The figures of one run, and each distinct error. */
export function summaryOf(seen: Observations): string {
  const failures = [...seen.failures, ...seen.failedProbes]
  const errors = [...new Set(failures.map(({ message }) => message))].map((message) => {
    const alike = failures.filter((failure) => failure.message === message)
    return `${alike.length} x, until ${seconds(lastFailureMs(alike))} s: ${message}`
  })
  const figures = Object.entries(FIGURES).map(([name, figure]) => `${name}: ${figure(seen)}`)
  return [...figures, `The longest request was ${seen.slowestRequest}`, ...errors, ...seen.anomalies]
    .map((line) => `  ${line}`)
    .join('\n')
}

function lastFailureMs(failures: readonly Failure[]): number {
  return failures.reduce((last, { afterMs }) => Math.max(last, afterMs), 0)
}

function count(value: number): string {
  return value.toLocaleString('en-US')
}

function seconds(ms: number): string {
  return (ms / 1000).toFixed(1)
}
