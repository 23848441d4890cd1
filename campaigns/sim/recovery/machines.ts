import { BalsaError, OlderCopyError } from '../../../src/common/errors.ts'
import type { NodeConfig } from '../../../src/config/config.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import { type MemberAction, memberChange } from '../../../src/wire/admin/members.ts'
import { clientAddress, peerAddress } from '../engine/addresses.ts'
import { healthyDisk, SimulatedDisk } from '../engine/disk.ts'
import type { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { DEFAULT_SETUP, SimulatedNode } from '../node.ts'
import { createClient } from '../workload/library.ts'
import type { Cluster } from './cluster.ts'
import { runOnLeader } from './commands.ts'
import type { RecoveryNode } from './node.ts'
import type { RecoveryWorld } from './world.ts'

const POLL_MS = 300

/** Once the faults have ended, the cluster has this many milliseconds to elect a leader and call a wiped founder. */
const DISPLACEMENT_MS = 12_000

/** How long clients try a partly restored cluster before the operator notices, in milliseconds. */
const PARTIAL_RESTORE_MS = 3000

const UNWATCHED = Object.freeze({ written(): void {}, traced(): void {}, crashed(): void {} })

export type Restore = (machine: Pick<RecoveryNode, 'disk' | 'id'>) => Promise<unknown>

/**
 * The operator's work on single machines, as the manual describes it. It gives clusters their histories: grown from one
 * node, regrown after a forced recovery, partly restored, and with members that were replaced or added again.
 */
export class Machines {
  readonly #world: RecoveryWorld
  readonly #process: Process
  readonly #rng: Rng

  constructor(world: RecoveryWorld, operator: Process) {
    this.#world = world
    this.#process = operator
    this.#rng = Rng.of(world.plan.seed, 'machines')
  }

  /** Sometimes lets one node found a cluster that has not started yet, and the others join it. */
  mayGrow(cluster: Cluster): Cluster {
    if (cluster.ids.length === 1 || this.#world.isEtcd(cluster.site) || !this.#chance(0.6)) return cluster
    this.#record('grow from one node', cluster)
    for (const node of cluster.nodes) node.configure({ peers: new Map([[node.id, peerAddress(node.id)]]) })
    this.#addOthers(cluster, this.#rng.pick(cluster.ids))
    return cluster
  }

  /** The machines of a cluster that is recovered from `survivor`. */
  recoveredIds({ ids }: Cluster, survivor: NodeId): readonly NodeId[] {
    return this.#chance(0.8) ? ids : [survivor]
  }

  /** Gives the machines of a recovered cluster their old settings, and adds the empty ones once it has started. */
  regrow(cluster: Cluster, old: Cluster, survivor: NodeId): void {
    if (cluster.ids.length === 1) return
    this.#record('regrow after a recovery', cluster)
    for (const node of cluster.nodes) {
      const { isFounder, join, peers } = old.node(node.id).settings
      node.configure({ isFounder, join, peers })
    }
    this.#addOthers(cluster, survivor)
  }

  /** Restores the nodes of a cluster, but sometimes misses some. Returns those, which `finishRestore` starts. */
  async restore(cluster: Cluster, restore: Restore): Promise<RecoveryNode[]> {
    const count = this.#chance(0.7) ? Math.min(cluster.ids.length - 1, this.#rng.pick([1, 2, 2])) : 0
    const missed = this.#rng.shuffled(cluster.nodes).slice(0, count)
    for (const node of cluster.nodes) {
      if (missed.includes(node)) node.switchOff()
      else await restore(node)
    }
    return missed
  }

  /** No client may see the cluster without its data. If it waits, the operator restores the other nodes too. */
  async finishRestore(cluster: Cluster, missed: readonly RecoveryNode[], restore: Restore): Promise<void> {
    if (missed.length === 0) return
    this.#record(`restore all but ${missed.length}`, cluster)
    await this.#until(cluster, () => cluster.step !== undefined)
    const restored = cluster.revision
    for (const node of missed) node.switchOn()
    const { events } = this.#world
    for (const end = events.now + PARTIAL_RESTORE_MS; events.now < end; await this.#process.sleep(POLL_MS)) {
      const revision = await this.#revisionAt(this.#rng.pick(cluster.ids))
      if (revision !== undefined && revision < restored)
        cluster.broken('restores', `it serves revision ${revision}, without the restored data`)
    }
    if (2 * missed.length < cluster.ids.length) return
    for (const node of missed) node.switchOff()
    for (const node of missed) {
      // The faults of a running cluster would also hit the restore, so it writes to a spare disk.
      const disk = new SimulatedDisk(events, this.#rng, healthyDisk(1, 1), UNWATCHED)
      await restore({ id: node.id, disk })
      node.wipe()
      node.disk.restore(disk.image())
    }
    for (const node of missed) node.switchOn()
  }

  /** True if the cluster may lose a disk. */
  isComplete(cluster: Cluster): boolean {
    const { ids, nodes } = cluster
    const isInPlace = (node: RecoveryNode): boolean =>
      isVoter(node) && this.#memberOf(cluster, node.id)?.voter === true
    return (
      this.#world.plan.changesMachines &&
      ids.length >= 3 &&
      this.#isSettled(cluster) &&
      nodes.every(isInPlace)
    )
  }

  /** A machine loses its disk, and returns to the cluster. */
  async replace(cluster: Cluster): Promise<void> {
    const rng = this.#rng
    const isSoleFounder = ({ settings }: RecoveryNode): boolean => !settings.join && settings.peers.size === 1
    const node = cluster.nodes.find(isSoleFounder) ?? rng.pick(cluster.nodes)
    const { identity } = node.replica!.standing()
    node.switchOff()
    node.wipe()
    if (isSoleFounder(node) && rng.chance(0.8)) await this.#startSecondCluster(cluster, node.id)
    const isRemoved = rng.chance(0.25)
    this.#record(isRemoved ? 'add a lost node again' : 'replace a node', cluster)
    const isListed = (): boolean | undefined => this.#memberOf(cluster, node.id) !== undefined
    if (isRemoved)
      await this.#insist(
        cluster,
        node.id,
        () => 'remove',
        () => this.#isSettled(cluster) && !isListed(),
      )
    // Only the founders of a cluster of several find it without --join.
    const isOriginal = identity.members.length > 1 && identity.joined === undefined
    if (isRemoved || !isOriginal || rng.chance(0.5)) node.configure(joiningSettings(cluster, node))
    node.switchOn()
    const nextStep = (): MemberAction | undefined => {
      if (isRemoved) return undefined
      const { connected, voter } = this.#memberOf(cluster, node.id) ?? {}
      return connected && !voter ? 'voter' : 'replace'
    }
    await this.#insist(cluster, node.id, nextStep, () => isVoter(node))
  }

  /** Starts a sole founder with its old settings, and waits until it has stopped serving. */
  async #startSecondCluster(cluster: Cluster, id: NodeId): Promise<void> {
    this.#record('start a sole founder empty', cluster)
    const { events } = this.#world
    const second = new SecondCluster(cluster, id)
    second.start()
    let deadline = Infinity
    await this.#until(cluster, () => {
      if (!this.#world.isInjectingFaults) deadline = Math.min(deadline, events.now + DISPLACEMENT_MS)
      if (second.up && events.now > deadline)
        cluster.broken('one cluster', `${id} still serves an empty store beside the others`)
      return second.stopReason instanceof OlderCopyError
    })
    second.switchOff()
  }

  #addOthers(cluster: Cluster, first: NodeId): void {
    const others = cluster.nodes.filter(({ id }) => id !== first)
    for (const node of others) {
      node.configure(joiningSettings(cluster, node))
      node.switchOff()
    }
    const add = async (): Promise<void> => {
      // The checks take the first directory that is loaded for the cluster's initial state.
      while (cluster.step === undefined) await this.#process.sleep(POLL_MS)
      for (const node of others) node.switchOn()
    }
    add().catch((error: unknown) => this.#world.threw(error))
  }

  /** The revision of a linearizable read by a new client that knows one node, or undefined if that fails. */
  async #revisionAt(id: NodeId): Promise<number | undefined> {
    const { network } = this.#world
    const client = createClient(this.#process, { plan: { timeoutMs: 1000 }, network }, [id], this.#rng)
    try {
      return (await client.read(['key'])).revision
    } catch (error) {
      if (error instanceof BalsaError) return undefined
      throw error
    } finally {
      void client.close()
    }
  }

  /** Keeps requesting the next change to a member, if there is one, until `isDone`. */
  async #insist(
    cluster: Cluster,
    id: NodeId,
    next: () => MemberAction | undefined,
    isDone: () => boolean,
  ): Promise<void> {
    for (; cluster.isRunning && !isDone(); await this.#process.sleep(POLL_MS)) {
      const action = next()
      if (action === undefined) continue
      const request = { changes: [memberChange(action, id)], force: false }
      await runOnLeader(this.#process, cluster, ({ replica }) => replica.memberChanges.change(request))
    }
  }

  /** True if the leader has applied its latest configuration. */
  #isSettled({ leader }: Cluster): boolean {
    const replica = leader?.replica
    return replica !== undefined && replica.machine.applied.index >= replica.memberChanges.index
  }

  #memberOf({ leader }: Cluster, id: NodeId): { connected: boolean; voter: boolean } | undefined {
    return leader?.replica?.memberChanges.list().find((member) => member.id === id)
  }

  async #until(cluster: Cluster, isDone: () => boolean): Promise<void> {
    while (cluster.isRunning && !isDone()) await this.#process.sleep(POLL_MS)
  }

  #chance(probability: number): boolean {
    return this.#world.plan.changesMachines && this.#rng.chance(probability)
  }

  #record(action: string, { label }: Cluster): void {
    this.#world.trace.note('operator', () => `${label}: ${action}`)
    this.#world.count(`operator: ${action}`)
  }
}

/** True if the node serves the cluster's data, and votes. */
export function isVoter({ replica }: RecoveryNode): boolean {
  const isServing = replica?.isReady === true && replica.servingGuard.refusal === undefined
  return isServing && replica.standing().role === 'voter'
}

function joiningSettings({ ids }: Cluster, { id, settings }: RecoveryNode): Partial<NodeConfig> {
  const others = ids.filter((other) => other !== id)
  return { join: others.map(clientAddress).join(), isFounder: settings.peers.size > 1 }
}

/** A sole founder on an empty disk. Applications cannot reach it, so that the checks of the first cluster still hold. */
class SecondCluster extends SimulatedNode {
  constructor(first: Cluster, id: NodeId) {
    const { events, name, network, trace } = first
    // With the same seed, it would draw the identity of the first cluster.
    const plan = { ...first.plan, seed: first.plan.seed + 1 }
    const broken = (rule: string, what: string): void => {
      if (!(this.stopReason instanceof OlderCopyError)) first.broken(rule, what)
    }
    const host = { events, network, plan, trace, ids: [id], broken, applied(): void {} }
    super(host, id, { ...DEFAULT_SETUP, clusterName: name, isHidden: true })
  }
}
