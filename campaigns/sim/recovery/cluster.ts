import type { ApplyResult, StateMachine } from '../../../src/kv/types.ts'
import type { LogEntry, NodeId } from '../../../src/raft/types.ts'
import { Rng } from '../engine/rng.ts'
import type { Events } from '../engine/events.ts'
import type { Network } from '../engine/network.ts'
import type { FaultTarget } from '../faults/fault.ts'
import type { NodeHost, NodeSetup } from '../node.ts'
import type { Trace } from '../trace.ts'
import type { ArchiveChecks } from './checks/archives.ts'
import type { EncryptionChecks } from './checks/encryption.ts'
import type { LineageChecks } from './checks/lineages.ts'
import type { StandbyChecks } from './checks/standbys.ts'
import { History, stateOf } from './history.ts'
import { RecoveryNode } from './node.ts'
import type { RecoverySettings } from './settings.ts'
import type { Target } from './target.ts'
import type { Step, RecoveryView, ClusterView } from './views.ts'
import { TimeModel } from '../time-model.ts'

/** How a cluster is installed. */
export interface ClusterSetup {
  readonly site: string
  /** Default: the name of the site. */
  readonly name?: string
  /** Default: all machines of the site. */
  readonly ids?: readonly NodeId[]
  /** Called with the state that the first node loads, before it is recorded. */
  readonly onLoad?: (machine: StateMachine) => void
  /** Set if another simulation runs the nodes, and passes on what they apply. */
  readonly host?: NodeHost
  readonly setup?: NodeSetup
}

/** The world, with the other clusters and the checks that a cluster notifies. */
export interface ClusterHost extends RecoveryView {
  readonly target: Target
  readonly archives: ArchiveChecks
  readonly encryption: EncryptionChecks
  readonly lineages: LineageChecks
  readonly standbys: StandbyChecks
  readonly applications: readonly { readonly name: string }[]
  readonly clusters: Cluster[]
  readonly running: readonly Cluster[]
  clusterAt(site: string): Cluster | undefined
}

/** One cluster, from its creation or restore until its machines are wiped. */
export class Cluster implements ClusterView, FaultTarget, NodeHost {
  readonly world: ClusterHost
  readonly events: Events
  readonly trace: Trace
  readonly network: Network
  readonly plan: RecoverySettings
  readonly site: string
  readonly name: string
  /** Unique within the run. */
  readonly label: string
  readonly ids: readonly NodeId[]
  readonly nodes: readonly RecoveryNode[]
  readonly history = new History()
  readonly times: TimeModel
  /** The clusters whose data it inherited. */
  readonly parents = new Set<ClusterView>()
  /** The state after the latest entry that any node has applied. */
  step: Step | undefined
  /** The revision and the time at which it got its identity. */
  identifiedAt = Infinity
  identifiedAtMs = Infinity
  isRunning = false
  readonly #onLoad: ClusterSetup['onLoad']
  readonly #hashes = new Map<number, string>()

  constructor(
    world: ClusterHost,
    { site, name = site, ids = world.idsAt(site), onLoad, host, setup }: ClusterSetup,
  ) {
    this.world = world
    this.events = world.events
    this.trace = world.trace
    this.network = world.network
    this.site = site
    this.name = name
    this.label = `${name}#${world.clusters.push(this)}`
    this.ids = ids
    this.#onLoad = onLoad
    const rng = Rng.of(world.plan.seed, this.label)
    this.plan = { ...world.plan, seed: rng.below(2 ** 32) }
    this.times = host?.times ?? new TimeModel(this.plan, world, this.label)
    this.nodes = ids.map((id) => new RecoveryNode(this, id, host, setup))
  }

  /** Starts the nodes, replacing any cluster at the same site. */
  start(): this {
    this.world.clusterAt(this.site)?.destroy()
    this.isRunning = true
    for (const node of this.nodes) node.start()
    return this
  }

  /** Powers off the cluster permanently. */
  destroy(): void {
    if (this.isRunning) this.trace.note('operator', () => `${this.label} is lost`)
    this.isRunning = false
    for (const node of this.nodes) node.crash(true)
  }

  /** True if this is the other cluster or one of its successors. */
  descendsFrom(other: ClusterView): boolean {
    // A standby may follow a cluster that was restored from its own backup.
    const ancestors = new Set<ClusterView>([this])
    for (const { parents } of ancestors) for (const parent of parents) ancestors.add(parent)
    return ancestors.has(other)
  }

  get revision(): number {
    return this.step?.state.revision ?? 0
  }

  get clientNames(): readonly string[] {
    const others = this.world.running.filter((other) => other !== this)
    return [...this.world.applications.map(({ name }) => name), ...others.flatMap(({ ids }) => ids)]
  }

  /** The leader with the highest term, if one is up. */
  get leader(): RecoveryNode | undefined {
    const leaders = this.nodes.filter(({ replica }) => replica?.status.role === 'leader')
    return leaders.sort((a, b) => b.replica!.status.term - a.replica!.status.term)[0]
  }

  node(id: NodeId): RecoveryNode {
    return this.nodes[this.ids.indexOf(id)]!
  }

  anyNode(rng: Rng): NodeId {
    return rng.pick(this.ids)
  }

  leaderOrAny(rng: Rng): NodeId {
    const { leader } = this
    return leader !== undefined && rng.chance(0.6) ? leader.id : this.anyNode(rng)
  }

  broken(rule: string, what: string): void {
    this.world.broken(rule, `${this.label}: ${what}`)
  }

  /** A node has read its data directory. */
  loaded(machine: StateMachine): void {
    if (this.step !== undefined) return
    this.#onLoad?.(machine)
    this.step = stepOf(machine)
    this.history.add(this.step.state)
    this.world.archives.track(this, this.step)
  }

  applied(entry: LogEntry, result: ApplyResult, machine: StateMachine, hash: string): void {
    if ((this.#hashes.get(entry.index) ?? hash) !== hash)
      this.broken('equal state', `the nodes differ after entry ${entry.index}`)
    this.#hashes.set(entry.index, hash)
    const before = this.step!
    if (entry.index <= before.index) return
    const after = (this.step = stepOf(machine, before))
    if (after.isIdentified && this.identifiedAt === Infinity) {
      this.identifiedAt = after.state.revision
      this.identifiedAtMs = this.events.now
    }
    this.trace.note(this.label, () => `entry ${after.index} leads to ${describe(after)}`)
    const { archives, encryption, lineages, standbys } = this.world
    const replayed = standbys.stepped(this, before, after, machine)
    if (after.archiveAndStandby.following?.copyingAfter === undefined)
      this.history.add({ ...after.state, replayed })
    archives.stepped(this, before, after)
    encryption.stepped(this, before, after)
    lineages.stepped(this, before, after, result, machine)
  }
}

function describe({
  state,
  compactedRevision,
  featureLevel,
  archiveAndStandby: { events, following },
}: Step): string {
  const standby = following?.stopped ?? (following?.copyingAfter === undefined ? 'following' : 'copying')
  return (
    `revision ${state.revision}, compacted ${compactedRevision}, level ${featureLevel}, ` +
    `events ${events.trimmed} to ${events.count}${following ? `, ${standby}` : ''}`
  )
}

function stepOf(machine: StateMachine, before?: Step): Step {
  const { applied, archiveAndStandby, compactedRevision, featureLevel } = machine
  const isIdentified = machine.lineage.identity !== undefined
  // Reading the keys is slow, and only a standby's full copy can change them without a new revision.
  const isSame =
    before?.state.revision === machine.revision && before.archiveAndStandby.following === undefined
  return {
    index: applied.index,
    state: stateOf(machine, isSame ? before.state.keys : undefined),
    archiveAndStandby,
    compactedRevision,
    featureLevel,
    isIdentified,
  }
}
