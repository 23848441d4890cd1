import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { ALLOCATOR_SETTINGS, nodeFlags } from '../../src/workarounds/node-flags.ts'
import { BalsaClient, type NodeStatus } from '../../src/index.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { CLI, type CommandCost, runBalsa } from '../command.ts'
import {
  type Api,
  Cluster,
  type ClusterOptions,
  ETCD_METHODS,
  eventually,
  layOut,
  type Layout,
  type Pair,
} from './cluster.ts'
import { Latency } from './latency.ts'
import type { NodeProcess } from './node.ts'
import { methodsOf } from './unary.ts'

const KV = methodsOf('balsa/v1/kv.proto', 'balsa.v1.Kv')

/** Which build of Balsa to run, and how. */
export interface Build {
  /** The path of the CLI. Default: this checkout's. */
  readonly cli?: string
  /** Further environment variables for the nodes, such as BALSA_WRITE_MODE. */
  readonly env?: Readonly<Record<string, string>>
  /** Further flags for Node.js. */
  readonly nodeFlags?: readonly string[]
}

export interface BalsaOptions extends ClusterOptions, Build {
  /** Default: `balsa`. */
  readonly api?: Api
  /** A one-way delay between the nodes, and between clients and nodes. */
  readonly delayMs?: number
}

export async function startBalsa(options: BalsaOptions = {}): Promise<BalsaCluster> {
  return (await BalsaCluster.create(options)).startAll()
}

/** Nodes with the settings of `balsa cluster start`, on the Node.js binary in BALSA_NODE. */
export class BalsaCluster extends Cluster {
  readonly name = 'balsa'
  readonly api: Api
  readonly kv: Cluster['kv']
  readonly client: BalsaClient
  readonly #build: Build
  readonly #latency: Latency | undefined

  private constructor(layout: Layout, options: BalsaOptions, latency?: Latency) {
    super(layout)
    this.api = options.api ?? 'balsa'
    this.kv = this.api === 'etcd' ? ETCD_METHODS : { put: KV.Put!, get: KV.Get!, range: KV.Range! }
    this.#build = options
    this.#latency = latency
    this.client = new BalsaClient({ endpoints: this.endpoints, tls: this.tls, timeoutMs: layout.timeoutMs })
  }

  /** A cluster whose nodes are not started yet. */
  static async create(options: BalsaOptions): Promise<BalsaCluster> {
    const layout = await layOut(options)
    const latency = options.delayMs ? await Latency.create(layout.nodes, options.delayMs) : undefined
    return new BalsaCluster(layout, options, latency)
  }

  override get endpoints(): readonly string[] {
    return this.nodes.map((node) => this.#clientAddressOf(node))
  }

  start(node: NodeProcess): void {
    const { cli = CLI, env = {}, nodeFlags: flags = [] } = this.#build
    const { BALSA_NODE = process.execPath, NODE_OPTIONS } = { ...process.env, ...env }
    const peers = this.nodes.map(
      (to) => `${to.id}=${this.#latency?.peerAddress(node, to) ?? this.peerAddressOf(to)}`,
    )
    const command = [
      ...[BALSA_NODE, ...nodeFlags(flags, NODE_OPTIONS), cli, 'serve', '--with-parent'],
      ...[
        '--id',
        node.id,
        '--data',
        node.dataDir,
        '--peers',
        peers.join(),
        '--peer-listen',
        node.peerAddress,
      ],
      ...['--listen', node.address, '--advertise', this.#clientAddressOf(node)],
      ...(this.layout.certificates?.flagsOf(node.id) ?? []),
      ...this.layout.flags,
    ]
    node.start(this.layout.launcher(node.id, command), { ...ALLOCATOR_SETTINGS, ...env })
  }

  /** Also waits for all features, unless the build is another one, whose newest level is unknown. */
  override async ready(): Promise<void> {
    await super.ready()
    const level = this.#build.cli === undefined ? NEWEST_LEVEL : 0
    for (const node of this.nodes) {
      await node.until(async () => {
        const status = (await this.client.status()).nodes.find(({ id }) => id === node.id)
        assert.ok(status?.reachable && status.featureLevel! >= level, `${node.id} is not ready`)
      }, this.layout.timeoutMs)
    }
  }

  async leader(): Promise<NodeProcess> {
    const leader = await this.#leaderStatus()
    return this.nodes.find(({ id }) => id === leader.id)!
  }

  async term(): Promise<number> {
    return (await this.#leaderStatus()).term!
  }

  async putMany(pairs: readonly Pair[]): Promise<void> {
    await this.client.putMany(pairs.map(({ key, value }) => [key, value] as const))
  }

  async transferTo({ id }: NodeProcess): Promise<void> {
    await this.client.transferLeader(id)
  }

  async rebuild(node: NodeProcess): Promise<void> {
    this.start(node)
    // This fails until the leader has seen the empty node.
    await eventually(() => this.client.changeMembers([{ action: 'replace', id: node.id }]))
    // A node that is still loading its snapshot forwards reads, so they say nothing about its own state.
    const revision = await this.revision()
    for (; ; await sleep(250)) {
      const { nodes } = await this.client.status()
      if ((nodes.find(({ id }) => id === node.id)?.revision ?? 0) >= revision) break
    }
    await node.serving(this.layout.timeoutMs)
    await eventually(
      () => this.client.changeMembers([{ action: 'voter', id: node.id }]),
      this.layout.timeoutMs,
    )
  }

  /** Runs a `balsa` command against this cluster. */
  run(args: readonly string[]): Promise<CommandCost> {
    return runBalsa([...args, '--endpoints', this.endpoints.join()])
  }

  /** Waits until the archive has a base, and has reached the revision that the cluster had by then. */
  async waitForArchive(): Promise<void> {
    for (let revision: number | undefined; ; await sleep(100)) {
      const { archive, revision: current } = await this.#leaderStatus()
      if (archive?.error) throw new Error(archive.error)
      if (archive?.baseAtMs && archive.revision >= (revision ??= current!)) return
    }
  }

  override async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close()
    await super[Symbol.asyncDispose]()
    await this.#latency?.close()
  }

  #clientAddressOf(node: NodeProcess): string {
    return this.#latency?.clientAddress(node) ?? node.address
  }

  #leaderStatus(): Promise<NodeStatus> {
    return eventually(async () => {
      const { leader, nodes } = await this.client.status()
      return nodes.find(({ id, role, reachable }) => id === leader && reachable && role === 'leader')
    }, this.layout.timeoutMs)
  }
}
