import { existsSync } from 'node:fs'
import { copyFile, mkdir, mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import Table from 'cli-table3'
import { Command } from 'commander'
import { Clients } from '../clients.ts'
import { startBalsa, type BalsaCluster } from '../clusters/balsa.ts'
import { unaryRun, type Op } from '../etcd/unary-run.ts'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { eventually, fill } from '../clusters/cluster.ts'
import { oneOf, wholeNumber } from '../option-parsers.ts'
import { RANGE_KEYS } from '../workload.ts'
import { selfTimes, shareOf, type CpuProfile } from './top.ts'
import { requireNone } from '../failed-run.ts'

interface Options {
  readonly op: Op
  readonly unary?: boolean
  readonly inFlight: number
  readonly keys: number
  readonly valueBytes: number
  readonly warmUp: number
  readonly seconds: number
  readonly top: number
  readonly files?: RegExp
  readonly basePort: number
  readonly out: string
  readonly json?: boolean
}

const program = new Command('npm run bench -- profile')
  .description('Profile the leader under load: write a .cpuprofile and list its functions by self time.')
  .option('--op <name>', `put, get, or range (${RANGE_KEYS} keys)`, oneOf<Op>(['put', 'get', 'range']), 'put')
  .option('--unary', 'use unary calls from h2load instead of the client library')
  .option('--in-flight <n>', 'number of concurrent operations', wholeNumber, 256)
  .option('--keys <n>', 'number of keys', wholeNumber, 100_000)
  .option('--value-bytes <n>', 'value size in bytes', wholeNumber, 256)
  .option('--warm-up <s>', 'warm-up before profiling, in seconds', wholeNumber, 3)
  .option('--seconds <s>', 'duration of the profile in seconds', wholeNumber, 10)
  .option('--top <n>', 'number of functions to print', wholeNumber, 30)
  .option('--files <pattern>', 'also print the share of these files and what they call', (text) =>
    RegExp(text),
  )
  .option('--base-port <port>', 'first port to try for the cluster', wholeNumber, 21_001)
  .option('--out <file>', 'output file for the profile', '.cache/profile/leader.cpuprofile')
  .option('--json', 'print one JSON object instead of a table')
  .action(profile)

await program.parseAsync()

async function profile(options: Options): Promise<void> {
  if (options.unary) {
    const problem = await checkPrerequisites(tmpdir(), ['h2load'])
    if (problem !== undefined) {
      console.error(problem)
      process.exitCode = 1
      return
    }
  }
  const dir = await mkdtemp(join(tmpdir(), 'balsa-profile-'))
  try {
    const nodeFlags = ['--enable-source-maps', '--import', new URL('preload.mjs', import.meta.url).href]
    await using cluster = await startBalsa({
      basePort: options.basePort,
      nodeFlags,
      env: { PROFILES_OF_BENCH: dir },
    })

    await fill(cluster, options.keys, options.valueBytes)
    const leader = await cluster.leader()
    const opsPerSecond = await load(options, cluster, dir, () => process.kill(leader.pid, 'SIGUSR2'))
    process.kill(leader.pid, 'SIGUSR2')
    const file = join(dir, `${leader.pid}.cpuprofile`)
    await eventually(() => Promise.resolve(existsSync(file) ? true : undefined))
    await mkdir(dirname(options.out), { recursive: true })
    await copyFile(file, options.out)
    if ((await cluster.leader()).id !== leader.id)
      throw new Error('the leader changed while it was being profiled: run it again')
    print(options, opsPerSecond, JSON.parse(await readFile(file, 'utf8')) as CpuProfile)
  } finally {
    await rm(dir, { recursive: true, force: true })
  }
}

/**
 * @param onWarmedUp called when the warm-up ends
 * @returns operations per second, with the profiler slowing the leader down
 */
async function load(
  options: Options,
  cluster: BalsaCluster,
  dir: string,
  onWarmedUp: () => void,
): Promise<number> {
  const { op, inFlight, keys, valueBytes, warmUp, seconds } = options
  const timer: { warmUp?: NodeJS.Timeout } = {}
  const startWarmUpTimer = (): void => void (timer.warmUp = setTimeout(onWarmedUp, warmUp * 1000))
  try {
    if (options.unary) {
      startWarmUpTimer()
      const run = { keys, valueBytes, warmUp, seconds, dir, processes: 4 }
      return (await unaryRun(cluster, op, inFlight, run)).opsPerSecond
    }
    await using clients = new Clients(1)
    const task = { endpoints: cluster.endpoints, op, inFlight, keys, valueBytes, percent: 0 }
    const times = { warmUpMs: warmUp * 1000, measureMs: seconds * 1000 }
    const { row } = await clients.measure({ ...task, ...times, distribution: 'uniform' }, startWarmUpTimer)
    requireNone(row.errors, 'calls failed')
    return row.opsPerSecond
  } finally {
    clearTimeout(timer.warmUp)
  }
}

function print(options: Options, opsPerSecond: number, profile: CpuProfile): void {
  const top = selfTimes(profile).slice(0, options.top)
  const share = options.files && shareOf(profile, options.files)
  if (options.json) return console.log(JSON.stringify({ op: options.op, opsPerSecond, top, share }))
  const table = new Table({
    head: ['self time (ms)', '%', 'function', 'location'],
    colAligns: ['right', 'right', 'left', 'left'],
    style: { head: [], border: [], compact: true },
  })
  for (const { ms, share, name, where } of top) {
    table.push([ms.toFixed(0), (share * 100).toFixed(1), name, where])
  }
  console.log(table.toString())
  if (share !== undefined)
    console.log(`The chosen files and what they call take ${(share * 100).toFixed(1)}%.`)
  console.log(
    `${options.op} at ${options.inFlight} in flight, ${opsPerSecond.toLocaleString('en-US')} per second with the profiler on. ` +
      'Percentages are of non-idle time on the main thread.\n' +
      `Wrote the profile to ${options.out}. Open it in Chrome DevTools (Performance) or at https://speedscope.app`,
  )
}
