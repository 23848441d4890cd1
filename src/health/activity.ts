// The load figures that `balsa top`, `balsa clients` and the console share.
import { formatBytes, formatCount } from '../common/format.ts'
import type { NodeActivity } from '../wire/admin/cluster.ts'

/** How long a node retains its activity samples, in milliseconds. */
export const ACTIVITY_RETENTION_MS = 300_000

/** The name of an activity metric. */
export type ActivityMetric = Exclude<keyof NodeActivity, 'ageMs'>

const FORMATS: Readonly<Record<ActivityMetric, (value: number) => string>> = Object.freeze({
  readsPerSecond: formatCount,
  writesPerSecond: formatCount,
  failuresPerSecond: formatCount,
  requestP50Micros: formatMicros,
  requestP99Micros: formatMicros,
  syncP99Micros: formatMicros,
  millicores: (value) => `${(value / 10).toFixed(value < 100 ? 1 : 0)} %`,
  memoryBytes: formatBytes,
})

/** Returns a metric's value, or undefined if it was not measured. */
export function metricOf(activity: NodeActivity | undefined, metric: ActivityMetric): number | undefined {
  const value = activity?.[metric]
  return value === 0 && FORMATS[metric] === formatMicros ? undefined : value
}

/** Formats a metric with its unit, or as a dash if it was not measured. */
export function formatMetric(metric: ActivityMetric, value: number | undefined): string {
  return value === undefined ? '-' : FORMATS[metric](value)
}

/** Rounds to two significant digits, since a histogram quantile is no more precise than that. */
function formatMicros(micros: number): string {
  const rounded = Number(micros.toPrecision(2))
  return rounded < 1e6 ? `${rounded / 1000} ms` : `${rounded / 1e6} s`
}

type ClientRates = Readonly<Record<'costMicrosPerSecond' | 'requestsPerSecond', number>>

/** Returns a function for a client's load: its share of the total cost or of all requests, whichever is larger. */
export function loadAmong(clients: readonly ClientRates[]): (client: ClientRates) => number {
  const totalCost = clients.reduce((sum, client) => sum + client.costMicrosPerSecond, 0) || 1
  const totalRequests = clients.reduce((sum, client) => sum + client.requestsPerSecond, 0) || 1
  return (client) =>
    Math.max(client.costMicrosPerSecond / totalCost, client.requestsPerSecond / totalRequests)
}
