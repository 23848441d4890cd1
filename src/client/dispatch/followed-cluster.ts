import type { Clock } from '../../common/clock.ts'
import { RestoredError, UnavailableError, WrongClusterError } from '../../common/errors.ts'
import { kinshipOf, mayBeSame } from '../../wire/admin/kinship.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import type { ClusterIds } from '../../wire/types.ts'
import type { ServerHello } from '../../wire/exchange/frames.ts'
import type { Connector } from '../network/runtime.ts'
import { OPTIONAL_HELLO_TIMEOUT_MS } from '../search/timing.ts'
import type { Topology } from '../search/topology.ts'
import { type NodeStream, requestHello } from './node-stream.ts'

/**
 * Calls fail once only other clusters have responded for this many milliseconds. Until then, the right nodes may just
 * be restarting.
 */
const WRONG_CLUSTER_GRACE_MS = 500

/** How long to remember that an address belongs to another cluster, in milliseconds. */
const FOREIGN_TTL_MS = 2000

/**
 * The cluster that a client and all its streams follow. Its sessions, leases and revisions are meaningless in any
 * other cluster.
 *
 * A restored cluster lists its ancestors. If the followed cluster is among them, the client switches to the restored
 * one and never switches back: nodes of the old cluster may still be running with old data.
 */
export class FollowedCluster {
  readonly #configured: readonly string[]
  readonly #clock: Clock
  #ids: ClusterIds = { clusterId: NO_BYTES, ancestors: [] }
  readonly #restoreListeners: ((reason: RestoredError) => void)[] = []
  /**
   * Addresses that belong to other clusters, and when each was last seen. Cleared when a node of the right cluster
   * responds.
   */
  readonly #foreign = new Map<string, number>()
  /** Since when only other clusters have responded. */
  #onlyForeignSince = 0
  /** Until the client follows a cluster: that of the latest node to respond, which has named the learned addresses. */
  #introducer: ClusterIds | undefined
  /** The learned addresses that were accepted while the cluster had no identity. */
  readonly #unidentified = new Set<string>()

  /** @param configured the addresses that the client was configured with */
  constructor(configured: readonly string[], clock: Clock) {
    this.#configured = configured
    this.#clock = clock
  }

  /** Empty until the client first relies on a node. */
  get id(): Uint8Array {
    return this.#ids.clusterId
  }

  get ids(): ClusterIds {
    return this.#ids
  }

  /** The cluster that the learned addresses must belong to. Undefined until a node has responded. */
  get expected(): ClusterIds | undefined {
    return this.id.length > 0 ? this.#ids : this.#introducer
  }

  /** True for an address that a node has named, and the user has not. */
  isLearned(endpoint: string): boolean {
    return !this.#configured.includes(endpoint)
  }

  /** Calls `listener` whenever the client switches to a restored cluster. */
  onRestored(listener: (reason: RestoredError) => void): void {
    this.#restoreListeners.push(listener)
  }

  /**
   * Called before the client relies on a node of `cluster`. The first such node determines which cluster is followed.
   * Returns false if the client already follows a different one.
   */
  follow(cluster: ClusterIds): boolean {
    if (cluster === this.#ids) return true
    if (this.id.length > 0 && kinshipOf(cluster, this.#ids) !== 'same') return false
    this.#learn(cluster)
    return true
  }

  /** A new member does not know the identity or ancestors until it has received the state. */
  #learn(cluster: ClusterIds): void {
    if (cluster.ancestors.length >= this.#ids.ancestors.length) this.#ids = cluster
  }

  /**
   * Checks the cluster that a node reports. Returns undefined if it is the followed one, or else the reason why the
   * stream is unusable. A WrongClusterError means that other nodes are not worth trying either.
   */
  verify(endpoint: string, cluster: ClusterIds): UnavailableError | WrongClusterError | undefined {
    if (this.isLearned(endpoint) && !this.#acceptLearned(endpoint, cluster))
      return new UnavailableError(`${endpoint} is not known to belong to the cluster that advertises it`)
    if (this.id.length === 0) {
      this.#introducer = cluster
      return undefined
    }
    switch (kinshipOf(cluster, this.#ids)) {
      case 'same':
        this.#foreign.clear()
        this.#learn(cluster)
        return undefined
      case 'unconfirmed':
        return new UnavailableError(`${endpoint} has not received this cluster's data yet`)
      case 'successor':
        this.#switchTo(cluster)
        return new UnavailableError('the cluster was just restored')
      case 'ancestor':
        return new UnavailableError(`${endpoint} has data from before the cluster was restored`)
      case 'unrelated':
        return this.#recordForeign(endpoint)
    }
  }

  /**
   * Clusters often have the same name, so a learned address must show the identity of the node that named it. Not even
   * a successor counts: behind a tunnel, it may be a local copy of a cluster that is still running.
   */
  #acceptLearned(endpoint: string, cluster: ClusterIds): boolean {
    const { expected } = this
    if (expected === undefined || kinshipOf(cluster, expected) !== 'same') return false
    if (cluster.identity === undefined) this.#unidentified.add(endpoint)
    return expected.identity !== undefined || this.#unidentified.has(endpoint)
  }

  #switchTo(cluster: ClusterIds): void {
    this.#ids = cluster
    this.#foreign.clear()
    const reason = new RestoredError(
      'the cluster was restored: read the current state again, and watch from there',
    )
    for (const listener of this.#restoreListeners) listener(reason)
  }

  /** A single wrong address must not stop the client from waiting for the right nodes. */
  #recordForeign(endpoint: string): UnavailableError | WrongClusterError {
    const now = this.#clock.now()
    for (const [other, at] of this.#foreign) if (now - at > FOREIGN_TTL_MS) this.#foreign.delete(other)
    if (this.#foreign.size === 0) this.#onlyForeignSince = now
    this.#foreign.set(endpoint, now)
    const wrong = this.#configured.filter((address) => this.#foreign.has(address))
    if (2 * wrong.length <= this.#configured.length || now - this.#onlyForeignSince < WRONG_CLUSTER_GRACE_MS)
      return new UnavailableError(`${endpoint} belongs to another cluster`)
    return new WrongClusterError(
      `the cluster at ${wrong.join(', ')} is not the one that this client was using: ` +
        'fix the endpoints, or create a new client',
    )
  }
}

/**
 * Checks that the configured addresses belong to a single cluster before a new client relies on any node. Otherwise,
 * reads and writes would go to an arbitrary one. If a majority of the addresses belong to one cluster, the client
 * follows it. If there is no majority, its calls fail.
 *
 * The check is skipped if the first node to respond knows all the other addresses.
 */
export class EndpointCheck {
  readonly #cluster: FollowedCluster
  readonly #topology: Topology
  readonly #configured: readonly string[]
  readonly #connector: Connector
  readonly #clock: Clock
  #isSettled = false
  #settling: Promise<WrongClusterError | undefined> | undefined

  constructor(cluster: FollowedCluster, topology: Topology, connector: Connector, clock: Clock) {
    this.#cluster = cluster
    this.#topology = topology
    this.#configured = topology.configured
    this.#connector = connector
    this.#clock = clock
  }

  get #isUndecided(): boolean {
    return !this.#isSettled && this.#cluster.id.length === 0 && this.#configured.length > 1
  }

  /** True if a node's hello does not establish which cluster the other addresses belong to. */
  isNeeded(endpoint: string, { members }: ServerHello): boolean {
    if (!this.#isUndecided || members.length === 0 || this.#cluster.isLearned(endpoint)) return false
    return this.#configured.some((address) => address !== endpoint && !members.includes(address))
  }

  /**
   * Resolves when the check is complete: to an error if the addresses belong to several clusters, or to undefined if
   * the client can proceed.
   *
   * @param first a node that has already responded
   */
  settle(first?: NodeStream): Promise<WrongClusterError | undefined> {
    if (!this.#isUndecided) return Promise.resolve(undefined)
    this.#settling ??= this.#probeAll(first).finally(() => (this.#settling = undefined))
    return this.#settling
  }

  async #probeAll(first: NodeStream | undefined): Promise<WrongClusterError | undefined> {
    const helloByEndpoint = new Map<string, ServerHello>()
    if (first !== undefined) helloByEndpoint.set(first.target.endpoint, first.hello!)
    const toProbe = this.#configured.filter((endpoint) => !helloByEndpoint.has(endpoint))
    const streams: NodeStream[] = []
    // A majority is enough, so the client does not have to wait for an unresponsive address.
    await new Promise<void>((resolve) => {
      let outstanding = toProbe.length
      const onDone = (): void => {
        if (--outstanding === 0 || this.#isMajority(groupByCluster(helloByEndpoint, this.#configured)[0]))
          resolve()
      }
      for (const endpoint of toProbe) streams.push(this.#probe(endpoint, helloByEndpoint, onDone))
    })
    for (const stream of streams) stream.close()
    const clusters = groupByCluster(helloByEndpoint, this.#configured)
    const [largest] = clusters
    if (largest === undefined) return undefined
    if (clusters.length > 1 && !this.#isMajority(largest)) return mixedClustersError(clusters)
    const isOnlyCluster = [...helloByEndpoint.values()].every((hello) => mayBeSame(hello, largest.ids))
    if (!isOnlyCluster) this.#cluster.follow(largest.ids)
    for (const { hello, helloMs, target } of streams)
      if (hello !== undefined && mayBeSame(hello, largest.ids))
        this.#topology.observeHello(target.endpoint, hello, this.#clock.now(), helloMs)
    this.#isSettled = true
    return undefined
  }

  #isMajority(cluster: ClusterGroup | undefined): boolean {
    return cluster !== undefined && 2 * cluster.addresses.length > this.#configured.length
  }

  #probe(endpoint: string, helloByEndpoint: Map<string, ServerHello>, onDone: () => void): NodeStream {
    return requestHello(
      this.#connector,
      this.#clock,
      endpoint,
      OPTIONAL_HELLO_TIMEOUT_MS,
      (hello, silent) => {
        if (hello instanceof Error)
          this.#topology.observe(endpoint, silent ? 'silent' : 'down', this.#clock.now())
        else helloByEndpoint.set(endpoint, hello)
        onDone()
      },
    )
  }
}

/** A cluster and the addresses that belong to it. */
interface ClusterGroup {
  readonly ids: ClusterIds
  readonly addresses: readonly string[]
}

/**
 * Groups the responding nodes by cluster, largest first. Clusters that have been superseded by a restore are omitted.
 */
function groupByCluster(
  helloByEndpoint: ReadonlyMap<string, ServerHello>,
  configured: readonly string[],
): readonly ClusterGroup[] {
  // Sort nodes with an identity first, so that they represent their clusters.
  const hellos = [...helloByEndpoint.values()].sort((a, b) => Number(!a.identity) - Number(!b.identity))
  const current = hellos.filter(
    (hello, index) =>
      hellos.findIndex((other) => mayBeSame(other, hello)) === index &&
      !hellos.some((other) => !mayBeSame(other, hello) && kinshipOf(other, hello) === 'successor'),
  )
  const clusters = current.map((ids): ClusterGroup => {
    const clusterHellos = hellos.filter((hello) => mayBeSame(hello, ids))
    // An unresponsive node belongs to the cluster whose nodes know its address.
    const belongs = (address: string): boolean => {
      const hello = helloByEndpoint.get(address)
      return hello === undefined
        ? clusterHellos.some(({ members }) => members.includes(address))
        : clusterHellos.includes(hello)
    }
    return { ids, addresses: configured.filter(belongs) }
  })
  return clusters.sort((a, b) => b.addresses.length - a.addresses.length)
}

function mixedClustersError(clusters: readonly ClusterGroup[]): WrongClusterError {
  const groups = clusters.map(({ addresses }) => addresses.join(', '))
  return new WrongClusterError(
    `the endpoints belong to different clusters (${groups.join(' / ')}): specify only one cluster's endpoints`,
  )
}
