import Table from 'cli-table3'
import { linePlot, stackPlots } from '../plot.ts'
import { formatNumber, spreadOf, type Spread } from '../statistics.ts'
import type { WatchBenchResult } from '../watch-load.ts'
import type { Run } from './pairs.ts'
import type { QuietResult } from './quiet.ts'

/** The ratio of Balsa's throughput to etcd's, across all pairs. */
export interface Ratio extends Spread {
  readonly load: Run['load']
  readonly op: string
  readonly inFlight: number
}

/**
 * For unary load, divides each Balsa run by the etcd run of the same pair. For library load, divides it by etcd's
 * best unary run at the same concurrency in any pair.
 */
export function ratiosOf(runs: readonly Run[]): Ratio[] {
  const ratios: Ratio[] = []
  for (const load of ['library', 'unary'] as const) {
    for (const [op, inFlight] of combinationsOf(runs)) {
      const matching = runs.filter((run) => run.op === op && run.inFlight === inFlight)
      const ours = matching.filter((run) => run.system === 'balsa' && run.load === load)
      const theirs = matching.filter((run) => run.system === 'etcd')
      if (ours.length === 0 || theirs.length === 0) continue
      const best = Math.max(...theirs.map(({ opsPerSecond }) => opsPerSecond))
      const values = ours.map((run) => {
        const paired = theirs.find(({ pair }) => pair === run.pair)
        return run.opsPerSecond / (load === 'library' ? best : paired!.opsPerSecond)
      })
      ratios.push({ load, op, inFlight, ...spreadOf(values) })
    }
  }
  return ratios
}

/** Returns the distinct combinations of operation and concurrency, in the order they were measured. */
function combinationsOf(runs: readonly Run[]): [string, number][] {
  const combinations = new Map<string, [string, number]>()
  for (const { op, inFlight } of runs) combinations.set(`${op} ${inFlight}`, [op, inFlight])
  return [...combinations.values()]
}

/** Formats the ratios, which are the main result of the comparison. */
export function ratioTable(ratios: readonly Ratio[]): string {
  const table = newTable(['load on balsa', 'operation', 'in flight', 'balsa ÷ etcd', 'min', 'max', 'pairs'])
  for (const { load, op, inFlight, median, min, max, count } of ratios) {
    table.push([load, op, inFlight, formatNumber(median), formatNumber(min), formatNumber(max), count])
  }
  return table.toString()
}

/** Formats the medians across pairs, with one row per system, load, operation, and concurrency. */
export function runTable(runs: readonly Run[]): string {
  const table = newTable(
    ['system', 'load', 'operation', 'in flight', 'ops/s', 'p50 ms', 'p99 ms', 'errors'].concat(
      'leader CPU µs/op',
      'leader MB',
      'excl. files',
    ),
  )
  const groups = new Map<string, Run[]>()
  for (const run of runs) {
    const name = [run.op, run.inFlight, run.load, run.system].join(' ')
    groups.set(name, [...(groups.get(name) ?? []), run])
  }
  for (const group of groups.values()) {
    const { system, load, op, inFlight } = group[0]!
    const median = (pick: (run: Run) => number | undefined): string => {
      const values = group.map(pick).filter((value) => value !== undefined)
      return values.length === 0 ? '?' : formatNumber(spreadOf(values).median)
    }
    table.push([
      ...[system, load, op, inFlight, median((run) => Math.round(run.opsPerSecond))],
      ...[median(({ p50 }) => p50), median(({ p99 }) => p99)],
      group.reduce((sum, { errors }) => sum + errors, 0),
      ...[median(({ leaderCpuUs }) => leaderCpuUs), median(({ leaderRssBytes: b }) => b && b / 1e6)],
      median(({ leaderOwnBytes: b }) => b && b / 1e6),
    ])
  }
  return table.toString()
}

/** Plots median throughput against concurrency as one SVG, with one plot per operation, stacked vertically. */
export function throughputPlot(runs: readonly Run[]): string {
  const ops = [...new Set(runs.map(({ op }) => op))]
  const plots = ops.map((op) => {
    const matching = runs.filter((run) => run.op === op)
    const names = [...new Set(matching.map(nameOf))]
    const lines = names.map((name) => {
      const ours = matching.filter((run) => nameOf(run) === name)
      const points = combinationsOf(ours).map(([, inFlight]): [number, number] => {
        const values = ours.filter((run) => run.inFlight === inFlight).map(({ opsPerSecond }) => opsPerSecond)
        return [inFlight, spreadOf(values).median]
      })
      return { name, points }
    })
    const axes = { x: 'in flight', y: 'ops/s', logarithmicX: true }
    return linePlot(lines, { title: `${op}s per second`, ...axes })
  })
  return stackPlots(plots)
}

function nameOf({ system, load }: Run): string {
  return `${system}, ${load}`
}

const WATCH_ROWS = Object.freeze([
  ['p50', 'latency p50, ms'],
  ['p99', 'latency p99, ms'],
  ['max', 'latency max, ms'],
  ['events', 'events measured'],
  ['cpuMicrosecondsPerEvent', 'CPU per event, µs'],
  ['kilobytesPerWatch', 'memory per watch, KiB'],
  ['openMs', 'opening all watches, ms'],
  ['slowestPutWhileOpening', 'slowest put while opening, ms'],
  ['slowestPutWhileClosing', 'slowest put while closing, ms'],
  ['maxEventsPerSecond', 'maximum events per second'],
] as const)

/** Formats the watch results as medians across pairs, with one column per system and API. */
export function watchTable(results: readonly WatchBenchResult[]): string {
  const labelOf = ({ system, api }: WatchBenchResult): string => `${system}, ${api} API`
  const labels = [...new Set(results.map(labelOf))]
  const table = newTable([`${results[0]!.watches} watches`, ...labels])
  for (const [field, name] of WATCH_ROWS) {
    if (results[0]![field] === undefined) continue
    const columns = labels.map((label) => results.filter((result) => labelOf(result) === label))
    const medians = columns.map((column) => spreadOf(column.map((result) => result[field]!)).median)
    table.push([name, ...medians.map(formatNumber)])
  }
  return table.toString()
}

/** Formats the quiet-cluster results as medians across pairs: one row per call, then the leader's memory. */
export function quietTable(results: readonly QuietResult[]): string {
  const systems = [...new Set(results.map(({ system }) => system))]
  const table = newTable(['quiet cluster', ...systems.flatMap((system) => [system, 'p95'])])
  const median = (system: string, pick: (result: QuietResult) => number): string =>
    formatNumber(spreadOf(results.filter((result) => result.system === system).map(pick)).median)
  for (const name of Object.keys(results[0]!.calls)) {
    const cells = systems.flatMap((system) => [
      median(system, ({ calls }) => calls[name]!.median),
      median(system, ({ calls }) => calls[name]!.p95),
    ])
    table.push([`${name}, ms`, ...cells])
  }
  const memory = systems.flatMap((system) => [median(system, ({ leaderBytes }) => leaderBytes / 1e6), ''])
  table.push(['leader right after writing, MB', ...memory])
  return table.toString()
}

function newTable(head: string[]): Table.Table {
  return new Table({
    head,
    colAligns: head.map((_, i) => (i === 0 ? 'left' : 'right')),
    style: { head: [], border: [] },
  })
}
