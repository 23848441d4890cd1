import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import type { NodeId } from '../../src/raft/types.ts'
import { CHECK_MS } from '../../src/replica/leases/lease-keeper.ts'
import { HOLD_MS } from '../../src/replica/state/compaction-schedule.ts'
import { outsidePromises, runMicrotasks } from './engine/microtasks.ts'
import type { Plan } from './plan.ts'
import { describeNode, runUntilRepaired } from './self-repair/faults.ts'
import { makeMistake } from './self-repair/mistakes.ts'
import { abandonSession, isOverResponseBudget } from './swarm/abandoned-session.ts'
import { expectBlockingJobOnce } from './swarm/blocking-job.ts'
import { problemOf } from './verdict.ts'
import type { TraceLine } from './trace.ts'
import type { Breach } from './stage.ts'
import type { RecordedOp } from './workload/operation.ts'
import { type Observer, World } from './world.ts'
import { MAX_TTL_MS } from './workload/lease-holder.ts'
import { expectSlowLeaderToLeave } from './swarm/leadership.ts'
import { Process } from './engine/process.ts'
import { createClient } from './workload/library.ts'
import { Rng } from './engine/rng.ts'
import { expectCatchUpOverFullUplink, limitBandwidth } from './swarm/full-uplink.ts'
import { HeavyWriters } from './swarm/heavy-writer.ts'
import { ImpairedMinority } from './swarm/impaired-minority.ts'
import { SuspendedClient } from './swarm/suspended-client.ts'
import { failLeader } from './swarm/interrupted-writes.ts'
import { ReadBursts } from './workload/read-bursts.ts'
import { skewWallClocks, writeWithoutRecentStamp } from './swarm/wall-clocks.ts'

/** The result of a run. */
export interface RunResult {
  readonly seed: number
  readonly breach: Breach | undefined
  /** A hash of everything that happened. It is identical for every run of the same seed. */
  readonly traceHash: string
  readonly events: number
  readonly simulatedMs: number
  readonly realMs: number
  readonly nodes: number
  readonly faults: Readonly<Record<string, number>>
  /** The number of operations with each outcome. */
  readonly outcomes: Readonly<Record<string, number>>
  /** Counts of cleaning events in the on-disk state, such as `rows deleted`. */
  readonly cleaning: Readonly<Record<string, number>>
  /** Counts of watch events, such as `compacted`. */
  readonly watches: Readonly<Record<string, number>>
  /** Counts of lock outcomes, such as `granted`. */
  readonly turns: Readonly<Record<string, number>>
  /** Counts of fast write outcomes, such as `done when applied`. */
  readonly fastWrites: Readonly<Record<string, number>>
  /** Counts of the paths that successful requests took, such as `reads at followers`. */
  readonly requests: Readonly<Record<string, number>>
  /** Role changes, such as `follower → preCandidate`. */
  readonly transitions: Readonly<Record<string, number>>
  readonly leaders: number
  readonly committed: number
  readonly checks: number
  readonly history: readonly RecordedOp[]
  /** Recovery simulations only: how often each case was exercised. */
  readonly recovery?: Readonly<Record<string, number>>
  /** Swarm runs only: the features that were on, and the guards that tripped, such as `refusals: quota`. */
  readonly swarm?: { readonly features: readonly string[]; readonly guards: readonly string[] } | undefined
}

/** After the faults end, all nodes must agree on a leader within this many election timeouts, plus `RECOVERY_MS`. */
const ELECTIONS = 20
const RECOVERY_MS = 6000

/** How long a write may take after the faults end, including delayed and retransmitted messages. */
const WRITE_MS = 500
/**
 * The time allowed for watchers to catch up, in milliseconds. They may first have to detect that their node is
 * unresponsive.
 */
const WATCH_CATCH_UP_MS = 10_000

/** How long a lock waiter with a slow clock takes to detect that its node is unresponsive, in milliseconds. */
const SILENCE_MS = 5500
/** The time allowed for each turn in a lock's queue after the faults end, in milliseconds. */
const TURN_MS = 1000

/**
 * A key with this TTL must expire within this many terms, even though each is shorter than the TTL. Each term counts
 * for at least one second.
 */
const RESTARTS = Object.freeze({ ttlMs: 4000, termMs: 2000, terms: 8 })

/** The extra time for each check in a swarm run, in which an operator may have to act first, in milliseconds. */
const REMEDY_MS = 30_000

/** The interval between two attempts of a probe or an expensive check, in milliseconds. */
const RETRY_MS = 250

/** The maximum duration of a run, in milliseconds of virtual time. */
const MAX_RUN_MS = 240_000

/** Runs a plan to completion or to the first violation. */
export function run(plan: Plan, write?: (line: TraceLine) => void, observer?: Observer): Promise<RunResult> {
  return outsidePromises(() => new Run(new World(plan, write, observer)).execute(plan.faults))
}

class Run {
  readonly #world: World

  constructor(world: World) {
    this.#world = world
  }

  execute(faults: Plan['faults']): RunResult {
    const startedAt = performance.now()
    const world = this.#world
    const hasBandwidth = world.plan.swarm?.features.has('bandwidth')
    if (hasBandwidth) limitBandwidth(world)
    for (const node of world.nodes) node.start()
    runMicrotasks()
    for (const client of [...world.clients, ...world.unaryClients, ...world.holders, ...world.takers])
      client.start()
    for (const watcher of world.watchers) watcher.start()
    world.swarm?.start()
    if (world.plan.swarm?.hasSkew) skewWallClocks(world)
    const bursts = new ReadBursts(world)
    bursts.start()
    runMicrotasks()
    this.#schedule(faults)
    this.#until(world.plan.troubleMs)
    this.#heal()
    if (world.plan.selfRepair !== undefined && !this.#expectRepair()) {
      this.#endClients()
      this.#expectLinearizable()
      return this.#result(performance.now() - startedAt)
    }
    makeMistake(world)
    this.#expectLeader()
    this.#expectNoQuota()
    this.#expectWork()
    this.#expectLocks()
    this.#expectService()
    if (!bursts.isDone && !this.#within(RECOVERY_MS, () => bursts.isDone))
      world.broken('liveness', 'a read of a burst never got a response')
    this.#expectCounters()
    this.#expectTunnel()
    this.#expectNoLease()
    this.#expectExpiryDespiteElections()
    this.#expectIdleSessionsClosed()
    this.#expectUnnoticedFailovers()
    this.#expectResponses()
    this.#expectUnusedBudgets()
    this.#expectTokens()
    this.#expectRecovery()
    if (world.plan.swarm?.features.has('slow-nodes')) expectSlowLeaderToLeave(world)
    this.#expectTimes()
    this.#expectAgreement()
    this.#expectWatchersCaughtUp()
    if (world.plan.swarm?.features.has('low-memory')) this.#expectWatchesAtEveryNode()
    if (world.swarm?.jobs !== undefined && world.breach === undefined) expectBlockingJobOnce(world)
    if (hasBandwidth && world.breach === undefined) expectCatchUpOverFullUplink(world)
    if (hasBandwidth && world.breach === undefined) new HeavyWriters(world).expectLocksKept()
    if (world.plan.swarm?.features.has('suspended-client') && world.breach === undefined)
      new SuspendedClient(world).expectRecovery()
    if (world.plan.swarm?.features.has('impaired-minority') && world.breach === undefined)
      new ImpairedMinority(world).expectProgress()
    this.#expectLinearizable()
    return this.#result(performance.now() - startedAt)
  }

  #schedule(faults: Plan['faults']): void {
    const world = this.#world
    for (const [id, at] of world.plan.upgrades) world.events.schedule(at, () => world.node(id).upgrade())
    world.schedule(faults, () => world)
  }

  #until(end: number, done?: () => boolean): boolean {
    return this.#world.until(end, done)
  }

  /** Returns false unless `done` holds within this many milliseconds, plus the time for remedies. */
  #within(milliseconds: number, done: () => boolean): boolean {
    const { events, swarm } = this.#world
    return this.#until(events.now + milliseconds + (swarm === undefined ? 0 : REMEDY_MS), done)
  }

  /** Ends all faults. From here on, the cluster must be available. */
  #heal(): void {
    const { nodes, clients, swarm, takers } = this.#world
    this.#world.endFaults()
    for (const node of [...nodes, ...(swarm?.sites?.standby?.nodes ?? [])]) node.heal()
    for (const client of [...clients, ...takers]) client.heal()
    runMicrotasks()
  }

  /** Every node regains its vote without an operator. Returns false if the majority is lost, which needs one. */
  #expectRepair(): boolean {
    const world = this.#world
    const broken = runUntilRepaired(world)
    if (world.breach !== undefined) return false
    const isDone = broken.length === 0
    // Founders that lose their disks during the first election may have won it, for all that the others can tell.
    const { leaders, shadows } = world.invariants
    const hasVoted = [...shadows.values()].some(({ durableTerm }) => durableTerm > 0)
    const isUnfounded = leaders.size === 0 && hasVoted && world.lostDisks.size > 0
    const isLost = !isDone && (world.plan.selfRepair!.isReckless || isUnfounded) && world.leader === undefined
    world.countRequest(isLost ? 'runs that lost the majority' : 'runs that repaired themselves')
    if (!isDone && !isLost)
      world.broken('self-repair', `${broken.map(describeNode).join(' and ')} did not become a voter again`)
    return isDone
  }

  #expectLeader(): void {
    const { plan } = this.#world
    const limit = ELECTIONS * plan.electionMs + RECOVERY_MS
    const found = this.#within(limit, () => this.#agreedLeader() !== undefined)
    if (!found) this.#world.broken('liveness', `no leader within ${limit} ms after the faults ended`)
  }

  /** The checks that follow need room for their writes. */
  #expectNoQuota(): void {
    const { events, swarm } = this.#world
    const quotas = swarm?.quotas
    if (quotas === undefined) return
    // The last change before the faults ended may still be in progress.
    this.#until(events.now + 2 * WRITE_MS)
    if (!this.#within(2 * RECOVERY_MS, () => quotas.count === 0))
      this.#world.broken('liveness', 'a quota could not be removed after the faults ended')
  }

  /** The leader that all nodes follow, if there is one. */
  #agreedLeader(): NodeId | undefined {
    const { leader, invariants } = this.#world
    if (leader === undefined) return undefined
    for (const node of invariants.shadows.values()) {
      if (!node.up || node.leader !== leader) return undefined
    }
    return leader
  }

  #endClients(): void {
    const clients = [...this.#world.clients, ...this.#world.unaryClients]
    for (const client of clients) client.end()
    // A scan has a deadline for each page. A client reports an operation that ends late.
    if (!this.#within(this.#world.plan.timeoutMs + 2000, () => clients.every(({ idle }) => idle)))
      this.#world.broken('operations end', 'an operation is still in progress after its deadline')
  }

  /** The workload completes enough operations, and none is left hanging. */
  #expectWork(): void {
    const { history, plan, swarm } = this.#world
    if (!this.#until(MAX_RUN_MS, () => this.#world.responseCount >= plan.minResponses)) {
      this.#world.broken('liveness', `only ${history.length} operations in ${MAX_RUN_MS} ms`)
    }
    this.#endClients()
    if (swarm === undefined) return
    this.#within(plan.timeoutMs, () => swarm.bulkWriter?.isDone !== false && swarm.counters?.isDone !== false)
    swarm.operator.mayDeleteKeys = true
  }

  /** Every kind of increment and update succeeds. */
  #expectCounters(): void {
    const counters = this.#world.swarm?.counters
    if (counters === undefined) return
    counters.probe()
    // As for a put, history that a client was paging through may be what fills the memory.
    if (this.#within(RECOVERY_MS + HOLD_MS, () => counters.unserved.size === 0)) return
    const [[kind, reason] = []] = counters.unserved
    this.#world.broken('liveness', `no ${kind} succeeded after the faults ended: ${reason}`)
  }

  /** A client keeps working through its tunnel, although strangers respond at all other addresses. */
  #expectTunnel(): void {
    const tunnel = this.#world.swarm?.tunnel
    if (tunnel !== undefined && !this.#within(RECOVERY_MS + HOLD_MS, () => tunnel.problem === undefined))
      this.#world.broken('liveness', `no put through a tunnel succeeded after the faults: ${tunnel.problem}`)
  }

  /** Every client can write. */
  #expectService(): void {
    const { events } = this.#world
    const clients = [...this.#world.clients, ...this.#world.unaryClients]
    const unserved = new Map(clients.map((client) => [client, 'no response']))
    for (const client of clients) {
      const probe = async (attempt = 1): Promise<void> => {
        const outcome = await client.probe({ type: 'put', key: 'probe', value: `${client.name}-${attempt}` })
        if (outcome.type === 'ok') unserved.delete(client)
        else {
          unserved.set(client, outcome.message)
          events.after(RETRY_MS, () => void probe(attempt + 1))
        }
      }
      void probe()
    }
    runMicrotasks()
    // History that a client was paging through may be what fills the memory.
    const heldMs = this.#world.plan.swarm?.features.has('low-memory') ? HOLD_MS : 0
    if (!this.#within(RECOVERY_MS + heldMs, () => unserved.size === 0)) {
      const [[client, reason] = []] = unserved
      this.#world.broken('liveness', `no put by ${client?.name} succeeded after the faults ended: ${reason}`)
    }
  }

  /**
   * Every client that wants a lock gets it. Crashed holders keep their locks until their leases expire, and waiters
   * may first have to detect that their node is unresponsive.
   */
  #expectLocks(): void {
    const { takers } = this.#world
    const limit = Math.max(this.#leaseLimitMs, SILENCE_MS) + takers.length * TURN_MS
    if (!this.#within(limit, () => takers.every(({ isServed }) => isServed)))
      this.#world.broken(
        'locks',
        `a client is still waiting for a lock, a job or a mirror ${Math.round(limit)} ms after the faults ended`,
      )
  }

  /** The time until an abandoned lease has expired: its TTL, up to half a second of delay, and one write. */
  get #leaseLimitMs(): number {
    return (MAX_TTL_MS + 2 * CHECK_MS) / (1 - this.#world.plan.clockDrift) + WRITE_MS
  }

  #expectNoLease(): void {
    const { holders, takers, ledger } = this.#world
    for (const each of [...holders, ...takers]) each.end()
    runMicrotasks()
    if (!this.#within(this.#leaseLimitMs, () => ledger.leased.size === 0))
      this.#world.broken('leases', `${ledger.leased.size} keys outlived their leases`)
  }

  /** A long lease expires even if no leader lasts as long as its TTL. */
  #expectExpiryDespiteElections(): void {
    const world = this.#world
    const { events, holders, ledger, nodes } = world
    // In a swarm run, a guard may refuse the key.
    if (holders.length === 0 || world.swarm !== undefined || world.breach !== undefined) return
    if (world.plan.limits.longLeaseMs > RESTARTS.ttlMs) return
    const isNewest = (): boolean => nodes.every((node) => node.replica?.view().featureLevel === NEWEST_LEVEL)
    this.#within(RECOVERY_MS, isNewest)
    let outcome: string | undefined
    holders[0]!.putLast(RESTARTS.ttlMs).then(
      () => (outcome = 'stored'),
      (error: unknown) => (outcome = String(error)),
    )
    runMicrotasks()
    this.#within(RECOVERY_MS, () => outcome !== undefined)
    if (outcome !== 'stored')
      return world.broken('liveness', `no put succeeded after the faults ended: ${outcome}`)
    for (let term = 0; term < RESTARTS.terms; term++) {
      if (this.#until(events.now + RESTARTS.termMs, () => ledger.leased.size === 0)) return
      const leader = world.node(world.leader ?? world.ids[0]!)
      if (leader.crash(false)) leader.start()
      runMicrotasks()
      this.#expectLeader()
    }
    world.broken(
      'leases',
      `a key with a TTL of ${RESTARTS.ttlMs} ms outlived ${RESTARTS.terms} terms of ${RESTARTS.termMs} ms`,
    )
  }

  /** The leader frees the responses of idle sessions, even if their user no longer exists. */
  #expectIdleSessionsClosed(): void {
    const world = this.#world
    if (world.swarm?.access === undefined || !world.plan.swarm!.features.has('low-memory')) return
    let isAbandoned = false
    abandonSession(world).then(
      () => (isAbandoned = true),
      (error: unknown) => world.threw(error),
    )
    runMicrotasks()
    this.#until(world.events.now + RECOVERY_MS, () => isAbandoned)
    const deadline = world.events.now + REMEDY_MS
    while (world.breach === undefined && isOverResponseBudget(world)) {
      if (world.events.now > deadline) world.broken('liveness', 'the leader does not close idle sessions')
      this.#until(world.events.now + 4 * RETRY_MS)
    }
  }

  /** If only the leader fails, the clients of the other nodes see no error. */
  #expectUnnoticedFailovers(): void {
    const world = this.#world
    const { events, nodes, plan } = world
    const writes = world.swarm?.sessionless
    if (writes === undefined || plan.nodes < 3) return
    const rng = Rng.of(plan.seed, 'failovers')
    for (let round = 0; round < 2; round++) {
      // On a narrow link, the leader that failed last may take seconds to catch up.
      this.#within(RECOVERY_MS, () => nodes.every(({ replica }) => replica?.isStale !== true))
      this.#expectLeader()
      const leader = world.leaderNode
      if (leader === undefined || !nodes.every(({ up }) => up)) return
      failLeader(world, leader, rng)
      world.countRequest('failovers that no client may notice')
      this.#until(events.now + 4 * plan.electionMs)
      if (!this.#within(RECOVERY_MS, () => writes.pending === 0))
        world.broken('operations end', 'a write without a session got no response')
    }
    this.#expectLeader()
  }

  /** No router has lost a request. A client's own timeout would hide that. */
  #expectResponses(): void {
    const { nodes } = this.#world
    const stuck = () => nodes.find(({ requests }) => requests.size > 0)
    if (this.#within(RECOVERY_MS, () => stuck() === undefined)) return
    const [request] = stuck()?.requests ?? []
    this.#world.broken('operations end', `${stuck()?.id} never finished a ${request?.method.name} request`)
  }

  /** A response that keeps its share of the budget would block large reads forever. */
  #expectUnusedBudgets(): void {
    const { nodes } = this.#world
    const leaking = () => nodes.find(({ budget }) => budget?.isUnused === false)
    if (!this.#within(RECOVERY_MS, () => leaking() === undefined))
      this.#world.broken('operations end', `${leaking()?.id} never released its response budget`)
  }

  /** Tokens are issued, accepted, revoked and replaced on every node. */
  #expectTokens(): void {
    const world = this.#world
    const tokens = world.swarm?.tokens
    if (tokens === undefined || world.breach !== undefined) return
    world.swarm!.operator.freesAllDisks = true
    tokens.probe().catch((error: unknown) => world.threw(error))
    runMicrotasks()
    // Its writes may need remedies for low memory, as in `#expectService`, and more than once.
    if (!this.#within(2 * REMEDY_MS + HOLD_MS, () => tokens.isDone))
      world.broken('liveness', `after the faults, ${tokens.problem}`)
  }

  /** After the remaining remedies, the archive and the standby reach the present, and every condition clears. */
  #expectRecovery(): void {
    const world = this.#world
    const { events, swarm } = world
    if (swarm === undefined) return
    swarm.operator.freesAllDisks = true
    const deadline = events.now + 2 * REMEDY_MS
    while (world.breach === undefined) {
      let problem = swarm.operator.problem
      let isChecked = false
      Promise.resolve(problem ?? swarm.sites?.lag())
        .then((found) => ([problem, isChecked] = [found, true]))
        .catch((error: unknown) => world.threw(error))
      runMicrotasks()
      if (this.#until(Infinity, () => isChecked) && problem === undefined) return
      if (events.now > deadline) world.broken('liveness', `after the remedies, ${problem}`)
      this.#until(events.now + 4 * RETRY_MS)
    }
  }

  /** Every node has the times of all revisions since the upgrade. */
  #expectTimes(): void {
    const world = this.#world
    if (world.swarm === undefined || world.breach !== undefined) return
    writeWithoutRecentStamp(world)
    this.#expectLeader()
    this.#expectAgreement()
    for (const { replica } of world.nodes)
      if (replica && world.times.checkTable(replica.machine)) world.countRequest('tables of times thinned')
  }

  /** With no operations in progress, all nodes converge on the same state. */
  #expectAgreement(): void {
    const { invariants, nodes } = this.#world
    const isNewest = (): boolean => nodes.every((node) => node.replica?.view().featureLevel === NEWEST_LEVEL)
    if (!this.#within(RECOVERY_MS, isNewest))
      this.#world.broken('feature levels', 'all nodes support the newest level, but it did not take effect')
    const agree = (): boolean =>
      nodes.every(({ id }) => invariants.shadows.get(id)!.machineIndex === invariants.committedIndex)
    if (!this.#within(RECOVERY_MS, agree)) {
      this.#world.broken('liveness', 'the nodes did not converge after the faults ended')
      return
    }
    const { open } = this.#world.ledger.promised
    if (open.length > 0)
      this.#world.broken('acknowledged writes', `fast writes were lost: ${open.join('; ')}`)
    const hashes = new Set(nodes.map((node) => node.replica?.view().stateHash))
    if (hashes.size > 1)
      this.#world.broken('equal state', `the final state hashes differ: ${[...hashes].join(', ')}`)
  }

  /** With no operations in progress, every watcher eventually receives all changes. */
  #expectWatchersCaughtUp(): void {
    const { watchers } = this.#world
    if (!this.#within(WATCH_CATCH_UP_MS, () => watchers.every(({ isUpToDate }) => isUpToDate)))
      this.#world.broken('watches', 'a watcher did not receive all changes after the faults ended')
  }

  /** Clients that know all nodes would hide one that refuses watches after it has unloaded its index. */
  #expectWatchesAtEveryNode(): void {
    const world = this.#world
    const process = new Process('pinned', world.events)
    const rng = Rng.of(world.plan.seed, 'pinned watchers')
    for (const id of world.ids) {
      const client = createClient(process, world, [id], rng)
      // With a revision, a watch needs no read, from which its client would learn the other addresses.
      using watch = client.watch({ key: 'probe' }, { fromRevision: world.ledger.revision + 1 })
      runMicrotasks()
      if (!this.#within(RECOVERY_MS, () => watch.connected || watch.isOver))
        world.broken('watches', `${id} did not serve a watch after the faults ended`)
    }
  }

  #expectLinearizable(): void {
    if (this.#world.breach !== undefined) return
    const problem = problemOf(this.#world.history)
    if (problem !== undefined) this.#world.broken('linearizability', problem)
  }

  #result(realMs: number): RunResult {
    const { plan, breach, trace, events, faults, history, invariants, stored, swarm } = this.#world
    const outcomes: Record<string, number> = {}
    for (const { outcome } of history) {
      const name = outcome.type === 'ok' ? 'ok' : `${outcome.type} ${outcome.code}`
      outcomes[name] = (outcomes[name] ?? 0) + 1
    }
    return {
      seed: plan.seed,
      breach,
      traceHash: trace.hash,
      events: events.count,
      simulatedMs: events.now,
      realMs,
      nodes: plan.nodes,
      faults: Object.fromEntries(faults),
      outcomes,
      cleaning: Object.fromEntries(stored.counts),
      watches: Object.fromEntries(this.#world.watches),
      turns: Object.fromEntries(this.#world.turns),
      fastWrites: Object.fromEntries(this.#world.ledger.promised.counts),
      requests: Object.fromEntries(this.#world.requests),
      transitions: Object.fromEntries(invariants.transitions),
      leaders: invariants.leaders.size,
      committed: invariants.committedIndex,
      checks: invariants.steps,
      history,
      swarm: swarm && { features: [...plan.swarm!.features], guards: [...swarm.guards.tripped] },
    }
  }
}
