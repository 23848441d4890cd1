import { dirname } from 'node:path'
import { filesIn } from '../../src/cli/certs/certificate-directory.ts'
import { PROGRAMS } from '../etcd/preconditions.ts'
import {
  Cluster,
  type ClusterOptions,
  ETCD_METHODS,
  eventually,
  layOut,
  type Layout,
  type Pair,
} from './cluster.ts'
import { ETCD_KV, type NodeProcess } from './node.ts'
import { methodsOf } from './unary.ts'

/** Member ids are too large for JavaScript numbers. */
const MAINTENANCE = methodsOf('etcd/rpc.proto', 'etcdserverpb.Maintenance', String)
const MEMBERSHIP = methodsOf('etcd/rpc.proto', 'etcdserverpb.Cluster', String)

/** etcd's defaults in milliseconds, spelled out because Balsa's defaults are meant to match them. */
const TIMING = ['--heartbeat-interval', '100', '--election-timeout', '1000']

interface Status {
  readonly header: { readonly memberId: string }
  readonly leader: string
  readonly raftTerm: string
}

interface EtcdOptions extends ClusterOptions {
  /** The `etcd` binary. Default: $ETCD, or the one on the PATH. */
  readonly program?: string
}

/** Starts etcd with its default settings (fsync on), which `flags` override. */
export async function startEtcd(options: EtcdOptions = {}): Promise<Cluster> {
  return new EtcdCluster(await layOut(options), options.program ?? PROGRAMS.etcd.file).startAll()
}

class EtcdCluster extends Cluster {
  readonly name = 'etcd'
  readonly api = 'etcd'
  readonly kv = ETCD_METHODS
  readonly #program: string
  readonly #scheme = this.tls === undefined ? 'http' : 'https'

  constructor(layout: Layout, program: string) {
    super(layout)
    this.#program = program
  }

  start(node: NodeProcess, state: 'new' | 'existing' = 'new'): void {
    const [clientUrl, peerUrl] = [
      `${this.#scheme}://${node.address}`,
      `${this.#scheme}://${this.peerAddressOf(node)}`,
    ]
    const peers = this.nodes
      .map((peer) => `${peer.id}=${this.#scheme}://${this.peerAddressOf(peer)}`)
      .join(',')
    const command = [
      ...[this.#program, '--name', node.id, '--data-dir', node.dataDir],
      ...['--listen-client-urls', clientUrl, '--advertise-client-urls', clientUrl],
      ...[
        '--listen-peer-urls',
        `${this.#scheme}://${node.peerAddress}`,
        '--initial-advertise-peer-urls',
        peerUrl,
      ],
      ...['--initial-cluster', peers, '--initial-cluster-state', state, ...TIMING, ...this.layout.flags],
      ...this.#tlsFlagsOf(node),
    ]
    node.start(this.layout.launcher(node.id, command))
  }

  #tlsFlagsOf({ id }: NodeProcess): string[] {
    if (this.tls === undefined) return []
    const { ca } = this.tls
    const { certificate, key } = filesIn(dirname(ca), id)
    const flags = [
      '--cert-file',
      certificate,
      '--key-file',
      key,
      '--trusted-ca-file',
      ca,
      '--client-cert-auth',
    ]
    return [...flags, ...flags.map((flag) => flag.replace(/^--/, '--peer-'))]
  }

  leader(): Promise<NodeProcess> {
    return eventually(() => leaderAmong(this.nodes), this.layout.timeoutMs)
  }

  async term(): Promise<number> {
    return Number((await statusOf(await this.leader())).raftTerm)
  }

  async putMany(pairs: readonly Pair[]): Promise<void> {
    const success = pairs.map((pair) => ({ requestPut: pair }))
    // Like Balsa's client, retry at another node if one is down or overloaded.
    let attempts = 0
    await eventually(
      () => this.nodes[attempts++ % this.nodes.length]!.client.call(ETCD_KV.Txn!, { success }),
      this.layout.timeoutMs,
    )
  }

  async transferTo(node: NodeProcess): Promise<void> {
    const { header } = await statusOf(node)
    await (await this.leader()).client.call(MAINTENANCE.MoveLeader!, { targetID: header.memberId })
  }

  async rebuild(node: NodeProcess): Promise<void> {
    const { client } = this.nodes.find((other) => other !== node)!
    const { members } = await client.call<{ members: { ID: string; name: string }[] }>(
      MEMBERSHIP.MemberList!,
      {},
    )
    const { ID } = members.find(({ name }) => name === node.id)!
    // etcd rejects changes until its members have been connected for five seconds.
    await eventually(() => client.call(MEMBERSHIP.MemberRemove!, { ID }))
    await eventually(() =>
      client.call(MEMBERSHIP.MemberAdd!, { peerURLs: [`${this.#scheme}://${this.peerAddressOf(node)}`] }),
    )
    this.start(node, 'existing')
    await node.serving(this.layout.timeoutMs)
  }
}

/** Returns the node that reports itself as leader through the etcd API, which Balsa serves too. */
export async function leaderAmong(nodes: readonly NodeProcess[]): Promise<NodeProcess | undefined> {
  for (const node of nodes) {
    const status = await statusOf(node).catch(() => undefined)
    if (status && status.leader === status.header.memberId) return node
  }
  return undefined
}

function statusOf({ client }: NodeProcess): Promise<Status> {
  return client.call<Status>(MAINTENANCE.Status!, {}, 2000)
}
