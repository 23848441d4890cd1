import type { Latencies } from './load.ts'
import type { Row } from './measure.ts'
import { linePlot, stackPlots, type Line } from './plot.ts'
import { spreadOf } from './statistics.ts'
import { nameOf } from './table.ts'
import { isFast } from './workload.ts'

/**
 * Merges rows of the same measurement, taking the median of each value. Errors and acknowledged operations are
 * summed.
 */
export function mediansOf(rows: readonly Row[]): Row[] {
  return groupBy(rows, ({ op, inFlight, valueBytes }) => `${op} ${inFlight} ${valueBytes}`).map((group) => {
    const first = group[0]!
    const names = Object.keys(first.calls ?? {})
    const calls = names.map((name) => [
      name,
      medianLatencies(group.flatMap(({ calls }) => calls?.[name] ?? [])),
    ])
    return {
      ...first,
      ...medianLatencies(group),
      ...(names.length > 0 ? { calls: Object.fromEntries(calls) as Record<string, Latencies> } : {}),
      opsPerSecond: Math.round(spreadOf(group.map(({ opsPerSecond }) => opsPerSecond)).median),
      othersPercent: Math.round(spreadOf(group.map(({ othersPercent }) => othersPercent)).median),
      errors: group.reduce((sum, { errors }) => sum + errors, 0),
      acknowledged: group.reduce((sum, { acknowledged }) => sum + acknowledged, 0),
      processes: group.flatMap(({ processes }) => processes),
    }
  })
}

function medianLatencies(all: readonly Latencies[]): Latencies {
  const median = (pick: keyof Latencies): number => spreadOf(all.map((one) => one[pick])).median
  return { p50: median('p50'), p95: median('p95'), p99: median('p99'), p999: median('p999') }
}

/**
 * Plots median latency against concurrency as one SVG, with one plot per operation, stacked vertically. An operation
 * shares its plot with its fast-write variant.
 */
export function latencyPlot(rows: readonly Row[]): string {
  const plots = groupBy(rows, baseName).map((group) => {
    const lines = new Map<string, [number, number][]>()
    for (const row of group) {
      for (const [call, { p50 }] of Object.entries(row.calls ?? { [baseName(row)]: row })) {
        const name = isFast(row.op) ? `${call} (fast)` : call
        lines.set(name, [...(lines.get(name) ?? []), [row.inFlight, p50]])
      }
    }
    const axes = { x: 'operations in flight', y: 'p50, ms', logarithmicX: true }
    return linePlot(
      [...lines].map(([name, points]): Line => ({ name, points })),
      { title: `Median latency: ${baseName(group[0]!)}`, ...axes },
    )
  })
  return stackPlots(plots)
}

/** Returns the operation's name without the `fast-` prefix. */
function baseName(row: Row): string {
  return nameOf(row).replace('fast-', '')
}

function groupBy(rows: readonly Row[], keyOf: (row: Row) => string): Row[][] {
  return [...Map.groupBy(rows, keyOf).values()]
}
