import { PROGRAMS } from '../etcd/preconditions.ts'
import { eventually, type Pair } from '../etcd/system.ts'
import { methodsOf } from '../etcd/unary.ts'
import { type Cluster, KV, type Node, stopNodes, TIMEOUT_MS } from './cluster.ts'

const MEMBERSHIP = methodsOf('etcd/rpc.proto', 'etcdserverpb.Cluster', String)

/** The default of 2 GiB would end the fill early. */
const QUOTA_BYTES = 2 ** 40

interface MemberList {
  readonly members: readonly { readonly ID: string; readonly name: string }[]
}

/** etcd with its default settings, except for the quota. */
export class EtcdCluster implements Cluster {
  readonly nodes: readonly Node[]
  /** etcd keeps thousands of log entries in memory. With its maximum of 128 keys each, a node needs gigabytes. */
  readonly maxBatchKeys = 48

  constructor(nodes: readonly Node[]) {
    this.nodes = nodes
  }

  start(node: Node, state: 'new' | 'existing' = 'new'): void {
    const [clientUrl, peerUrl] = [`http://${node.address}`, `http://${node.peerAddress}`]
    const peers = this.nodes.map(({ id, peerAddress }) => `${id}=http://${peerAddress}`).join(',')
    node.start([
      ...[PROGRAMS.etcd.file, '--name', node.id, '--data-dir', node.dataDir],
      ...['--listen-client-urls', clientUrl, '--advertise-client-urls', clientUrl],
      ...['--listen-peer-urls', peerUrl, '--initial-advertise-peer-urls', peerUrl],
      ...['--initial-cluster', peers, '--initial-cluster-state', state],
      ...['--quota-backend-bytes', `${QUOTA_BYTES}`],
    ])
  }

  async putMany(pairs: readonly Pair[]): Promise<void> {
    const success = pairs.map((pair) => ({ requestPut: pair }))
    // Like Balsa's client, retry at another node if one is down or overloaded.
    let attempts = 0
    await eventually(
      () => this.nodes[attempts++ % this.nodes.length]!.client.call(KV.Txn!, { success }),
      TIMEOUT_MS,
    )
  }

  async rebuild(node: Node): Promise<void> {
    const { client } = this.nodes.find((other) => other !== node)!
    const { members } = await client.call<MemberList>(MEMBERSHIP.MemberList!, {})
    const { ID } = members.find(({ name }) => name === node.id)!
    // etcd rejects changes until its members have been connected for five seconds.
    await eventually(() => client.call(MEMBERSHIP.MemberRemove!, { ID }))
    await eventually(() => client.call(MEMBERSHIP.MemberAdd!, { peerURLs: [`http://${node.peerAddress}`] }))
    this.start(node, 'existing')
    await node.serving()
  }

  longestPauseMs(): Promise<undefined> {
    return Promise.resolve(undefined)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return stopNodes(this.nodes)
  }
}
