// Turns the JSON output of the benchmarks into the tables of docs/performance.md. A missing result is an error.
import type { Outcome } from '../availability/rounds.ts'
import { BASELINE, THIS_CHECKOUT } from '../etcd/contestants.ts'
import { cellOf, type Scoreboard } from '../etcd/scoreboard.ts'
import type { KeyMemory } from '../key-memory.ts'
import type { Row } from '../measure.ts'
import type { Summary } from '../overload-summary.ts'
import { mediansOf } from '../rounds.ts'
import { formatNumber, spreadOf } from '../statistics.ts'
import { markdownTable } from './page.ts'

/** The fields of a line from `npm run bench -- large --json` that the page uses. */
export interface LargeStep {
  readonly step: string
  readonly keys: number
  readonly valueBytes: number
  readonly memoryLimitMb: number
  readonly seconds?: number
  readonly diskMb?: number
  readonly nodeAnonymousMb: number
}

export type Duel = ReturnType<Scoreboard['toJSON']>

/** The duel's rows by the start of their names, and their shorter names on the page. */
export type DuelRows = Readonly<Record<string, string>>

export const DUEL_ROWS: DuelRows = Object.freeze({
  'Start of three nodes': 'Start of three nodes (ms)',
  'CPU time per node': 'CPU time since start (ms)',
  'Idle CPU per node': 'Idle CPU (% of a core)',
  'Memory per node without mapped files': 'Idle memory (MB)',
  'Quiet put at the leader': 'Quiet put, leader (ms)',
  'Quiet get at the leader': 'Quiet get, leader (ms)',
  'Quiet put at a follower': 'Quiet put, follower (ms)',
  'Quiet get at a follower': 'Quiet get, follower (ms)',
  'Puts at the leader': 'Puts per second',
  'Gets at the leader': 'Gets per second',
  'Puts at a follower': 'Puts per second, follower',
  'Gets at a follower': 'Gets per second, follower',
})

export const SERIAL_ROWS: DuelRows = Object.freeze({
  'Quiet put at the leader, 12 s': 'Quiet put, new cluster (ms)',
  'Quiet get at the leader, 12 s': 'Quiet get, new cluster (ms)',
  'Puts 1 to': 'Puts 1 to 1,000 (ms)',
  'Puts 1,001': 'Puts 1,001 to 4,000 (ms)',
  'Puts 4,001': 'Puts 4,001 to 5,500 (ms)',
  'CPU per such put at the leader': '… CPU at the leader (µs)',
  'CPU per such put at a follower': '… CPU at each follower (µs)',
  'Quiet put at the leader, after': 'Quiet put after that (ms)',
  'Quiet get at the leader, after': 'Quiet get after that (ms)',
})

const FAULTS = Object.freeze({
  'transfer leadership': 'Transfer leadership',
  'stop the leader': 'Stop the leader (SIGTERM)',
  'kill the leader': 'Kill the leader',
  'pause the leader': 'Pause the leader',
  'cut the leader off': 'Partition the leader',
  'kill a follower': 'Kill a follower',
  'kill all, start all': 'Kill and restart all nodes',
})

/** @param previous the label of another build in the duel, which is its version */
export function duelTable(
  { rows, warnings }: Duel,
  etcdVersion: string,
  previous?: string,
  names = DUEL_ROWS,
): string {
  const columns = [
    { label: BASELINE, title: `etcd ${etcdVersion}` },
    { label: THIS_CHECKOUT.label, title: 'Balsa' },
    ...(previous === undefined ? [] : [{ label: previous, title: `Balsa ${previous}` }]),
  ]
  const body = Object.entries(names).map(([start, name]) => {
    const [, scores] = Object.entries(rows).find(([row]) => row.startsWith(start)) ?? []
    if (scores === undefined) throw new Error([`no result for "${start}"`, ...warnings].join('; '))
    return [name, ...columns.map(({ label }) => cellOf(scores[label], label !== BASELINE))]
  })
  const table = markdownTable(['', ...columns.map(({ title }) => title)], body)
  return [table, ...warnings.map((warning) => `Warning: ${warning}.`)].join('\n\n')
}

export function throughputTable(builtin: readonly Row[], grpcJs: readonly Row[]): string {
  const levels = levelsOf(builtin)
  const cellsOf = (rows: readonly Row[], op: string): string[] =>
    levels.map((inFlight) => {
      const { opsPerSecond, p50, p99 } = find(rows, { op, inFlight })
      return `${whole(opsPerSecond)} (${p50.toFixed(1)}, ${p99.toFixed(1)})`
    })
  const body = Object.entries({ put: 'Put', get: 'Get', 'lease-get': 'Lease read' }).flatMap(([op, name]) => [
    [name, ...cellsOf(builtin, op)],
    ['… on grpc-js', ...cellsOf(grpcJs, op)],
  ])
  return markdownTable(['In flight', ...levels.map(String)], body)
}

export function failoverTable(outcomes: readonly Outcome[]): string {
  const rows = Object.entries(FAULTS).map(([round, name]) => [
    name,
    whole(spreadOf(find(outcomes, { round }).gaps).median),
  ])
  return markdownTable(['Fault', 'Median downtime (ms)'], rows)
}

export function overloadTable(summaries: readonly Summary[], ofEtcd: readonly Summary[]): string {
  const cellsOf = ({ p99Ms, peakMiB, problems }: Summary): string[] =>
    problems.length > 0 || p99Ms === undefined
      ? ['failed', '', problems[0] ?? 'did not finish']
      : [whole(p99Ms), whole(peakMiB), 'none']
  const rows = summaries.map((summary) => {
    const etcd = ofEtcd.find(({ name }) => name === summary.name)
    return [summary.title, ...cellsOf(summary), ...(etcd ? cellsOf(etcd) : ['', '', 'not run'])]
  })
  const rest = ['Memory (MiB)', 'First failure']
  const table = markdownTable(['Heavy client', 'Balsa: p99 (ms)', ...rest, 'etcd: p99 (ms)', ...rest], rows)
  if (summaries.every(({ cgroup }) => cgroup)) return table
  return `${table}\n\nIn this run, the nodes knew their memory limit, but no cgroup enforced it.`
}

const RECOVERY_STEPS = {
  'restart after kill -9': 'Restart a node after `kill -9`',
  'replace a node': 'Replace a node',
  backup: 'Take a backup',
  'restore a backup': 'Restore one node from it',
  'restore a backup, first start': 'Start the restored node',
  "the archive's base": "Write the archive's base",
  'restore the archive': 'Restore one node from the archive',
}

export function recoveryTable(steps: readonly LargeStep[]): string {
  const { keys, valueBytes } = find(steps, { step: 'fill' })
  return markdownTable(
    [`Three nodes, ${whole(keys)} keys of ${whole(valueBytes)} bytes`, 'Time (s)'],
    Object.entries(RECOVERY_STEPS).map(([step, name]) => [
      name,
      formatNumber(find(steps, { step }).seconds!),
    ]),
  )
}

export function largeTable(steps: readonly LargeStep[]): string {
  const [fill, size, restart] = [
    find(steps, { step: 'fill' }),
    find(steps, { step: 'size' }),
    find(steps, { step: 'restart after kill -9' }),
  ]
  const gigabytes = (megabytes: number): string => formatNumber(megabytes / 1000)
  return markdownTable(
    [`${whole(fill.keys)} keys of ${whole(fill.valueBytes)} bytes`, 'Result'],
    [
      ['Time to fill (s)', whole(fill.seconds!)],
      ['Disk (GB)', gigabytes(size.diskMb!)],
      ['Memory limit (GB)', gigabytes(fill.memoryLimitMb)],
      ['Peak memory (GB)', gigabytes(Math.max(...steps.map((step) => step.nodeAnonymousMb)))],
      ['Restart after `kill -9` (s)', formatNumber(restart.seconds!)],
    ],
  )
}

export function fastWritesTable(rows: readonly Row[]): string {
  const medians = mediansOf(rows)
  const body = Object.entries({ put: 'Normal', 'fast-put': 'Fast' }).map(([op, name]) => [
    name,
    formatNumber(find(medians, { op }).p50),
  ])
  return markdownTable(['Put', 'Median latency (ms)'], body)
}

export function memorySentence({ bytesPerKey, keyBytes }: KeyMemory): string {
  return `A node retains **${bytesPerKey} bytes per ${keyBytes}-byte key**.`
}

function find<T extends object>(results: readonly T[], fields: { [Field in keyof T]?: unknown }): T {
  const found = results.find((result) =>
    Object.entries(fields).every(([field, value]) => result[field as keyof T] === value),
  )
  if (found === undefined) throw new Error(`no result for ${JSON.stringify(fields)}`)
  return found
}

function levelsOf(results: readonly { readonly inFlight: number }[]): number[] {
  if (results.length === 0) throw new Error('no results')
  return [...new Set(results.map(({ inFlight }) => inFlight))]
}

function whole(value: number): string {
  return Math.round(value).toLocaleString('en-US')
}
