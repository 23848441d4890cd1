import { fork, type ChildProcess } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { Cluster } from '../../bench/clusters/cluster.ts'
import { stopProcess, waitUntilIdle } from '../../bench/processes.ts'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { STALE_MESSAGE } from '../../src/replica/lifecycle/staleness.ts'
import { type ClusterOptions, LimitedCluster } from './cluster.ts'
import { type DataSet, load } from './data.ts'
import type { GoodClientOptions } from './good-client.ts'
import type { HeavyClientOptions } from './heavy-client.ts'
import type { Scenario } from './scenario.ts'
import type { MemorySample, Observations, Result } from './verdict.ts'

/** The settings of a run. */
export interface CampaignOptions extends ClusterOptions {
  readonly seconds: number
  readonly scale: number
  readonly follower: boolean
}

const SAMPLE_MS = 25
const MAX_SETTLE_MS = 5000
/** How long a client process may take to respond; for a heavy client, beyond the scenario's duration. */
const CLIENT_TIMEOUT_MS = 45_000
/** Measurement continues this long after the heavy client has left, because cleaning up after it is work too. */
const AFTERMATH_MS = 1000
/** A short scenario is measured for this long. Any longer would hide its stalls among undisturbed calls. */
const MIN_SECONDS = 6

/** Runs scenarios on one cluster, and replaces the cluster after a crash or a failure. */
export class Campaign implements AsyncDisposable {
  readonly #options: CampaignOptions
  readonly #print: (text: string) => void
  readonly #signal: AbortSignal
  readonly #cluster: LimitedCluster
  /** The first revision of each set that the cluster holds. */
  readonly #loaded = new Map<DataSet, number>()
  readonly #children: ChildProcess[] = []
  #system: Cluster | undefined
  #initialMemory: MemorySample | undefined

  constructor(options: CampaignOptions, signal: AbortSignal, print: (text: string) => void) {
    this.#options = options
    this.#signal = signal
    this.#print = print
    this.#cluster = new LimitedCluster(options)
  }

  /** Failures of the cluster and its clients are part of the result. */
  async run(scenario: Scenario): Promise<Result> {
    let peakMiB = 0
    let measured: Omit<Result, 'peakMiB' | 'deaths'>
    let step = 'starting the cluster'
    const sampler = setInterval(() => (peakMiB = Math.max(peakMiB, this.#cluster.largestMiB())), SAMPLE_MS)
    try {
      if (!this.#system) this.#print(step)
      const system = (this.#system ??= await this.#cluster.start())
      this.#initialMemory ??= await this.#cluster.memory()
      if (scenario.data && !this.#loaded.has(scenario.data)) {
        this.#print((step = `loading ${scenario.data}`))
        this.#loaded.set(scenario.data, await load(system, scenario.data, this.#options.scale))
      }
      this.#print((step = `running ${scenario.name}`))
      measured = await this.#measure(system, scenario)
    } catch (error) {
      measured = {
        clients: [],
        hasLeaderChanged: false,
        failure: `${step} failed: ${(error as Error).message}`,
      }
    }
    await Promise.all(this.#children.splice(0).map((child) => stopProcess(child, 'SIGKILL')))
    // A crash caused by leftover work counts against this scenario.
    if (this.#system && !this.#signal.aborted) await settle(this.#system)
    clearInterval(sampler)
    const deaths = this.#cluster.deaths()
    const growth = deaths.length === 0 ? await this.#growth() : undefined
    // What a scenario leaves behind must not fill the memory for the next.
    if (deaths.length > 0 || measured.failure !== undefined || scenario.isLastOnCluster)
      await this[Symbol.asyncDispose]()
    return { ...measured, deaths, growth, peakMiB }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#system = this.#initialMemory = undefined
    this.#loaded.clear()
    await this.#cluster[Symbol.asyncDispose]()
  }

  async #growth(): Promise<MemorySample | undefined> {
    const [before, after] = [this.#initialMemory, await this.#cluster.memory().catch(() => undefined)]
    if (before === undefined || after === undefined) return undefined
    return { processMiB: after.processMiB - before.processMiB, ledgerMiB: after.ledgerMiB - before.ledgerMiB }
  }

  async #measure(
    system: Cluster,
    { name, data, holdsLog = false }: Scenario,
  ): Promise<Omit<Result, 'peakMiB' | 'deaths'>> {
    const { etcd, follower, scale, seconds } = this.#options
    await settle(system)
    const leader = await system.leader()
    const term = await system.term()
    const logOffsets = system.nodes.map((node) => node.log().length)
    const { address } = follower ? system.nodes.find(({ id }) => id !== leader.id)! : leader
    const firstRevision = (data && this.#loaded.get(data)) ?? 0
    const heavyClient = this.#fork('heavy-client.ts', { name, address, scale, seconds, firstRevision })
    const goodClients = (etcd ? (['etcd'] as const) : (['balsa', 'etcd'] as const)).map((api) =>
      this.#fork('good-client.ts', {
        api,
        address,
        prefix: `good/${name}/${api}`,
        timeoutMs: holdsLog ? CLIENT_TIMEOUT_MS : 5000,
      }),
    )
    const all = [...goodClients, heavyClient]
    await Promise.all(all.map((child) => this.#receive(child)))

    const startedAt = performance.now()
    for (const child of all) child.send('start')
    const timeoutMs = seconds * 1000 + CLIENT_TIMEOUT_MS
    const outcome = await this.#receive<string>(heavyClient, timeoutMs, 'unfinished')
    const heavy = { outcome, seconds: (performance.now() - startedAt) / 1000 }
    await stopProcess(heavyClient, 'SIGKILL')
    const leftMs = (Math.min(seconds, MIN_SECONDS) - heavy.seconds) * 1000
    await sleep(Math.max(AFTERMATH_MS, leftMs), undefined, { signal: this.#signal })

    for (const child of goodClients) child.send('stop')
    const clients = await Promise.all(goodClients.map((child) => this.#receive<Observations>(child)))
    // After a crash there may be no leader to query.
    const hasLeaderChanged = this.#cluster.deaths().length === 0 && (await system.term()) !== term
    const staleNodes = system.nodes
      .filter((node, i) => node.log().includes(STALE_MESSAGE, logOffsets[i]))
      .map(({ id }) => id)
    return { clients, heavy, hasLeaderChanged, holdsLog, staleNodes }
  }

  #fork(file: string, options: GoodClientOptions | HeavyClientOptions): ChildProcess {
    const program = fileURLToPath(new URL(file, import.meta.url))
    const child = fork(program, [JSON.stringify(options)], { execArgv: RUN_TYPESCRIPT })
    // Sending fails once it has exited, which `#receive` reports.
    child.on('error', () => {})
    this.#children.push(child)
    return child
  }

  /** The next message. After the timeout, resolves to `fallback` if there is one. */
  #receive<T>(child: ChildProcess, timeoutMs = CLIENT_TIMEOUT_MS, fallback?: T): Promise<T> {
    return new Promise((resolve, reject) => {
      const exited = (): void => reject(new Error('a client process exited'))
      if (!child.connected) return exited()
      const expire = (): void =>
        fallback ? resolve(fallback) : reject(new Error('a client process is stuck'))
      setTimeout(expire, timeoutMs).unref()
      child.once('message', (message) => resolve(message as T)).once('disconnect', exited)
    })
  }
}

function settle(system: Cluster): Promise<void> {
  return waitUntilIdle(
    system.nodes.map(({ pid }) => pid),
    MAX_SETTLE_MS,
  )
}
