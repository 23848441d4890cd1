import { startEtcd } from '../../bench/clusters/etcd.ts'
import type { Cluster } from '../../bench/clusters/cluster.ts'
import { allFeatures, startLiveNode, type LiveNode } from '../../test/support/live-cluster.ts'

/** Fast elections; durability is not needed. */
const FLAGS = [
  ...['--heartbeat-interval', '10', '--election-timeout', '100'],
  ...['--unsafe-no-fsync', '--log-level', 'error'],
]

/** A fresh etcd, and a fresh Balsa node in this process. */
export class Servers implements AsyncDisposable {
  readonly #etcd: Cluster
  readonly #balsa: LiveNode

  private constructor(etcd: Cluster, balsa: LiveNode) {
    this.#etcd = etcd
    this.#balsa = balsa
  }

  /** @param port the port for etcd, which may also use those just above it */
  static async start(port: number): Promise<Servers> {
    const [etcd, balsa] = await Promise.all([
      startEtcd({ nodes: 1, basePort: port, flags: FLAGS }),
      startLiveNode(),
    ])
    await allFeatures([balsa])
    return new Servers(etcd, balsa)
  }

  get addresses(): readonly [etcd: string, balsa: string] {
    return [this.#etcd.nodes[0]!.address, this.#balsa.clientAddress]
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#etcd[Symbol.asyncDispose](), this.#balsa[Symbol.asyncDispose]()])
  }
}
