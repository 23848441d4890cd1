import Table from 'cli-table3'
import { formatNumber, spreadOf } from './statistics.ts'
import type { WatchBenchResult } from './watch-load.ts'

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
] as const)

/** Formats the watch results as medians, with one column per system and API. */
export function watchTable(results: readonly WatchBenchResult[]): string {
  const labelOf = ({ system, api }: WatchBenchResult): string => `${system}, ${api} API`
  const labels = [...new Set(results.map(labelOf))]
  const table = newTable([`${results[0]!.watches} watches`, ...labels])
  for (const [field, name] of WATCH_ROWS) {
    const columns = labels.map((label) => results.filter((result) => labelOf(result) === label))
    const medians = columns.map((column) => spreadOf(column.map((result) => result[field])).median)
    table.push([name, ...medians.map(formatNumber)])
  }
  return table.toString()
}

function newTable(head: string[]): Table.Table {
  return new Table({
    head,
    colAligns: head.map((_, i) => (i === 0 ? 'left' : 'right')),
    style: { head: [], border: [] },
  })
}
