import { randomBytes } from 'node:crypto'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ClusterCertificates } from '../../src/cli/cluster/certificates.ts'
import { Network } from './network.ts'
import { ETCD_KV, NodeProcess, PEER_PORT_OFFSET } from './node.ts'
import { freeBasePort } from './ports.ts'
import type { ClientCertificates, UnaryMethod } from './unary.ts'

export type Api = 'balsa' | 'etcd'

export interface ClusterOptions {
  /** Default: 3. */
  readonly nodes?: number
  /** For the nodes' data and logs, which may exist already. Default: a temporary directory, which is removed. */
  readonly dir?: string
  /** The lowest client port to try. */
  readonly basePort?: number
  /** Further flags for each node. */
  readonly flags?: readonly string[]
  /** Rewrites the command that starts a node. The result must `exec` the node, so that it keeps the process id. */
  readonly launcher?: (id: string, command: readonly string[]) => readonly string[]
  /** The time limit of a start or a request. Default: one minute. */
  readonly timeoutMs?: number
  /** Connects the nodes through {@link Cluster.network}, whose links can be slowed or cut. */
  readonly hasNetwork?: boolean
  /** Enables TLS on both ports of each node, with certificates for nodes and clients. */
  readonly tls?: boolean
}

/** The options with their defaults, and the nodes, which are not started yet. */
export interface Layout extends Required<Omit<ClusterOptions, 'nodes' | 'basePort' | 'hasNetwork' | 'tls'>> {
  readonly certificates: ClusterCertificates | undefined
  readonly nodes: readonly NodeProcess[]
  readonly network: Network | undefined
  readonly isTemporary: boolean
}

export async function layOut(options: ClusterOptions): Promise<Layout> {
  const { nodes = 3, flags = [], launcher = (_id, command) => command, timeoutMs = 60_000 } = options
  const basePort = await freeBasePort(options.basePort ?? 21_001, nodes, PEER_PORT_OFFSET)
  const dir = options.dir ?? (await mkdtemp(join(tmpdir(), 'balsa-bench-')))
  await mkdir(dir, { recursive: true })
  const certificates = options.tls ? new ClusterCertificates(dir) : undefined
  await certificates?.ensure(Array.from({ length: nodes }, (_, i) => `n${i + 1}`))
  const tls = certificates?.client as ClientCertificates | undefined
  const processes = Array.from({ length: nodes }, (_, i) => new NodeProcess(dir, basePort, i, tls))
  const network = options.hasNetwork ? await Network.create(processes) : undefined
  return {
    dir,
    flags,
    launcher,
    timeoutMs,
    nodes: processes,
    network,
    certificates,
    isTemporary: options.dir === undefined,
  }
}

/** Local nodes of Balsa or etcd. Both receive the same requests. */
export abstract class Cluster implements AsyncDisposable {
  abstract readonly name: 'balsa' | 'etcd'
  /** The API of the methods below. Balsa supports both. */
  abstract readonly api: Api
  /** In both APIs, the key and value are fields 1 and 2 of a put, and the key is field 1 of a get. */
  abstract readonly kv: Readonly<Record<'put' | 'get' | 'range', UnaryMethod>>
  readonly nodes: readonly NodeProcess[]
  protected readonly layout: Layout

  constructor(layout: Layout) {
    this.layout = layout
    this.nodes = layout.nodes
  }

  get endpoints(): readonly string[] {
    return this.nodes.map(({ address }) => address)
  }

  /** Undefined without TLS. */
  get tls(): ClientCertificates | undefined {
    return this.layout.certificates?.client as ClientCertificates | undefined
  }

  get network(): Network {
    if (this.layout.network === undefined) throw new Error('the cluster was started without `hasNetwork`')
    return this.layout.network
  }

  /** The address at which the other nodes reach this one. */
  protected peerAddressOf(node: NodeProcess): string {
    return this.layout.network?.peerAddress(node) ?? node.peerAddress
  }

  /** Starts a node without waiting for it. */
  abstract start(node: NodeProcess): void

  /** Returns the node that reports itself as leader, waiting for one if necessary. */
  abstract leader(): Promise<NodeProcess>

  /** Returns the leader's Raft term, waiting for a leader if necessary. */
  abstract term(): Promise<number>

  /** Puts several keys in one request. */
  abstract putMany(pairs: readonly Pair[]): Promise<void>

  /** Resolves when the node has become leader. */
  abstract transferTo(node: NodeProcess): Promise<void>

  /** Starts a stopped node whose data is gone, and resolves once it has all the data and votes again. */
  abstract rebuild(node: NodeProcess): Promise<void>

  /** Starts all nodes and waits for them. If one fails, the cluster is disposed of. */
  async startAll(): Promise<this> {
    try {
      for (const node of this.nodes) this.start(node)
      await this.ready()
      return this
    } catch (error) {
      await this[Symbol.asyncDispose]()
      throw error
    }
  }

  /** Waits until every node serves. */
  async ready(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.serving(this.layout.timeoutMs)))
  }

  /** Returns the store's revision, using a linearizable read of one key. Every put increments it. */
  revision(): Promise<number> {
    return eventually(async () => {
      const { client } = await this.leader()
      return (await client.call<WithHeader>(ETCD_KV.Range!, { key: keyName(0) })).header.revision
    })
  }

  /** Extracts the revision from a put response. */
  revisionOf(response: object): number {
    return (this.api === 'etcd' ? (response as WithHeader).header : (response as WithHeader['header']))
      .revision
  }

  /** Builds a request for up to `limit` entries with keys in [from, to). */
  rangeOf(from: Buffer, to: Buffer, limit: number): object {
    return this.api === 'etcd' ? { key: from, rangeEnd: to, limit } : { range: { from, to, limit } }
  }

  async stopAll(signal: NodeJS.Signals): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.stop(signal)))
  }

  /** Kills the nodes, because one that is overloaded or paused would not stop by itself. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const { client } of this.nodes) client[Symbol.dispose]()
    await this.stopAll('SIGKILL')
    await this.layout.network?.[Symbol.asyncDispose]()
    if (this.layout.isTemporary) await rm(this.layout.dir, { recursive: true, force: true })
  }
}

export const ETCD_METHODS = Object.freeze({ put: ETCD_KV.Put!, get: ETCD_KV.Range!, range: ETCD_KV.Range! })

interface WithHeader {
  readonly header: { readonly revision: number }
}

export interface Pair {
  readonly key: Buffer
  readonly value: Buffer
}

/** Puts per request: the maximum that etcd allows by default. */
const BATCH = 128

/** Returns the key with the given number. */
export function keyName(number: number): Buffer {
  return Buffer.from(`key-${number}`)
}

/** Creates every key with a random value, before any measurement. */
export async function fill(cluster: Cluster, keys: number, valueBytes: number): Promise<void> {
  let next = 0
  const worker = async (): Promise<void> => {
    while (next < keys) {
      const from = next
      next = Math.min(next + BATCH, keys)
      const pairs = Array.from({ length: next - from }, (_, i) => ({
        key: keyName(from + i),
        value: randomBytes(valueBytes),
      }))
      await cluster.putMany(pairs)
    }
  }
  await Promise.all(Array.from({ length: 8 }, worker))
}

/**
 * Retries until `attempt` returns a value, ignoring errors.
 * @throws the last attempt's error after `timeoutMs`
 */
export async function eventually<T>(attempt: () => Promise<T | undefined>, timeoutMs = 60_000): Promise<T> {
  const deadline = performance.now() + timeoutMs
  for (;;) {
    let lastError: unknown = new Error('timed out waiting for a result')
    try {
      const result = await attempt()
      if (result !== undefined) return result
    } catch (error) {
      lastError = error
    }
    if (performance.now() >= deadline) throw lastError
    await new Promise((resolve) => setTimeout(resolve, 50))
  }
}
