import { randomBytes } from 'node:crypto'
import type { Logger } from 'pino'
import { type Clock, Stopwatch } from '../../clock.ts'
import { Level, NEWEST_LEVEL } from '../../kv/feature-level.ts'
import { RaftNode } from '../../raft/node.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Transport } from '../../transport/transport.ts'
import { Checkpointer } from '../state/checkpointer.ts'
import type { NodeConfig } from '../../config/config.ts'
import { CompactionSchedule } from '../state/compaction-schedule.ts'
import { HistoryLimit } from '../state/history-limit.ts'
import { SpaceGuard } from '../health/disk-space.ts'
import { MemoryGauge, voterShortfall } from '../health/memory.ts'
import { AppliedLog } from '../applied-log.ts'
import { leaseLimitWarning } from '../leases/lease-limit.ts'
import { FastWrites } from '../writes/fast-writes.ts'
import { LeadershipTransfer } from '../lifecycle/leadership-transfer.ts'
import { LifecycleNotes } from '../lifecycle/heartbeat-notes.ts'
import { Departure } from '../lifecycle/departure.ts'
import { FollowerHealth, impairmentIn } from '../lifecycle/follower-health.ts'
import { LeaderPriority } from '../lifecycle/leader-priority.ts'
import { Readiness } from '../lifecycle/readiness.ts'
import { Store } from '../store.ts'
import { PeerAddresses } from '../peers/addresses.ts'
import { warnIfLevelPassed } from '../peers/feature-levels.ts'
import { Peers } from '../peers/peers.ts'
import { ServingGuard } from '../peers/serving-guard.ts'
import type { LoadedReplica } from '../loading.ts'
import { MemberChanges } from '../membership/member-changes.ts'
import { stateInstaller } from '../state/snapshot-installer.ts'
import { ReplicaSnapshotReceiver } from '../state/snapshot-receiver.ts'
import { SnapshotSender } from '../state/snapshot-sender.ts'
import { StateDigests } from '../health/state-checker.ts'
import { ReplicaEvents } from '../events.ts'
import type { Scheduler } from '../../scheduler.ts'
import { coreOptions, tickMsOf } from './core-options.ts'
import { wireDriver } from './driver.ts'
import type { ErrorHandler } from '../../error-handler.ts'

export interface ReplicaDeps {
  readonly transport: Transport
  readonly clock: Clock
  readonly scheduler: Scheduler
  readonly logger: Logger
  /** Seeds the randomized election timeouts. */
  readonly seed: number
  /** The source of unique identifiers. Default: `randomBytes` from `node:crypto`. */
  readonly randomBytes?: (count: number) => Uint8Array
  /** The highest feature level that the node supports. Tests use it to simulate older nodes. Default: NEWEST_LEVEL. */
  readonly featureLevel?: number | undefined
  /** This node's client address. */
  readonly clientAddress: string
  /** Called when the connection to a peer is lost. */
  readonly peerLost?: (id: NodeId) => void
  /** Receives the errors of reads and observers. Default: they stop the node. */
  readonly onError?: ErrorHandler
}

type Core = ReturnType<typeof coreParts>
type Guarded = Core & ReturnType<typeof guardParts>
type Driven = Guarded & ReturnType<typeof drivenParts>
export type ReplicaParts = Driven & ReturnType<typeof lifecycleParts>

/**
 * Builds the components of a replica. Each depends only on those created before it. Calls in the other direction are
 * events that later components subscribe to.
 */
export function wireReplica(config: NodeConfig, loaded: LoadedReplica, deps: ReplicaDeps): ReplicaParts {
  const core = coreParts(config, loaded, deps)
  const guarded = { ...core, ...guardParts(config, loaded, core) }
  const driven = { ...guarded, ...drivenParts(config, loaded, guarded) }
  return { ...driven, ...lifecycleParts(config, driven) }
}

function coreParts(config: NodeConfig, loaded: LoadedReplica, deps: ReplicaDeps) {
  const { directory, initial, members, recovered } = loaded
  const { clock } = deps
  const state = { machine: loaded.machine }
  const events = new ReplicaEvents(deps.onError)
  const fastWrites = new FastWrites({
    id: config.id,
    state,
    events,
    records: recovered.held,
    clock,
    overdueMs: config.electionMs,
    allowed: () =>
      config.writeMode === 'nilext' &&
      state.machine.featureLevel >= Level.FastWrites &&
      state.machine.archiveAndStandby.following === undefined,
  })
  const { incarnation, joined } = directory.identity
  const raft = new RaftNode(
    {
      ...coreOptions(config, { initial, seed: deps.seed, heldWrites: fastWrites }),
      joinedAs: joined && incarnation,
    },
    { hardState: recovered.hardState, log: recovered, applied: state.machine.applied.index },
  )
  const { configurations } = raft.view()
  fastWrites.reconfigured(configurations)
  members.changed(configurations)
  events.reconfigured.subscribe((changed) => members.changed(changed))
  return {
    ...deps,
    directory,
    members,
    state,
    fastWrites,
    raft,
    events,
    randomBytes: deps.randomBytes ?? randomBytes,
    logWrites: new Stopwatch(clock),
    digests: new StateDigests(),
    notes: new LifecycleNotes(),
    /** True until the node has voted or stored an entry. */
    isEmpty(): boolean {
      const { lastIndex, term } = raft.view()
      return lastIndex === 0 && term === 0
    },
  }
}

/** Creates the components that monitor peers, disk and memory. */
function guardParts(config: NodeConfig, { initial }: LoadedReplica, parts: Core) {
  const { clock, directory, logger, members, raft, state } = parts
  const { id } = config
  const isVoter = (node: NodeId): boolean =>
    members.configuration.voters.includes(node) || members.configuration.outgoing.includes(node)
  const memory: MemoryGauge | undefined =
    config.memory === Infinity
      ? undefined
      : new MemoryGauge({ id, state, logger, isVoter, peers: () => peers.view() }, config.memory)
  const spaceGuard = new SpaceGuard({ disk: directory, clock, logger, id, isVoter, memory }, config)
  parts.events.reconfigured.subscribe(() => spaceGuard.membersChanged(members.ids))
  const servingGuard = new ServingGuard({
    id,
    incarnation: directory.identity.incarnation,
    state,
    initial,
  })
  if (config.maxFeatureLevel > 0) warnIfLevelPassed(config.maxFeatureLevel, parts)
  const peers: Peers = new Peers(members, config.electionMs, {
    ...parts,
    servingGuard,
    diskBytes: () => spaceGuard.diskBytes,
    memoryBytes: memory && config.memory,
    featureLevel: parts.featureLevel ?? NEWEST_LEVEL,
    heldLevel: config.maxFeatureLevel || undefined,
    leaderPriority: config.leaderPriority === 1 ? undefined : config.leaderPriority,
    hasNoEntries: () => raft.view().lastIndex === 0,
    founders: config.peers,
    canJoin: config.join !== undefined,
  })
  const historyLimit = new HistoryLimit(config, {
    logger,
    isLow: () => spaceGuard.diskAlert,
    memory,
    disks: () =>
      [spaceGuard.diskBytes, ...peers.view().map(({ diskBytes }) => diskBytes)].filter((bytes) => bytes > 0),
  })
  const clientAddressOf = (node: NodeId): string =>
    node === id ? parts.clientAddress : peers.clientAddressOf(node)
  return { memory, spaceGuard, servingGuard, peers, levels: peers.levels, historyLimit, clientAddressOf }
}

/** The driver, and what keeps the state on disk. */
function drivenParts(config: NodeConfig, { restore }: LoadedReplica, parts: Guarded) {
  const { clock, directory, events, logger, members, scheduler, state, transport } = parts
  const checkpointer = new Checkpointer(state, directory.stateStore, scheduler, {
    ...config,
    headStart: members.ids.filter((other) => other < config.id).length / members.ids.length,
    isLow: () => parts.spaceGuard.lowSpaceBytes !== undefined,
    needsCompactedChanges: (): boolean => watches.needsCompactedChanges,
    written: events.checkpointed,
  })
  const snapshotSender = new SnapshotSender({
    transport,
    logger,
    checkpointer,
    firstId: parts.seed * 2 ** 20,
  })
  const compaction = new CompactionSchedule(state, clock, parts.historyLimit, config)
  const { driver, watches } = wireDriver(
    {
      ...parts,
      checkpointer,
      compaction,
      snapshotSender,
      log: directory.logStore,
      lifecycle: parts.notes,
      leaderLookup: parts.clientAddressOf,
      installState: stateInstaller({
        state,
        directory,
        restore,
        checkpointer,
        logger,
        memoryBytes: config.memory,
      }),
    },
    { ...config, tickMs: tickMsOf(config) },
  )
  const applied = new AppliedLog(state)
  for (const topic of [events.advanced, events.replaced]) topic.subscribe(applied.advanced.bind(applied))
  parts.peers.onFailure((error) => driver.fail(error))
  parts.memory?.onFailure((error) => driver.fail(error))
  const snapshotReceiver = new ReplicaSnapshotReceiver({ ...parts, driver })
  const store = new Store(driver, config, compaction)
  return { applied, checkpointer, compaction, driver, snapshotReceiver, snapshotSender, store, watches }
}

/** Creates the components for membership changes, leadership transfer, readiness and shutdown. */
function lifecycleParts(config: NodeConfig, parts: Driven) {
  const { clock, directory, driver, events, notes, peers, spaceGuard } = parts
  const { electionMs, id } = config
  const { incarnation } = directory.identity
  const addresses = new PeerAddresses({
    members: parts.members,
    memory: directory.address,
    clientAddress: parts.clientAddress,
    incarnation,
    failed: (error) => driver.fail(error),
  })
  const followers = new FollowerHealth(electionMs, parts)
  const memberChanges = new MemberChanges({
    ...parts,
    followers,
    memoryShortfall: (bytes) => voterShortfall(bytes, parts.state.machine.indexUsage, parts.memory?.status),
    electionMs,
    ownPeerAddress: () => addresses.own,
    incarnationOf: (node) => (node === id ? incarnation : directory.peerIncarnations().get(node)),
  })
  const leadership = new LeadershipTransfer({
    ...parts,
    electionMs,
    peers: () => peers.view(),
    impairmentOf: (node) => impairmentIn(followers.reportOf(node)),
    priority: config.leaderPriority,
  })
  const readiness = new Readiness(config, parts)
  const departure = new Departure(config, { ...parts, followers })
  const priority = new LeaderPriority(config, { ...parts, followers, leadership })
  const checkLeases = leaseLimitWarning(parts.logger)
  let checkAt = 0
  events.status.subscribe((status) => {
    checkAt = 0
    peers.leaderChanged(status.leader)
    if (status.role !== 'leader') memberChanges.leadershipLost()
    leadership.changed(status)
  })
  events.ticked.subscribe(() => {
    // Requests cause extra ticks, and must not pay for this.
    const now = clock.now()
    if (now < checkAt) return
    const isSettled = readiness.notReady === undefined && driver.status.role !== 'leader'
    checkAt = now + 0.8 * (isSettled ? electionMs : config.heartbeatMs)
    if (driver.status.role === 'leader')
      notes.isOutOfSpace = spaceGuard.diskAlert && spaceGuard.isOutOfSpace(peers.view())
    departure.decide()
    priority.check()
    peers.rivals.check()
    readiness.update()
    checkLeases(parts.state.machine.leases.size)
  })
  return { addresses, memberChanges, leadership, followers, readiness, departure }
}
