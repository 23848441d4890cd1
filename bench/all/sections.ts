import { execFileSync } from 'node:child_process'
import type { Outcome } from '../availability/rounds.ts'
import { conditionsTable, type Part, type PartResult } from '../conditions/table.ts'
import { PROGRAMS } from '../etcd/preconditions.ts'
import type { FaultResult } from '../failover/faults.ts'
import type { SweepResult } from '../failover/sweep.ts'
import { faultsTable, sweepTable } from '../failover/tables.ts'
import type { KeyMemory } from '../key-memory.ts'
import { type DataSet, diskBytesOf } from '../large/data.ts'
import type { Row } from '../measure.ts'
import type { Summary } from '../overload-summary.ts'
import type { WatchBenchResult } from '../watch-load.ts'
import { ceilingTable, type Result, workloadChart, workloadTables } from '../workloads/table.ts'
import { impairedTable, type StaleCell, staleTable } from './client-tables.ts'
import type { Programs } from './programs.ts'
import * as tables from './tables.ts'

type Tool = 'etcd' | 'go' | 'h2load' | 'haproxy' | 'kube-apiserver' | 'nginx' | 'protoc' | 'strace'

export interface Context {
  readonly programs: Programs
  readonly quick: boolean
}

export interface Measurement {
  readonly markdown: string
  /** A further block with figures from the same run. */
  readonly extra?: { readonly name: string; readonly markdown: string }
  /** The SVG for `docs/SECTION.svg`. */
  readonly chart?: string
  /** The rows that show a failure of Balsa instead of figures. */
  readonly failedRows?: readonly string[]
}

/** One block of docs/performance.md or docs/measurements.md. The page's prose describes these settings, so change both together. */
export interface Section {
  readonly name: string
  /** The expected duration on two idle cores. */
  readonly seconds: number
  readonly needs?: readonly Tool[]
  readonly dropsPackets?: boolean
  /** The disk space that it needs at full size, if that is more than a few gigabytes. */
  readonly diskBytes?: number
  readonly measure: (context: Context) => Promise<Measurement>
}

const LOAD = 'bench/main.ts'
const ETCD = 'bench/etcd/main.ts'
const FAILOVER = 'bench/failover/main.ts'
const LARGE = 'bench/large/main.ts'
const OVERLOAD = 'campaigns/overload/main.ts'
const LARGE_STORE: DataSet = { keys: 1_500_000, valueBytes: 2000 }
const RECOVERED_STORE: DataSet = { keys: 300_000, valueBytes: 2000 }

/** The overload scenarios that also run at a follower. */
const FOLLOWER_SCENARIOS = words('json-watches connection-flood watch-flood write-flood-etcd large-list')
/** The p99 of one flood can be several times that of the next. */
const FLOOD = /flood/
const LEADER_SCENARIOS = [
  ...FOLLOWER_SCENARIOS,
  ...words('watch-resume write-flood-library abandoned-lists json-list sorts quota-transactions'),
  ...words('old-revisions kept-responses growing-keys concurrent-deletes'),
]

/** The most important sections come first. */
export const SECTIONS: readonly Section[] = Object.freeze<Section[]>([
  { name: 'ratios', seconds: 450, needs: ['etcd', 'go'], diskBytes: 10e9, measure: ratios },
  { name: 'duel', seconds: 160, needs: ['etcd', 'h2load'], measure: duel },
  { name: 'throughput', seconds: 80, measure: throughput },
  { name: 'failover', seconds: 95, measure: failover },
  { name: 'faults', seconds: 170, needs: ['etcd', 'go'], measure: faults },
  { name: 'kubernetes', seconds: 300, needs: ['etcd', 'kube-apiserver', 'strace'], measure: kubernetes },
  { name: 'deletes', seconds: 230, needs: ['etcd'], measure: deletes },
  { name: 'overload', seconds: 800, needs: ['etcd'], measure: overload },
  { name: 'recovery', seconds: 250, needs: ['etcd'], diskBytes: 6e9, measure: recovery },
  { name: 'large', seconds: 400, diskBytes: 3 * diskBytesOf(LARGE_STORE), measure: large },
  // The disk stays busy after a large store has been removed, and this section measures only sizes.
  { name: 'growth', seconds: 200, needs: ['etcd', 'h2load'], measure: conditions('growth', 0.2) },
  { name: 'memory', seconds: 40, measure: memory },
  { name: 'serial', seconds: 60, needs: ['etcd', 'h2load'], measure: serial },
  { name: 'impaired', seconds: 270, needs: ['etcd', 'go', 'protoc', 'strace'], measure: impaired },
  { name: 'balancers', seconds: 100, needs: ['go', 'haproxy', 'nginx', 'strace'], measure: balancers },
  { name: 'stale', seconds: 480, needs: ['etcd', 'go', 'strace'], measure: staleNodes },
  { name: 'slow', seconds: 150, needs: ['etcd', 'strace'], dropsPackets: true, measure: slowNode },
  { name: 'follower', seconds: 180, measure: overloadAtFollower },
  { name: 'limits', seconds: 125, needs: ['h2load'], measure: rateLimits },
  { name: 'watches', seconds: 50, measure: watches },
  { name: 'echo', seconds: 25, needs: ['h2load'], measure: echo },
  { name: 'archive', seconds: 45, measure: archive },
  { name: 'fast', seconds: 15, measure: fastWrites },
  { name: 'regions', seconds: 80, needs: ['etcd'], measure: conditions('regions') },
  { name: 'loss', seconds: 55, needs: ['etcd'], dropsPackets: true, measure: conditions('loss') },
  { name: 'syncs', seconds: 30, needs: ['etcd', 'strace'], measure: conditions('syncs') },
  { name: 'wear', seconds: 40, needs: ['etcd', 'strace'], measure: conditions('wear') },
  { name: 'reconnect', seconds: 120, needs: ['etcd'], measure: conditions('reconnect') },
  { name: 'links', seconds: 150, needs: ['etcd'], measure: links },
])

async function ratios({ programs, quick }: Context): Promise<Measurement> {
  const args = words(quick ? '--keys 500 --rounds 1 --seconds 0.3' : '--seconds 2')
  const results = await programs.run<Result>('bench/workloads/main.ts', args)
  const extra = { name: 'ceiling', markdown: ceilingTable(results[1]!) }
  return { markdown: workloadTables(results), chart: workloadChart(results), extra }
}

function duel(context: Context): Promise<Measurement> {
  // The wait must outlast the starts of all clusters.
  const size = context.quick
    ? '--wait 40 --rounds 5 --pairs 1 --seconds 1 --warm-up 0'
    : '--wait 60 --rounds 60 --pairs 5 --seconds 1 --warm-up 2'
  return runDuel(context, `--duel cold,load ${size}`, tables.DUEL_ROWS)
}

function serial(context: Context): Promise<Measurement> {
  const size = `--wait 12 --rounds ${context.quick ? 5 : 100}`
  return runDuel(context, `--duel serial,warm --roles leader ${size}`, tables.SERIAL_ROWS)
}

async function runDuel({ programs }: Context, flags: string, rows: tables.DuelRows): Promise<Measurement> {
  const result = await programs.runForOne<{ duel: tables.Duel }>(ETCD, words(flags))
  const about = execFileSync(PROGRAMS.etcd.file, ['--version'], { encoding: 'utf8' })
  return {
    markdown: tables.duelTable(result.duel, /\d+\.\d+\S*/.exec(about)?.[0] ?? '', rows),
  }
}

async function throughput({ programs, quick }: Context): Promise<Measurement> {
  const size = quick ? '--keys 1000 --seconds 1 --warm-up 0' : '--keys 100000 --seconds 2 --warm-up 1'
  const args = words(`--ops put,get,lease-get --in-flight 1,16,256 ${size}`)
  const builtin = await programs.run<Row>(LOAD, args)
  return { markdown: tables.throughputTable(builtin, await programs.run<Row>(LOAD, [...args, '--grpc-js'])) }
}

async function failover({ programs, quick }: Context): Promise<Measurement> {
  const args = ['--dir', await programs.startCluster(), '--times', quick ? '1' : '3']
  return { markdown: tables.failoverTable(await programs.run<Outcome>('bench/availability/main.ts', args)) }
}

async function faults({ programs, quick }: Context): Promise<Measurement> {
  const args = words(`--parts faults --faults ${quick ? 3 : 12} --parallel 1 --no-latency-check`)
  return { markdown: faultsTable(await programs.run<FaultResult>(FAILOVER, args)) }
}

async function slowNode({ programs, quick }: Context): Promise<Measurement> {
  // Tracing a node takes CPU time, so each pair has only one slow disk.
  const cases = [
    'leader, sync +50 ms',
    'leader, round trip +200 ms',
    'leader, loss 5%',
    'follower, sync +200 ms',
  ]
  const args = [
    ...words('--parts sweep --parallel 2 --no-latency-check --only'),
    ...cases.slice(quick ? 2 : 0),
  ]
  return { markdown: sweepTable(await programs.run<SweepResult>(FAILOVER, args)) }
}

function kubernetes({ programs, quick }: Context): Promise<Measurement> {
  return programs.runForOne('campaigns/compat/kubernetes-faults.ts', quick ? ['--quick'] : [])
}

function impaired(context: Context): Promise<Measurement> {
  return runImpairments(context, `--impairments state-hangs${context.quick ? '' : ',paused,cut-from-peers'}`)
}

function balancers(context: Context): Promise<Measurement> {
  return runImpairments(
    context,
    `--via tcp,nginx,haproxy --impairments unplugged${context.quick ? '' : ',log-hangs'}`,
  )
}

async function runImpairments({ programs }: Context, flags: string): Promise<Measurement> {
  const args = words(`${flags} --roles leader --parallel 1`)
  const { grid } = await programs.runForOne<{ grid: string[][] }>('campaigns/impairments/main.ts', args)
  return { markdown: impairedTable(grid) }
}

async function staleNodes({ programs, quick }: Context): Promise<Measurement> {
  const args = words(`--systems current,etcd${quick ? ' --faults no-majority' : ''}`)
  const { cells } = await programs.runForOne<{ cells: StaleCell[] }>('campaigns/stale-nodes/main.ts', args)
  return { markdown: staleTable(cells) }
}

async function overload({ programs, quick }: Context): Promise<Measurement> {
  const names = quick ? ['write-flood-etcd', 'write-flood-library'] : LEADER_SCENARIOS
  const cold = (await overloadBalsa(programs, ['write-flood-etcd'], floodFlags(quick))).map((summary) => ({
    ...summary,
    name: 'new-cluster',
    title: `${summary.title}, on a new cluster`,
  }))
  const flags = floodFlags(quick)
  const balsa = [...cold, ...(await repeatingFloods(names, (some) => overloadBalsa(programs, some, flags)))]
  const etcd = await repeatingFloods(names, (some) => overloadEtcd(programs, some, flags))
  return { markdown: tables.overloadTable(balsa, etcd), failedRows: failuresOf(balsa) }
}

async function overloadAtFollower({ programs, quick }: Context): Promise<Measurement> {
  const flags = `--follower ${floodFlags(quick)}`
  const balsa = await repeatingFloods(FOLLOWER_SCENARIOS, (some) => overloadBalsa(programs, some, flags))
  return { markdown: tables.overloadTable(balsa), failedRows: failuresOf(balsa) }
}

/** Runs the scenarios, and the floods among them three times. */
async function repeatingFloods(
  names: readonly string[],
  run: (names: readonly string[]) => Promise<Summary[]>,
): Promise<Summary[]> {
  const floods = names.filter((name) => FLOOD.test(name))
  return tables.medianRuns([...(await run(names)), ...(await run(floods)), ...(await run(floods))])
}

function floodFlags(quick: boolean): string {
  return `--memory 512 ${quick ? '--seconds 1 --scale 0.02' : '--seconds 10'}`
}

async function deletes({ programs, quick }: Context): Promise<Measurement> {
  const keys = quick ? 20_000 : 1_000_000
  // Here, --seconds is only a timeout.
  const flags = `--memory 2048 --seconds 120 --scale ${keys / 1_000_000}`
  const balsa = await overloadBalsa(programs, ['batched-delete', 'atomic-delete'], flags)
  const etcd = await overloadEtcd(programs, ['atomic-delete'], flags)
  return { markdown: tables.deletesTable(keys, balsa, etcd), failedRows: failuresOf(balsa) }
}

/** A scenario that fails is a result without figures. A campaign that crashes has the same exit code, but fewer results. */
async function overloadBalsa(
  programs: Programs,
  names: readonly string[],
  flags: string,
): Promise<Summary[]> {
  const args = words(`--no-latency-check ${flags} --only ${names.join()}`)
  const summaries = await programs.run<Summary>(OVERLOAD, args, [0, 1])
  const missing = names.filter((name) => !summaries.some((summary) => summary.name === name))
  if (missing.length > 0) throw new Error(`no result for ${missing.join(', ')}`)
  return summaries
}

function overloadEtcd(programs: Programs, names: readonly string[], flags: string): Promise<Summary[]> {
  return programs.run(OVERLOAD, words(`--etcd --no-latency-check ${flags} --only ${names.join()}`))
}

function failuresOf(summaries: readonly Summary[]): string[] {
  return summaries.filter(({ problems }) => problems.length > 0).map(({ name }) => name)
}

function rateLimits({ programs, quick }: Context): Promise<Measurement> {
  return programs.runForOne(OVERLOAD, words(`--rate-limit --no-latency-check --rounds ${quick ? 1 : 3}`))
}

async function watches({ programs, quick }: Context): Promise<Measurement> {
  const size = quick ? words('--watches 1000 --connections 10 --seconds 1 --warm-up 0') : []
  const results = await programs.run<WatchBenchResult>('bench/watches.ts', [...size, '--no-latency-check'])
  return { markdown: tables.watchesTable(results) }
}

function echo({ programs, quick }: Context): Promise<Measurement> {
  return programs.runForOne('bench/echo/main.ts', words(quick ? '--seconds 1 --times 1' : '--seconds 2'))
}

async function archive({ programs }: Context): Promise<Measurement> {
  const args = words('--archive --nodes 1 --keys 10000')
  return { markdown: tables.archiveTable(await programs.runForOne(LOAD, args)) }
}

async function fastWrites({ programs, quick }: Context): Promise<Measurement> {
  const size = quick ? '--seconds 1 --warm-up 0' : '--seconds 4 --warm-up 1'
  const args = words(`--delay 5 --ops put,fast-put --in-flight 1 --keys 1000 ${size}`)
  return { markdown: tables.fastWritesTable(await programs.run<Row>(LOAD, args)) }
}

async function memory({ programs, quick }: Context): Promise<Measurement> {
  const result = await programs.runForOne<KeyMemory>(
    LOAD,
    words(`--key-memory --keys ${quick ? 20_000 : 500_000}`),
  )
  return { markdown: tables.memoryTable(result) }
}

function conditions(part: Part, scale = 1): Section['measure'] {
  return async ({ programs, quick }) => {
    const args = words(`--parts ${part} --scale ${quick ? scale / 50 : scale}`)
    return {
      markdown: conditionsTable(await programs.runForOne<PartResult>('bench/conditions/main.ts', args)),
    }
  }
}

function links({ programs, quick }: Context): Promise<Measurement> {
  return programs.runForOne('bench/links/main.ts', ['--keys', quick ? '1000' : '20000'])
}

async function recovery({ programs, quick }: Context): Promise<Measurement> {
  const size = `--keys ${quick ? 5000 : RECOVERED_STORE.keys} --value-bytes ${RECOVERED_STORE.valueBytes}`
  const args = words(`${size} --nodes 3 --only restart,replace,backup,archive --settle-seconds 3`)
  const balsa = await programs.run<tables.LargeStep>(LARGE, args)
  return { markdown: tables.recoveryTable(balsa, await programs.run(LARGE, [...args, '--etcd'])) }
}

async function large({ programs, quick }: Context): Promise<Measurement> {
  const size = `--keys ${quick ? 20_000 : LARGE_STORE.keys} --value-bytes ${LARGE_STORE.valueBytes}`
  const args = words(`${size} --only size,restart,backup,export,list --settle-seconds 3`)
  return { markdown: tables.largeTable(await programs.run(LARGE, args)) }
}

function words(text: string): string[] {
  return text.split(' ')
}
