import Table from 'cli-table3'
import type { Latencies } from './load.ts'
import type { ProcessCost, Row } from './measure.ts'
import { formatNumber } from './statistics.ts'

/** Formats the rows as a table for a terminal. */
export function tableOf(rows: readonly Row[]): string {
  const table = new Table({
    head: [
      ...['operation', 'bytes', 'in flight', 'ops/s', 'p50 ms', 'p95 ms', 'p99 ms', 'p99.9 ms', 'errors'],
      ...['leader µs/op', 'follower µs/op', 'client µs/op', 'leader MB', 'others %'],
    ],
    colAligns: ['left', ...Array.from({ length: 13 }, () => 'right' as const)],
    style: { head: [], border: [] },
  })
  for (const row of rows) {
    table.push([
      ...[nameOf(row), row.valueBytes, row.inFlight, row.opsPerSecond.toLocaleString('en-US')],
      ...latencyCells(row),
      row.errors,
      ...(['leader', 'follower', 'client'] as const).map((role) => cpuOf(row.processes, role)),
      memoryOf(row.processes),
      row.othersPercent,
    ])
    for (const [name, latencies] of Object.entries(row.calls ?? {}))
      table.push([`  ${name}`, '', '', '', ...latencyCells(latencies), '', '', '', '', '', ''])
  }
  return table.toString()
}

function latencyCells({ p50, p95, p99, p999 }: Latencies): string[] {
  return [p50, p95, p99, p999].map(formatNumber)
}

/** Returns the operation's name, with its percentage if it has one. */
export function nameOf(row: Pick<Row, 'op' | 'percent'>): string {
  return row.percent === undefined ? row.op : `${row.op} ${row.percent} %`
}

/** Returns the mean across a role's processes, or an empty string if unknown. */
function cpuOf(processes: readonly ProcessCost[], role: ProcessCost['role']): string {
  const costs = processes.filter((process) => process.role === role)
  if (costs.length === 0) return ''
  return formatNumber(costs.reduce((sum, { cpuUsPerOp }) => sum + cpuUsPerOp, 0) / costs.length)
}

function memoryOf(processes: readonly ProcessCost[]): string {
  const leader = processes.find(({ role }) => role === 'leader')
  return leader === undefined ? '' : formatNumber(leader.rssBytes / 1e6)
}
