import { execFileSync } from 'node:child_process'
import type { Outcome } from '../availability/rounds.ts'
import { conditionsTable, type Part, type PartResult } from '../conditions/table.ts'
import { PROGRAMS } from '../etcd/preconditions.ts'
import type { KeyMemory } from '../key-memory.ts'
import { type DataSet, diskBytesOf } from '../large/data.ts'
import type { Row } from '../measure.ts'
import type { Summary } from '../overload-summary.ts'
import { type Result, workloadTables } from '../workloads/table.ts'
import type { Programs } from './programs.ts'
import * as tables from './tables.ts'

/** A built checkout of an earlier release. */
export interface Release {
  readonly version: string
  readonly dir: string
}

export interface Context {
  readonly programs: Programs
  readonly quick: boolean
  readonly previous: Release | undefined
}

export interface Measurement {
  readonly markdown: string
}

/** One block of docs/performance.md. The page's prose describes these settings, so change both together. */
export interface Section {
  readonly name: string
  /** The expected duration on two idle cores. */
  readonly seconds: number
  /** True if it needs etcd and h2load. */
  readonly needsEtcd?: boolean
  /** The disk space that it needs at full size, if that is more than a few gigabytes. */
  readonly diskBytes?: number
  readonly measure: (context: Context) => Promise<Measurement>
}

const LOAD = 'bench/main.ts'
const ETCD = 'bench/etcd/main.ts'
const LARGE_STORE: DataSet = { keys: 10_000_000, valueBytes: 2000 }
const RECOVERED_STORE: DataSet = { keys: 500_000, valueBytes: 2000 }

/** The large store is last, because it keeps the disk busy for a while after it has been removed. */
export const SECTIONS: readonly Section[] = Object.freeze([
  { name: 'ratios', seconds: 600, needsEtcd: true, diskBytes: 10e9, measure: ratios },
  { name: 'duel', seconds: 220, needsEtcd: true, measure: duel },
  { name: 'serial', seconds: 90, needsEtcd: true, measure: serial },
  { name: 'throughput', seconds: 80, measure: throughput },
  { name: 'failover', seconds: 95, measure: failover },
  { name: 'overload', seconds: 900, needsEtcd: true, measure: overload },
  { name: 'fast', seconds: 15, measure: fastWrites },
  { name: 'memory', seconds: 40, measure: memory },
  conditions('regions', 100),
  conditions('loss', 55),
  conditions('syncs', 30),
  conditions('wear', 40),
  conditions('reconnect', 100),
  conditions('growth', 1000),
  { name: 'links', seconds: 600, needsEtcd: true, measure: links },
  { name: 'recovery', seconds: 300, diskBytes: 5 * diskBytesOf(RECOVERED_STORE), measure: recovery },
  { name: 'large', seconds: 960, diskBytes: diskBytesOf(LARGE_STORE), measure: large },
])

async function ratios({ programs, quick }: Context): Promise<Measurement> {
  const args = quick ? words('--keys 500 --rounds 1 --seconds 0.3') : []
  return { markdown: workloadTables(await programs.run<Result>('bench/workloads/main.ts', args)) }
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
  return runDuel(context, `--duel cold,serial,warm --roles leader ${size}`, tables.SERIAL_ROWS)
}

async function runDuel(
  { programs, previous }: Context,
  flags: string,
  rows: tables.DuelRows,
): Promise<Measurement> {
  const contestant = previous ? ['--contestant', `${previous.version}=${previous.dir}`] : []
  const args = [...words(flags), ...contestant]
  const [result] = await programs.run<{ duel: tables.Duel }>(ETCD, args)
  const about = execFileSync(PROGRAMS.etcd.file, ['--version'], { encoding: 'utf8' })
  return {
    markdown: tables.duelTable(result!.duel, /\d+\.\d+\S*/.exec(about)?.[0] ?? '', previous?.version, rows),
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

async function overload({ programs, quick }: Context): Promise<Measurement> {
  const size = quick ? '--seconds 1 --scale 0.02 --only write-flood' : '--seconds 10'
  const args = words(`--memory 512 --no-latency-check ${size}`)
  // A scenario that fails is a result too, and the table says what went wrong.
  const run = (...flags: string[]): Promise<Summary[]> =>
    programs.run<Summary>('campaigns/overload/main.ts', [...args, ...flags], [0, 1])
  const cold = await run('--only', 'write-flood-etcd')
  const first = cold.map((summary) => ({
    ...summary,
    name: 'new-cluster',
    title: `${summary.title}, on a new cluster`,
  }))
  return { markdown: tables.overloadTable([...first, ...(await run())], await run('--etcd')) }
}

async function fastWrites({ programs, quick }: Context): Promise<Measurement> {
  const size = quick ? '--seconds 1 --warm-up 0' : '--seconds 4 --warm-up 1'
  const args = words(`--delay 5 --ops put,fast-put --in-flight 1 --keys 1000 ${size}`)
  return { markdown: tables.fastWritesTable(await programs.run<Row>(LOAD, args)) }
}

async function memory({ programs, quick }: Context): Promise<Measurement> {
  const [result] = await programs.run<KeyMemory>(
    LOAD,
    words(`--key-memory --keys ${quick ? 20_000 : 500_000}`),
  )
  return { markdown: tables.memorySentence(result!) }
}

function conditions(part: Part, seconds: number): Section {
  const measure = async ({ programs, quick, previous }: Context): Promise<Measurement> => {
    // In the other parts, a further cluster would add minutes, or compete for the CPUs.
    const contestant =
      previous && part === 'regions' ? ['--contestant', `${previous.version}=${previous.dir}`] : []
    const args = [...words(`--parts ${part} --scale ${quick ? 0.02 : 1}`), ...contestant]
    const [result] = await programs.run<PartResult>('bench/conditions/main.ts', args)
    return { markdown: conditionsTable(result!) }
  }
  return { name: part, seconds, needsEtcd: true, measure }
}

async function links({ programs, quick, previous }: Context): Promise<Measurement> {
  const contestant = previous ? ['--contestant', `${previous.version}=${previous.dir}`] : []
  const args = ['--keys', quick ? '1000' : '50000', ...contestant]
  const [result] = await programs.run<Measurement>('bench/links/main.ts', args)
  return result!
}

async function recovery({ programs, quick }: Context): Promise<Measurement> {
  const size = `--keys ${quick ? 5000 : RECOVERED_STORE.keys} --value-bytes ${RECOVERED_STORE.valueBytes}`
  const args = words(`${size} --nodes 3 --only restart,replace,backup,archive --settle-seconds 3`)
  return { markdown: tables.recoveryTable(await programs.run<tables.LargeStep>('bench/large/main.ts', args)) }
}

async function large({ programs, quick }: Context): Promise<Measurement> {
  const size = `--keys ${quick ? 20_000 : LARGE_STORE.keys} --value-bytes ${LARGE_STORE.valueBytes}`
  const args = words(`${size} --only size,restart --settle-seconds 3`)
  return { markdown: tables.largeTable(await programs.run<tables.LargeStep>('bench/large/main.ts', args)) }
}

function words(text: string): string[] {
  return text.split(' ')
}
