import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaCluster } from '../../bench/clusters/balsa.ts'
import { type Cluster, type ClusterOptions, eventually } from '../../bench/clusters/cluster.ts'
import { startEtcd } from '../../bench/clusters/etcd.ts'
import { ETCD_KV, type NodeProcess } from '../../bench/clusters/node.ts'
import type { System } from '../../bench/failover/systems.ts'
import { BalsaClient } from '../../src/index.ts'
import { until } from '../../test/support/until.ts'
import { Balancers } from './balancers.ts'
import { DirectEntrances, type Entrance, type Entrances, type Via } from './entrances.ts'

const TICK_MS = 500
const POLL_MS = 50
const ATTEMPT_MS = 1000
const START_MS = 60_000

/** For the locks of {@link Scene.control}, which are not under test. */
export const LONG_LEASE = Object.freeze({ ttlMs: 300_000 })

export type Role = 'leader' | 'follower' | 'replica'

/** A cluster with the node that will be impaired. Clients get their addresses only from {@link Scene.endpoints}. */
export class Scene implements AsyncDisposable {
  readonly cluster: Cluster
  readonly entrances: Entrances
  readonly victim: NodeProcess
  readonly healthy: readonly NodeProcess[]
  /** Holds what the clients wait for. Only for Balsa. */
  readonly control: BalsaClient
  readonly cleanups: AsyncDisposable[] = []
  readonly #ended = new AbortController()
  #restarting: string | undefined

  private constructor(cluster: Cluster, entrances: Entrances, victim: NodeProcess) {
    this.cluster = cluster
    this.entrances = entrances
    this.victim = victim
    this.healthy = cluster.nodes.filter((node) => node !== victim)
    const endpoints = this.healthy.map(({ address }) => address)
    this.control = new BalsaClient({ endpoints, timeoutMs: 60_000 })
    process.once('exit', () => this.#ended.abort())
  }

  static async start(
    system: System,
    role: Role,
    vias: readonly Via[],
    given: ClusterOptions,
  ): Promise<Scene> {
    const options = { ...given, nodes: role === 'replica' ? 4 : 3, hasNetwork: true }
    const [cluster, entrances] = await (system === 'balsa' ? openBalsa(options, vias) : openEtcd(options))
    const leader = await cluster.leader()
    const victim = role === 'leader' ? leader : cluster.nodes.findLast((node) => node !== leader)!
    const scene = new Scene(cluster, entrances, victim)
    if (role === 'replica')
      await eventually(() => scene.control.changeMembers([{ action: 'learner', id: victim.id }]))
    return scene
  }

  /** Ends the programs that clients have started. */
  get signal(): AbortSignal {
    return this.#ended.signal
  }

  get balancers(): Balancers {
    assert.ok(this.entrances instanceof Balancers, 'this row has no balancers')
    return this.entrances
  }

  /** A balancer, or all nodes, the impaired one first. */
  endpoints(via: Via, entrance?: Entrance): string[] {
    return this.entrances.endpointsOf([this.victim, ...this.healthy], via, entrance)
  }

  /** Keeps writing the time to the key `tick`. A hung disk shows only if there is something to write. */
  async startTicking(): Promise<void> {
    const tick = () => this.#attempt('Put', { key: Buffer.from('tick'), value: Buffer.from(`${Date.now()}`) })
    await eventually(tick)
    // A failed write shows as a gap in every stream.
    setInterval(() => void tick().catch(() => {}), TICK_MS)
  }

  async put(key: string, value: Buffer): Promise<void> {
    await eventually(() => this.#attempt('Put', { key: Buffer.from(key), value }))
  }

  async delete(key: string): Promise<void> {
    await eventually(() => this.#attempt('DeleteRange', { key: Buffer.from(key) }))
  }

  /** Waits until a lock has this many holders and waiters. */
  async queued(name: string, count = 2): Promise<void> {
    const range = { key: Buffer.from(`${name}/`), rangeEnd: Buffer.from(`${name}0`), countOnly: true }
    await until(`${count} callers of ${name}`, async () => {
      const response = await eventually(() => this.#attempt<{ count: number }>('Range', range))
      return response.count >= count || sleep(POLL_MS, false)
    })
  }

  /** Stops a node gracefully, and resolves once it serves again. */
  async restart(node: NodeProcess): Promise<void> {
    this.#restarting = node.id
    await node.stop('SIGTERM')
    await this.balancers.refuseDuring(node, () => {
      this.cluster.start(node)
      return node.serving(START_MS)
    })
    this.#restarting = undefined
  }

  /** Moves the leadership back if it has moved while the clients started. */
  async restoreRole(role: Role): Promise<void> {
    const hasRole = async () => ((await this.cluster.leader()) === this.victim) === (role === 'leader')
    if (await hasRole()) return
    await this.cluster.transferTo(role === 'leader' ? this.victim : this.healthy[0]!)
    assert.ok(await hasRole(), `${this.victim.id} is not the ${role}`)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ended.abort()
    for (const cleanup of this.cleanups) await cleanup[Symbol.asyncDispose]()
    await this.cluster.stopAll('SIGKILL')
  }

  #attempt<Response extends object>(method: string, request: object): Promise<Response> {
    const { client } = this.healthy.find(({ id }) => id !== this.#restarting)!
    return client.call<Response>(ETCD_KV[method]!, request, ATTEMPT_MS)
  }
}

/** This process carries all traffic, so the programs that it starts must not take the CPU from it. */
export function nice(command: readonly string[]): string[] {
  return ['nice', '-n', '5', ...command]
}

async function openBalsa(options: ClusterOptions, vias: readonly Via[]): Promise<[Cluster, Entrances]> {
  const launcher = (id: string, command: readonly string[]): string[] => {
    const from = cluster.nodes.find((node) => node.id === id)!
    const peers = cluster.nodes.map((to) => `${to.id}=${cluster.network.linkAddress(from, to)}`)
    // Clients must not learn an address that bypasses a cut.
    return nice(
      command
        .with(command.indexOf('--advertise') + 1, entrances.addressOf(id))
        .with(command.indexOf('--peers') + 1, peers.join()),
    )
  }
  const cluster = await BalsaCluster.create({ ...options, launcher })
  const entrances: Entrances = vias.includes('direct')
    ? await DirectEntrances.create(cluster.nodes)
    : await Balancers.create(cluster.nodes, vias)
  return [await cluster.startAll(), entrances]
}

async function openEtcd(options: ClusterOptions): Promise<[Cluster, Entrances]> {
  const cluster = await startEtcd({ ...options, launcher: (_id, command) => nice(command) })
  return [cluster, await DirectEntrances.create(cluster.nodes)]
}
