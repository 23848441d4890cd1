import type { Clock } from '../../clock.ts'
import { RestoredError, UnavailableError, WrongClusterError } from '../../errors.ts'
import { kinshipOf, mayBeSame } from '../../wire/kinship.ts'
import { NO_BYTES } from '../../wire/protobuf.ts'
import type { ClusterIds } from '../../wire/types.ts'
import type { ServerHello } from '../../wire/frames.ts'
import type { Connector } from '../runtime.ts'
import { NodeStream } from './node-stream.ts'

/**
 * Calls fail once only other clusters have responded for this many milliseconds. Until then, the right nodes may just
 * be restarting.
 */
const MISLED_MS = 500

/** How long to remember that an address belongs to another cluster, in milliseconds. */
const MEMORY_MS = 2000

/**
 * The cluster that a client and all its streams follow. Its sessions, leases and revisions are meaningless in any
 * other cluster.
 *
 * A restored cluster lists its ancestors. If the followed cluster is among them, the client switches to the restored
 * one and never switches back: nodes of the old cluster may still be running with old data.
 */
export class FollowedCluster {
  readonly #given: readonly string[]
  readonly #clock: Clock
  #ids: ClusterIds = { clusterId: NO_BYTES, ancestors: [] }
  readonly #restored: ((why: RestoredError) => void)[] = []
  /**
   * Addresses that belong to other clusters, and when each was last seen. Cleared when a node of the right cluster
   * responds.
   */
  readonly #strangers = new Map<string, number>()
  /** Since when only other clusters have responded. */
  #misledSince = 0

  /** @param configured the addresses that the client was configured with */
  constructor(given: readonly string[], clock: Clock) {
    this.#given = given
    this.#clock = clock
  }

  /** Empty until the client first relies on a node. */
  get id(): Uint8Array {
    return this.#ids.clusterId
  }

  get ids(): ClusterIds {
    return this.#ids
  }

  /** Calls `listener` whenever the client switches to a restored cluster. */
  onRestored(listener: (why: RestoredError) => void): void {
    this.#restored.push(listener)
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
    if (this.id.length === 0) return undefined
    switch (kinshipOf(cluster, this.#ids)) {
      case 'same':
        this.#strangers.clear()
        this.#learn(cluster)
        return undefined
      case 'unconfirmed':
        return new UnavailableError(`${endpoint} has not received this cluster's data yet`)
      case 'successor':
        this.#moveOn(cluster)
        return new UnavailableError('the cluster was just restored')
      case 'ancestor':
        return new UnavailableError(`${endpoint} has data from before the cluster was restored`)
      case 'unrelated':
        return this.#metStranger(endpoint)
    }
  }

  #moveOn(cluster: ClusterIds): void {
    this.#ids = cluster
    this.#strangers.clear()
    const why = new RestoredError('the cluster was restored: read the current state again, and watch from there')
    for (const listener of this.#restored) listener(why)
  }

  /** A single wrong address must not stop the client from waiting for the right nodes. */
  #metStranger(endpoint: string): UnavailableError | WrongClusterError {
    const now = this.#clock.now()
    for (const [other, at] of this.#strangers) if (now - at > MEMORY_MS) this.#strangers.delete(other)
    if (this.#strangers.size === 0) this.#misledSince = now
    this.#strangers.set(endpoint, now)
    const wrong = this.#given.filter((address) => this.#strangers.has(address))
    if (2 * wrong.length <= this.#given.length || now - this.#misledSince < MISLED_MS)
      return new UnavailableError(`${endpoint} belongs to another cluster`)
    return new WrongClusterError(
      `the cluster at ${wrong.join(', ')} is not the one that this client was using: ` + 'fix the endpoints, or create a new client',
    )
  }
}

/** Timeout for a node to report its cluster, in milliseconds. */
const GREETING_MS = 1000

/**
 * Checks that the configured addresses belong to a single cluster before a new client relies on any node. Otherwise,
 * reads and writes would go to an arbitrary one. If a majority of the addresses belong to one cluster, the client
 * follows it. If there is no majority, its calls fail.
 *
 * The check is skipped if the first node to respond knows all the other addresses.
 */
export class FirstContact {
  readonly #cluster: FollowedCluster
  readonly #given: readonly string[]
  readonly #connector: Connector
  readonly #clock: Clock
  #isSettled = false
  #settling: Promise<WrongClusterError | undefined> | undefined

  constructor(cluster: FollowedCluster, given: readonly string[], connector: Connector, clock: Clock) {
    this.#cluster = cluster
    this.#given = given
    this.#connector = connector
    this.#clock = clock
  }

  /** True while the addresses are being queried. */
  get isUnderWay(): boolean {
    return this.#settling !== undefined
  }

  get #isOpen(): boolean {
    return !this.#isSettled && this.#cluster.id.length === 0 && this.#given.length > 1
  }

  /** True if a node's hello does not establish which cluster the other addresses belong to. */
  isDue(endpoint: string, { members }: ServerHello): boolean {
    if (!this.#isOpen || members.length === 0) return false
    return this.#given.some((address) => address !== endpoint && !members.includes(address))
  }

  /**
   * Resolves when the check is complete: to an error if the addresses belong to several clusters, or to undefined if
   * the client can proceed.
   *
   * @param first a node that has already responded
   */
  settle(first?: NodeStream): Promise<WrongClusterError | undefined> {
    if (!this.#isOpen) return Promise.resolve(undefined)
    this.#settling ??= this.#askAll(first).finally(() => (this.#settling = undefined))
    return this.#settling
  }

  async #askAll(first: NodeStream | undefined): Promise<WrongClusterError | undefined> {
    const found = new Map<string, ServerHello>()
    if (first !== undefined) found.set(first.target.endpoint, first.hello!)
    const asked = this.#given.filter((endpoint) => !found.has(endpoint))
    const streams: NodeStream[] = []
    // A majority is enough, so the client does not have to wait for an unresponsive address.
    await new Promise<void>((resolve) => {
      let missing = asked.length
      const answered = (): void => {
        if (--missing === 0 || this.#isMost(clustersIn(found, this.#given)[0])) resolve()
      }
      for (const endpoint of asked) streams.push(this.#ask(endpoint, found, answered))
    })
    for (const stream of streams) stream.close()
    const clusters = clustersIn(found, this.#given)
    const [largest] = clusters
    if (largest === undefined) return undefined
    if (clusters.length > 1 && !this.#isMost(largest)) return mixed(clusters)
    const isSole = [...found.values()].every((hello) => mayBeSame(hello, largest.ids))
    if (!isSole) this.#cluster.follow(largest.ids)
    this.#isSettled = true
    return undefined
  }

  #isMost(cluster: Met | undefined): boolean {
    return cluster !== undefined && 2 * cluster.addresses.length > this.#given.length
  }

  #ask(endpoint: string, found: Map<string, ServerHello>, answered: () => void): NodeStream {
    const ignored = (): void => {}
    return new NodeStream({ endpoint, forward: false }, this.#connector, this.#clock, GREETING_MS, {
      greeted({ hello }) {
        found.set(endpoint, hello!)
        answered()
      },
      lost: answered,

      told: ignored,
      responded: ignored,
      held: ignored,
      drained: ignored,
      quiet: ignored,
      revived: ignored,
    })
  }
}

/** A cluster and the addresses that belong to it. */
interface Met {
  readonly ids: ClusterIds
  readonly addresses: readonly string[]
}

/**
 * Groups the responding nodes by cluster, largest first. Clusters that have been superseded by a restore are omitted.
 */
function clustersIn(found: ReadonlyMap<string, ServerHello>, given: readonly string[]): readonly Met[] {
  // Sort nodes with an identity first, so that they represent their clusters.
  const hellos = [...found.values()].sort((one, other) => Number(!one.identity) - Number(!other.identity))
  const current = hellos.filter(
    (hello, index) =>
      hellos.findIndex((other) => mayBeSame(other, hello)) === index &&
      !hellos.some((other) => !mayBeSame(other, hello) && kinshipOf(other, hello) === 'successor'),
  )
  const clusters = current.map((ids): Met => {
    const own = hellos.filter((hello) => mayBeSame(hello, ids))
    // An unresponsive node belongs to the cluster whose nodes know its address.
    const leadsTo = (address: string): boolean => {
      const hello = found.get(address)
      return hello === undefined ? own.some(({ members }) => members.includes(address)) : own.includes(hello)
    }
    return { ids, addresses: given.filter(leadsTo) }
  })
  return clusters.sort((one, other) => other.addresses.length - one.addresses.length)
}

function mixed(clusters: readonly Met[]): WrongClusterError {
  const parts = clusters.map(({ addresses }) => addresses.join(', '))
  return new WrongClusterError(
    `the endpoints belong to different clusters (${parts.join(' / ')}): specify only one cluster's endpoints`,
  )
}
