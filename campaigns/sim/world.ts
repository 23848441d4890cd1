import type { ApplyResult, CommandResult, Operation, StateMachine } from '../../src/kv/types.ts'
import type { Message } from '../../src/raft/messages.ts'
import type { LogEntry, NodeId } from '../../src/raft/types.ts'
import type { Request } from '../../src/requests/request.ts'
import { decodePeerFrame } from '../../src/wire/peers/message.ts'
import { connectMethod, fenceMethod } from '../../src/wire/services.ts'
import { Rng } from './engine/rng.ts'
import { Network } from './engine/network.ts'
import { Invariants } from './invariants.ts'
import { effectsOf, Ledger } from './ledger.ts'
import type { LedgerPosition } from './ledger-types.ts'
import { SimulatedNode } from './node.ts'
import type { Settings } from './settings.ts'
import { Swarm } from './swarm/swarm.ts'
import { Stage } from './stage.ts'
import type { TraceLine } from './trace.ts'
import { StoredStates } from './stored.ts'
import { SimulatedClient } from './workload/client.ts'
import { LockTaker } from './locks/lock-taker.ts'
import type { Contender } from './locks/contender.ts'
import { ServiceCaller } from './swarm/service-caller.ts'
import { TaskRunner } from './swarm/task-runner.ts'
import { WatchedLock } from './locks/watched-lock.ts'
import { LeaseHolder } from './workload/lease-holder.ts'
import { UNTRACKED_PREFIX, isFast, type RecordedOp, type ClientRequest } from './workload/operation.ts'
import { UnaryClient } from './workload/unary-client.ts'
import { SimulatedWatcher } from './workload/watcher.ts'
import { ROOT } from '../../src/kv/access/access-control.ts'
import type { AccessChange } from '../../src/wire/access/access-control.ts'
import type { ErrorDetail } from '../../src/wire/errors/error-detail.ts'
import type { Replica } from '../../src/replica/replica.ts'
import type { LoadedReplica } from '../../src/replica/loading.ts'
import type { WorldView } from './world-view.ts'
import { TimeModel } from './time-model.ts'

/** Watches a run from the outside. */
export interface Observer {
  /** A node's process is about to take its first step. */
  started(id: NodeId, replica: Replica, loaded: LoadedReplica): void
  ended(recorded: RecordedOp): void
}

/** A whole cluster with its clients, network, disks and checkers. */
export class World extends Stage implements WorldView {
  readonly plan: Settings
  readonly observer: Observer | undefined
  readonly network: Network
  readonly invariants: Invariants
  readonly ledger: Ledger
  readonly stored: StoredStates
  readonly times: TimeModel
  readonly ids: readonly NodeId[]
  /** All nodes except the plan's read replica. */
  readonly voterIds: readonly NodeId[]
  /** All clients that faults can cut off. */
  readonly clientNames: readonly string[]
  readonly nodes: readonly SimulatedNode[]
  readonly clients: readonly SimulatedClient[]
  readonly unaryClients: readonly UnaryClient[]
  readonly holders: readonly LeaseHolder[]
  readonly takers: readonly Contender[]
  /** The locks that the takers compete for. */
  readonly locks: readonly WatchedLock[]
  /** One per client process. */
  readonly watchers: readonly SimulatedWatcher[]
  readonly swarm: Swarm | undefined
  readonly history: RecordedOp[] = []
  /** The number of operations in the history that succeeded. */
  responseCount = 0
  /** Counts of watch events. */
  readonly watches = new Map<string, number>()
  /** Counts of lock outcomes. */
  readonly turns = new Map<string, number>()
  /** Counts of the paths that successful requests took. */
  readonly requests = new Map<string, number>()
  /** The nodes that a fault currently keeps as learners. */
  readonly readReplicas = new Set<NodeId>()
  /** The nodes that have lost their disks, and may not have regained their votes. */
  readonly lostDisks = new Set<SimulatedNode>()
  readonly #awaitingWrite: ((key: string) => void)[] = []

  constructor(plan: Settings, write?: (line: TraceLine) => void, observer?: Observer) {
    super(write)
    this.observer = observer
    this.plan = plan
    this.voterIds = Array.from({ length: plan.nodes }, (_, i) => `n${i + 1}`)
    const readReplica = plan.swarm?.readReplica
    this.ids = readReplica === undefined ? this.voterIds : [...this.voterIds, readReplica]
    const clients = Array.from({ length: plan.clients }, (_, i) => `c${i + 1}`)
    const takers = Array.from({ length: plan.lockTakers }, (_, i) => `t${i + 1}`)
    const unary = Array.from({ length: plan.unaryClients }, (_, i) => `u${i + 1}`)
    const broken = (rule: string, what: string): void => this.broken(rule, what)
    this.invariants = new Invariants(this.ids, broken, plan.selfRepair?.founders ?? this.voterIds)
    const permits = [1, plan.swarm?.features.has('semaphores') ? 2 : 1]
    this.locks = permits.map((each, i) => new WatchedLock(`${UNTRACKED_PREFIX}lock ${i + 1}`, this, each))
    this.locks[0]!.hasReaders = plan.swarm?.features.has('semaphores') === true
    this.ledger = new Ledger(broken, (change) => {
      for (const each of [...this.holders, ...this.locks]) each.changed(change)
      this.swarm?.changed(change)
    })
    this.stored = new StoredStates(this.ledger, broken)
    this.times = new TimeModel(plan, this)
    this.network = new Network(this.events, Rng.of(plan.seed, 'network'), plan.latencyMs, {
      delivered: (from, to, frame, path) => {
        this.trace.frame(from, to, frame)
        const onOlderCopy = this.nodes.some((node) => node.id === from && node.onOlderCopy)
        if (onOlderCopy && path === connectMethod.path && decodePeerFrame(frame).messages.some(isPromise)) {
          this.broken('older copies', `${from} participated in the cluster`)
        }
      },
      lost: (from, to, frame) => this.trace.lost(from, to, frame),
    })
    this.swarm = plan.swarm && new Swarm(this, plan.swarm)
    const { primary, standby } = this.swarm?.sites ?? {}
    this.clientNames = [...clients, ...takers, ...unary, ...(standby?.ids ?? [])]
    this.nodes = primary?.nodes ?? this.ids.map((id) => new SimulatedNode(this, id, this.swarm?.setup))
    this.clients = clients.map((name) => new SimulatedClient(this, name))
    const homes = Rng.of(plan.seed, 'unary clients').shuffled(this.nodes)
    this.unaryClients = unary.map((name, i) => new UnaryClient(this, name, homes[i]!))
    const holders = Array.from({ length: plan.leaseHolders }, (_, i) => `h${i + 1}`)
    this.holders = holders.map((name) => new LeaseHolder(this, name))
    this.takers = takers.map((name) =>
      plan.swarm?.taskRunners.includes(name)
        ? new TaskRunner(this, name, this.swarm!)
        : name === plan.swarm?.serviceCaller
          ? new ServiceCaller(this, name, this.swarm!.jobs!)
          : new LockTaker(this, name),
    )
    this.watchers = this.clients.map(({ process }) => new SimulatedWatcher(this, process))
  }

  node(id: NodeId): SimulatedNode {
    return this.nodes[this.ids.indexOf(id)]!
  }

  anyNode(rng: Rng): NodeId {
    return rng.pick(this.ids)
  }

  /** The leader with the highest term, if one is up. */
  get leader(): NodeId | undefined {
    let found: NodeId | undefined
    let newest = -1
    for (const { id, role, term, up } of this.invariants.shadows.values()) {
      if (!up || role !== 'leader' || term <= newest) continue
      found = id
      newest = term
    }
    return found
  }

  get leaderNode(): SimulatedNode | undefined {
    const { leader } = this
    return leader === undefined ? undefined : this.node(leader)
  }

  get rateLimitedUntil(): number {
    return this.swarm?.quotas?.rateLimitedUntil ?? -Infinity
  }

  /** Proposes a change to users or limits at the leader, as root. It may fail. */
  changeAccessControl(change: AccessChange): void {
    void this.writeAsRoot({ type: 'rights', ...change })
  }

  /** Proposes a write at the leader. Resolves to undefined if it fails, and never if the leader crashes. */
  writeAsRoot(operation: Operation): Promise<CommandResult | undefined> {
    const replica = this.leaderNode?.replica
    if (replica === undefined) return Promise.resolve(undefined)
    const command = { session: 0, sequence: 0, firstUnacked: 0, operation }
    const user = replica.accessControl.user(ROOT)?.name
    return new Promise((succeed) =>
      replica.store.write(command, { user, succeed, fail: () => succeed(undefined) }),
    )
  }

  /** Picks a node with a bias toward the leader. */
  leaderOrAny(rng: Rng): NodeId {
    const leader = this.leader
    return leader !== undefined && rng.chance(0.6) ? leader : this.anyNode(rng)
  }

  /** A random current or past session. */
  anySession(rng: Rng): number | undefined {
    return this.ledger.sessions.length === 0 ? undefined : rng.pick(this.ledger.sessions)
  }

  applied(entry: LogEntry, result: ApplyResult, machine: StateMachine, hash: string): void {
    this.ledger.applied(entry, result, (key) => machine.get(key))
    this.swarm?.applied(entry, result, machine, hash)
  }

  sending(request: ClientRequest): void {
    this.swarm?.quotas?.sending(request)
  }

  refused(node: SimulatedNode, error: ErrorDetail): void {
    this.swarm?.guards.refused(node, error)
  }

  retried(id: NodeId, { caller, leader, method, outcomeInLog }: Request): void {
    if (method.kind !== 'read' && caller.cancelled === true)
      this.broken('failover', `${id} resent a ${method.name} request after its caller had given up`)
    if (outcomeInLog === 'lost')
      this.countRequest(`writes resent by ${leader ? 'followers' : 'deposed leaders'}`)
  }

  served(node: SimulatedNode, request: Request): void {
    const { method, leader, caller, responder, confirmedAt, outcomeInLog } = request
    if (method.path === fenceMethod.path) this.countRequest('fences')
    if (outcomeInLog === 'applied')
      this.countRequest(`results from the log at ${leader ? 'followers' : 'deposed leaders'}`)
    if (method.kind === 'command' && caller.forwarded === true && responder.stream !== 'client')
      this.countRequest(`writes forwarded by ${responder.stream === 'node' ? 'stream' : 'call'}`)
    if (method.kind !== 'read') return
    const { role, configuration } = this.invariants.shadows.get(node.id)!
    if (leader !== undefined) this.countRequest('reads forwarded for lack of an index')
    else if (confirmedAt > 0) {
      const others = configuration.voters.includes(node.id) ? 'followers' : 'learners'
      this.countRequest(`reads at ${role === 'leader' ? 'leaders' : others}`)
    }
  }

  countTurn(what: string): void {
    this.turns.set(what, (this.turns.get(what) ?? 0) + 1)
  }

  countRequest(what: string): void {
    this.requests.set(what, (this.requests.get(what) ?? 0) + 1)
  }

  /**
   * Resolves to a key of the next acknowledged write. A read at that instant is the most likely to miss the write.
   */
  nextWrittenKey(): Promise<string> {
    return new Promise((resolve) => this.#awaitingWrite.push(resolve))
  }

  /** Records a finished operation. `before` is the ledger's position when it started. */
  ended(recorded: RecordedOp, before: LedgerPosition): void {
    const { request, outcome } = recorded
    this.history.push(recorded)
    this.trace.ended(recorded)
    this.observer?.ended(recorded)
    if (outcome.type === 'ok') {
      this.responseCount++
      if (isFast(request)) this.ledger.fastWriteAcknowledged(request, before)
      else this.ledger.responded(request, outcome.response, before)
      const [written] = effectsOf(request)
      if (written !== undefined) for (const resolve of this.#awaitingWrite.splice(0)) resolve(written[0])
    } else if (outcome.type === 'failed') this.ledger.refused(request, outcome.code)
  }
}

/** A pre-vote is not binding. */
function isPromise({ type }: Message): boolean {
  return type !== 'preVote' && type !== 'preVoteReply'
}
