// Turns the JSON output of the benchmarks into the tables of docs/performance.md. A missing result is an error.
import type { Outcome } from '../availability/rounds.ts'
import { BASELINE, THIS_CHECKOUT } from '../etcd/contestants.ts'
import type { Scoreboard } from '../etcd/scoreboard.ts'
import type { KeyMemory } from '../key-memory.ts'
import type { Row } from '../measure.ts'
import type { Summary } from '../overload-summary.ts'
import { mediansOf } from '../rounds.ts'
import { formatNumber, spreadOf } from '../statistics.ts'
import type { WatchBenchResult } from '../watch-load.ts'
import { advantageOf, comparisonHead } from './comparison.ts'
import { markdownTable } from './page.ts'

/** The fields of a line from `npm run bench -- large --json` that the page uses. */
export interface LargeStep {
  readonly step: string
  readonly keys: number
  readonly valueBytes: number
  readonly memoryLimitMb: number
  readonly seconds?: number
  readonly diskMb?: number
  readonly keysPerSecond?: number
  readonly nodeAnonymousMb?: number
  readonly longestPauseMs?: number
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
  'Puts at the leader': 'Puts per second, leader',
  'Gets at the leader': 'Gets per second, leader',
  'Puts at a follower': 'Puts per second, follower',
  'Gets at a follower': 'Gets per second, follower',
})

export const SERIAL_ROWS: DuelRows = Object.freeze({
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

export function duelTable({ rows, warnings }: Duel, etcdVersion: string, names = DUEL_ROWS): string {
  const body = Object.entries(names).map(([start, name]) => {
    const [, scores] = Object.entries(rows).find(([row]) => row.startsWith(start)) ?? []
    const [balsa, etcd] = [scores?.[THIS_CHECKOUT.label], scores?.[BASELINE]]
    if (!balsa || !etcd) throw new Error([`no result for "${start}"`, ...warnings].join('; '))
    const advantage = advantageOf(balsa.ratio, name.includes('per second') ? 'higher' : 'lower')
    return [name, formatNumber(balsa.median), formatNumber(etcd.median), advantage]
  })
  const table = markdownTable(['', ...comparisonHead([THIS_CHECKOUT.label], `etcd ${etcdVersion}`)], body)
  return [table, ...warnings.map((warning) => `Warning: ${warning}.`)].join('\n\n')
}

export function throughputTable(builtin: readonly Row[], grpcJs: readonly Row[]): string {
  const body = Object.entries({ put: 'Put', get: 'Get', 'lease-get': 'Lease read' }).flatMap(([op, name]) =>
    levelsOf(builtin).map((inFlight) => [
      `${name}, ${inFlight} in flight`,
      ...[builtin, grpcJs].flatMap((rows) => {
        const { opsPerSecond, p50, p99 } = find(rows, { op, inFlight })
        return [whole(opsPerSecond), p50.toFixed(1), p99.toFixed(1)]
      }),
    ]),
  )
  const onGrpcJs = ['per second', 'median (ms)', 'p99 (ms)'].map((column) => `grpc-js: ${column}`)
  return markdownTable(['', 'Per second', 'Median (ms)', 'p99 (ms)', ...onGrpcJs], body)
}

export function failoverTable(outcomes: readonly Outcome[]): string {
  const rows = Object.entries(FAULTS).map(([round, name]) => [
    name,
    whole(spreadOf(find(outcomes, { round }).gaps).median),
    whole(find(outcomes, { round }).failed),
  ])
  return markdownTable(['Fault', 'Median downtime (ms)', 'Failed puts'], rows)
}

/** Picks the run with the median p99 of each scenario, or one that failed. */
export function medianRuns(summaries: readonly Summary[]): Summary[] {
  return [...new Set(summaries.map(({ name }) => name))].map((name) => {
    const runs = summaries.filter((summary) => summary.name === name)
    const failed = runs.find(({ figures }) => figures === undefined)
    return failed ?? runs.sort((a, b) => a.figures!.p99Ms - b.figures!.p99Ms)[runs.length >> 1]!
  })
}

export function overloadTable(summaries: readonly Summary[], ofEtcd?: readonly Summary[]): string {
  const cellsOf = (summary: Summary | undefined): string[] => {
    if (summary === undefined) return ['', '']
    const { figures } = summary
    return figures ? [whole(figures.p99Ms), whole(figures.peakMiB)] : [failureOf(summary), '']
  }
  const systems = Object.entries({ Balsa: summaries, ...(ofEtcd && { etcd: ofEtcd }) })
  const table = markdownTable(
    ['Heavy client', ...systems.flatMap(([system]) => [`${system}: p99 (ms)`, `${system}: memory (MiB)`])],
    summaries.map(({ name, title }) => [
      title,
      ...systems.flatMap(([, all]) => cellsOf(all.find((each) => each.name === name))),
    ]),
  )
  if (summaries.every(({ cgroup }) => cgroup)) return table
  return `${table}\n\nIn this run, the nodes knew their memory limit, but no cgroup enforced it.`
}

export function deletesTable(keys: number, balsa: readonly Summary[], etcd: readonly Summary[]): string {
  // The campaign does not judge the heavy client, but a delete that did not finish has no rate.
  const successes = [`${keys} deleted`, 'ok; compaction: ok']
  const cellsOf = (summary: Summary): string[] => {
    const { figures } = summary
    if (figures === undefined) return [failureOf(summary), '', '']
    return successes.includes(figures.heavy.outcome)
      ? [keys / figures.heavy.seconds, figures.p99Ms, figures.staleP99Ms].map(whole)
      : ['did not finish', '', '']
  }
  return markdownTable(
    [`Deleting ${whole(keys)} keys`, 'Keys per second', "Another client's p99 (ms)", '… of stale reads (ms)'],
    [
      ['Balsa, in batches', ...cellsOf(find(balsa, { name: 'batched-delete' }))],
      ['Balsa, atomic', ...cellsOf(find(balsa, { name: 'atomic-delete' }))],
      ['etcd, atomic', ...cellsOf(find(etcd, { name: 'atomic-delete' }))],
    ],
  )
}

/** The kinds of problem of a scenario without figures, the worst first. */
const FAILURES = [
  [/OOM-killed|memory above/, 'out of memory'],
  [/died/, 'a node crashed'],
  [/leader changed/, 'an election'],
  [/lost its lease/, 'a lost lease'],
  [/had \d+ errors/, 'other calls failed'],
  [/became stale/, 'a stale node'],
] as const

/** The remaining problems are a scenario that broke off, and a client none of whose calls returned. */
function failureOf({ problems }: Summary): string {
  return (
    FAILURES.find(([pattern]) => problems.some((problem) => pattern.test(problem)))?.[1] ?? 'did not finish'
  )
}

const WATCH_ROWS = [
  ['p50', 'From a put to its event: median (ms)'],
  ['p99', '… p99 (ms)'],
  ['kilobytesPerWatch', 'Memory per watch (KiB)'],
  ['openMs', 'Opening all watches (ms)'],
  ['slowestPutWhileOpening', 'Slowest put while they open (ms)'],
  ['slowestPutWhileClosing', 'Slowest put while they close (ms)'],
] as const

export function watchesTable(results: readonly WatchBenchResult[]): string {
  const [own, etcd] = [find(results, { api: 'balsa' }), find(results, { api: 'etcd' })]
  return markdownTable(
    [`${whole(own.watches)} watches on Balsa`, 'Its own API', 'The etcd API'],
    WATCH_ROWS.map(([field, name]) => [name, formatNumber(own[field]), formatNumber(etcd[field])]),
  )
}

export function archiveTable(results: Readonly<Record<string, string>>): string {
  const rows = Object.entries(results).filter(([name]) => name.startsWith('Steady load'))
  if (rows.length === 0) throw new Error('no result for the steady load')
  return markdownTable(['', 'Result'], rows)
}

/** Each step with its name on the page, and whether its time depends on the bytes instead of the keys. */
const RECOVERY_STEPS = [
  ['restart after kill -9', 'Restart a node after `kill -9`', false],
  ['replace a node', 'Replace a node', true],
  ['backup', 'Take a backup', true],
  ['restore a backup', 'Restore one node from it', true],
  ['restore a backup, first start', 'Start the restored node', false],
  ["the archive's base", "Write the archive's base", true],
  ['restore the archive', 'Restore one node from the archive', true],
] as const

export function recoveryTable(steps: readonly LargeStep[], ofEtcd: readonly LargeStep[]): string {
  const { keys, valueBytes } = find(steps, { step: 'fill' })
  const rows = RECOVERY_STEPS.map(([step, name, isPerByte]) => {
    const { seconds, longestPauseMs } = find(steps, { step })
    const perGigabyte = isPerByte ? (seconds! * 1e9) / (keys * valueBytes) : undefined
    const figures = [seconds, perGigabyte, longestPauseMs, ofEtcd.find((each) => each.step === step)?.seconds]
    return [name, ...figures.map((figure) => (figure === undefined ? '' : formatNumber(figure)))]
  })
  const title = `Three nodes, ${whole(keys)} keys of ${whole(valueBytes)} bytes`
  return markdownTable([title, 'Balsa (s)', '… per GB', 'Longest pause (ms)', 'etcd (s)'], rows)
}

export function largeTable(steps: readonly LargeStep[]): string {
  const of = (step: string): LargeStep => find(steps, { step })
  const highest = (field: 'nodeAnonymousMb' | 'longestPauseMs'): number =>
    Math.max(...steps.map((step) => step[field] ?? 0))
  const { keys, valueBytes, memoryLimitMb } = of('fill')
  const restartSeconds = of('restart after kill -9').seconds!
  const figures = {
    'Time to fill (s)': of('fill').seconds!,
    'Disk (GB)': of('size').diskMb! / 1000,
    'Memory limit (GB)': memoryLimitMb / 1000,
    'Peak memory (GB)': highest('nodeAnonymousMb') / 1000,
    'Restart after `kill -9` (s)': restartSeconds,
    '… per million keys (s)': (restartSeconds * 1e6) / keys,
    'List from disk (keys per second)': of('list from disk').keysPerSecond!,
    'The same list again (keys per second)': of('list again').keysPerSecond!,
    'Export (s)': of('export').seconds!,
    'Take a backup (s)': of('backup').seconds!,
    'Restore it (s)': of('restore a backup').seconds!,
    'Longest pause of the node (ms)': highest('longestPauseMs'),
  }
  return markdownTable(
    [`${whole(keys)} keys of ${whole(valueBytes)} bytes`, 'Result'],
    Object.entries(figures).map(([name, figure]) => [name, formatNumber(figure)]),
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

export function memoryTable({ keys, keyBytes, bytesPerKey, collectionMs }: KeyMemory): string {
  return markdownTable(
    [`${whole(2 * keys)} keys of ${keyBytes} bytes`, 'Result'],
    [
      ['Memory per key (bytes)', whole(bytesPerKey)],
      ['Pause of a forced garbage collection (ms)', whole(collectionMs)],
    ],
  )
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
