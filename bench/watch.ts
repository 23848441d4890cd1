import { fork, type ChildProcess } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../scripts/lib/typescript.mjs'
import { startBalsa } from './etcd/balsa-cluster.ts'
import type { System } from './etcd/system.ts'
import { UnaryClient } from './etcd/unary.ts'
import { stopProcess } from './local-cluster.ts'
import { usageOf } from './processes.ts'
import { percentileOf } from './statistics.ts'
import type { WatchCommand, WatchReport } from './watch-process.ts'

export interface WatchBenchOptions {
  /** The number of watchers. All watch the same prefix on one follower. */
  readonly watchers: number
  readonly valueBytes: number
  readonly warmUp: number
  readonly seconds: number
}

/** Latencies in milliseconds. */
export interface WatchBenchResult {
  readonly system: string
  readonly watchers: number
  /** From a put's acknowledgment until the last watcher receives it, at 100 puts per second. */
  readonly lagP50: number
  readonly lagP99: number
  readonly putP50: number
  readonly putP50WithoutWatchers: number
  /**
   * Events delivered per second across all watchers when puts outpace delivery, measured until the last watcher
   * catches up.
   */
  readonly eventsPerSecond: number
  /** The memory per watcher on the watchers' node, before the first put. */
  readonly kilobytesPerWatcher: number
}

const PROGRAM = fileURLToPath(new URL('watch-process.ts', import.meta.url))
const PREFIX = 'watched/'
const KEY = Buffer.from(`${PREFIX}key`)
const PUTS_PER_SECOND = 100
const IN_FLIGHT = 64
/**
 * The final phase sends `MAX_PUTS` puts as fast as possible, or fewer if they would produce more than `MAX_EVENTS`
 * events.
 */
const MAX_PUTS = 5000
const MAX_EVENTS = 5_000_000

/** Starts a cluster and measures watchers on it. */
export async function measureWatch(
  options: WatchBenchOptions,
  log: (text: string) => void,
): Promise<WatchBenchResult> {
  await using cluster = await startBalsa()
  return await measureWatchOf(cluster, options, log)
}

/** The watchers run in a child process that only counts events. */
export async function measureWatchOf(
  system: System,
  { watchers, valueBytes, warmUp, seconds }: WatchBenchOptions,
  log: (text: string) => void,
): Promise<WatchBenchResult> {
  const leader = await system.leader()
  const node = system.members().find(({ id }) => id !== leader.id)!
  using writer = new UnaryClient(leader.address)
  const put = { key: KEY, value: Buffer.alloc(valueBytes, 'x') }

  /** Puts at a steady rate. Returns the latencies, and the acknowledgment times by revision. */
  const putFor = async (durationSeconds: number) => {
    const latencies: number[] = []
    const acknowledged = new Map<number, number>()
    const puts: Promise<void>[] = []
    const startedAt = now()
    for (let i = 0; i < durationSeconds * PUTS_PER_SECOND; i++) {
      await sleep(Math.max(0, startedAt + (i * 1000) / PUTS_PER_SECOND - now()))
      const sentAt = now()
      puts.push(
        writer.call(system.put, put).then((response) => {
          const at = now()
          latencies.push(at - sentAt)
          acknowledged.set(system.revisionOf(response), at)
        }),
      )
    }
    await Promise.all(puts)
    return { latencies, acknowledged }
  }

  await putFor(warmUp)
  const baseline = await putFor(seconds)
  const before = usageOf(node.pid)?.rssBytes ?? 0
  await using watcherProcess = new WatcherProcess()
  await watcherProcess.watch({ system: system.api, address: node.address, prefix: PREFIX, watchers })
  const after = usageOf(node.pid)?.rssBytes ?? 0
  log(`${system.name}: started ${watchers} watchers`)

  await putFor(warmUp)
  await watcherProcess.take()
  const { latencies, acknowledged } = await putFor(seconds)
  const last = await watcherProcess.waitForEvents(acknowledged.size * watchers)
  const lags = [...last].flatMap(([revision, at]) => {
    const ackedAt = acknowledged.get(revision)
    return ackedAt === undefined ? [] : [at - ackedAt]
  })

  let remaining = Math.min(MAX_PUTS, Math.ceil(MAX_EVENTS / watchers))
  const events = remaining * watchers
  const startedAt = now()
  const writers = Array.from({ length: IN_FLIGHT }, async () => {
    while (remaining-- > 0) await writer.call(system.put, put)
  })
  await Promise.all(writers)
  const arrivalTimes = (await watcherProcess.waitForEvents(events)).values()
  return {
    system: system.name,
    watchers,
    lagP50: percentile(lags, 50),
    lagP99: percentile(lags, 99),
    putP50: percentile(latencies, 50),
    putP50WithoutWatchers: percentile(baseline.latencies, 50),
    eventsPerSecond: Math.round((events * 1000) / (Math.max(...arrivalTimes) - startedAt)),
    kilobytesPerWatcher: Math.round((after - before) / watchers / 102.4) / 10,
  }
}

/** The child process that runs the watchers. */
class WatcherProcess implements AsyncDisposable {
  readonly #child: ChildProcess = fork(PROGRAM, {
    execPath: process.env.BALSA_NODE ?? process.execPath,
    execArgv: RUN_TYPESCRIPT,
  })

  async watch(params: Omit<Extract<WatchCommand, { type: 'watch' }>, 'type'>): Promise<void> {
    await this.#request({ type: 'watch', ...params })
  }

  /** Returns what has been received since the last call. */
  async take(): Promise<Extract<WatchReport, { type: 'counted' }>> {
    const report = await this.#request({ type: 'take' })
    if (report.type !== 'counted') throw new Error('the watchers are not ready yet')
    return report
  }

  /** Waits for the given number of events. Resolves to the time at which the last watcher received each revision. */
  async waitForEvents(events: number): Promise<Map<number, number>> {
    const last = new Map<number, number>()
    for (let count = 0, tries = 0; count < events; tries++) {
      if (tries === 60) throw new Error(`received ${count} events, expected ${events}`)
      await sleep(500)
      const counted = await this.take()
      count += counted.events
      for (const [revision, at] of counted.last) last.set(revision, at)
    }
    return last
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await stopProcess(this.#child, 'SIGTERM')
  }

  #request(command: WatchCommand): Promise<WatchReport> {
    return new Promise((resolve, reject) => {
      const onExit = (code: number | null): void =>
        reject(new Error(`the watcher process exited with code ${code}`))
      this.#child.once('exit', onExit)
      this.#child.once('message', (report: WatchReport) => {
        this.#child.off('exit', onExit)
        resolve(report)
      })
      this.#child.send(command)
    })
  }
}

/** The machine's monotonic clock, which all processes share, in milliseconds. */
function now(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

function percentile(values: readonly number[], percent: number): number {
  return Math.round(percentileOf(Float64Array.from(values).sort(), percent) * 100) / 100
}
