import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { Command } from 'commander'
import { formatted } from '../all/page.ts'
import { canDropPackets, hasOwnNetwork, rerunInOwnNetwork } from '../clusters/packet-loss.ts'
import { addContestant, BASELINE, type Contestant, THIS_CHECKOUT } from '../etcd/contestants.ts'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { listOf, oneOf } from '../option-parsers.ts'
import { measureSlowSyncs, measureWear } from './disk.ts'
import { measureGrowth } from './growth.ts'
import { measureLoss, measureRegions } from './network.ts'
import { CLIENTS, measureReconnect } from './reconnect.ts'
import type { Trial } from './subjects.ts'
import { cellOf, conditionsTable, type Figure, type Part, type PartResult, PARTS } from './table.ts'

const MEASURES: Readonly<Record<Part, (trial: Trial) => Promise<void>>> = {
  regions: measureRegions,
  loss: measureLoss,
  syncs: measureSlowSyncs,
  wear: measureWear,
  reconnect: measureReconnect,
  growth: measureGrowth,
}

/** The descriptors that this process needs besides those of the clients. */
const SPARE_FILES = 200

interface Options {
  readonly parts: readonly Part[]
  readonly scale: number
  readonly contestant?: readonly Contestant[]
  readonly etcd: boolean
  readonly json?: boolean
}

const program = new Command('npm run bench -- conditions')
  .description(
    [
      'Compare Balsa with etcd ($ETCD) under the conditions of real deployments.\n',
      'regions: three sites, 30 to 80 ms apart',
      'loss: 1% packet loss between the nodes',
      'syncs: disks whose syncs take 10 ms longer',
      'wear: bytes and syncs per put, at five puts per second',
      'reconnect: 10,000 TLS clients with watches reconnect together',
      'growth: memory and disk over three million writes',
    ].join('\n'),
  )
  .option('--parts <list>', 'parts to run', listOf(oneOf(PARTS)), [...PARTS])
  .option('--scale <factor>', 'multiplies the numbers of samples, clients and writes', Number, 1)
  .option('--contestant <build>', 'add a built checkout, as [LABEL=]DIRECTORY; repeatable', addContestant)
  .option('--no-etcd', 'measure only Balsa')
  .option('--json', 'print one JSON object per part instead of its table')
  .parse()

const options = program.opts<Options>()

// The nodes are killed on exit, which a signal would otherwise skip.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))

const problem = hasOwnNetwork() ? undefined : await findProblem()
if (problem !== undefined) program.error(problem, { exitCode: 2 })

if (options.parts.includes('loss') && !hasOwnNetwork()) process.exitCode = rerunInOwnNetwork()
else {
  for (const part of new Set(options.parts)) {
    const result = await measure(part)
    console.log(options.json ? JSON.stringify(result) : await formatted(conditionsTable(result), 'table.md'))
  }
}

async function findProblem(): Promise<string | undefined> {
  const { parts, scale, etcd } = options
  if (!Number.isFinite(scale) || scale <= 0) return '--scale must be a positive number, such as 0.1.'
  if (process.platform !== 'linux') return 'This benchmark requires Linux.'
  if ((parts.includes('syncs') || parts.includes('wear')) && spawnSync('strace', ['-V']).status !== 0)
    return 'The parts syncs and wear require strace. Install it, or choose other --parts.'
  if (parts.includes('loss') && !canDropPackets())
    return 'The part loss requires ip, iptables and permission to run `unshare --map-root-user --net`. Provide them, or choose other --parts.'
  const files = scaled(CLIENTS) + SPARE_FILES
  const maxFiles = Number(/^Max open files\s+(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1])
  if (parts.includes('reconnect') && maxFiles < files)
    return `The part reconnect needs ${files} open files. Raise \`ulimit -Hn\`, or lower --scale.`
  return checkPrerequisites(tmpdir(), [
    ...(etcd ? (['etcd'] as const) : []),
    ...(parts.includes('growth') ? (['h2load'] as const) : []),
  ])
}

async function measure(part: Part): Promise<PartResult> {
  const contestants = [
    THIS_CHECKOUT,
    ...(options.contestant ?? []),
    ...(options.etcd ? [{ label: BASELINE }] : []),
  ]
  const figures: Figure[] = []
  const log = (text: string): void => console.error(`[${Math.round(process.uptime())} s] ${part}: ${text}`)
  const report: Trial['report'] = ({ label }, row, value) => {
    figures.push({ row, label, value })
    log(`${label}: ${row}: ${cellOf(value)}`)
  }
  log('starting')
  await MEASURES[part]({ contestants, scaled, report, log })
  return { part, labels: contestants.map(({ label }) => label), figures }
}

function scaled(count: number): number {
  return Math.max(Math.round(count * options.scale), 1)
}
