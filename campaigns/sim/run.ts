import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { CHECK_MS } from '../../src/replica/leases/lease-keeper.ts'
import { outsidePromises, runMicrotasks } from './engine/microtasks.ts'
import type { Plan } from './plan.ts'
import { reportUnrepaired, runUntilRepaired } from './self-repair/faults.ts'
import { makeMistake } from './self-repair/mistakes.ts'
import { abandonSession, isOverResponseBudget } from './swarm/abandoned-session.ts'
import { expectBlockingJobOnce } from './swarm/blocking-job.ts'
import { FullStore } from './swarm/full-store.ts'
import { expectClonesApart } from './swarm/cloned-client.ts'
import { expectJobAfterOutage } from './swarm/job-in-outage.ts'
import { expectHangingJobReplaced } from './swarm/hanging-job.ts'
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
import { expectCatchUpOverFullUplink, limitBandwidth, UPLINK_BYTES_PER_MS } from './swarm/full-uplink.ts'
import { HeavyWriters } from './swarm/heavy-writer.ts'
import { ImpairedMinority } from './swarm/impaired-minority.ts'
import { SuspendedClient } from './swarm/suspended-client.ts'
import { failLeader } from './swarm/interrupted-writes.ts'
import { ReadBursts } from './workload/read-bursts.ts'
import { ServiceCaller } from './swarm/service-caller.ts'
import { skewWallClocks, writeWithoutRecentStamp } from './swarm/wall-clocks.ts'
import { type Check, needsOf } from './checks.ts'
import { Deadline } from './deadline.ts'
import { NOT_RESPONDING } from './recovery/target.ts'
import { type Coverage, coverageOf } from './coverage.ts'
import { DEADLINE_SLACK_MS } from './workload/client.ts'
import { CLIENT_STALL_TIMEOUT_MS } from './engine/network.ts'

/** The result of a run. */
export interface RunResult extends Coverage {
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
  /** Swarm runs only: the features that were on. */
  readonly features?: readonly string[] | undefined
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
/** By the manual, a waiter whose connection breaks keeps its place for this many milliseconds. */
const KEPT_PLACE_MS = 5000

/** How long a client may take to notice that a rate limit has been removed, in milliseconds. */
const RATE_LIMIT_PAUSE_MS = 1500

/**
 * A key with this TTL must expire within this many terms, even though each is shorter than the TTL. Each term counts
 * for at least one second.
 */
const RESTARTS = Object.freeze({ ttlMs: 4000, termMs: 2000, terms: 8 })

/** The time allowed for all steps of `SimulatedTokens.probe`, in milliseconds. */
const TOKENS_MS = 20_000

/** The time allowed for the leader to close idle sessions, in milliseconds. */
const IDLE_SESSIONS_MS = 10_000

/** The time allowed for conditions to clear, and for archives and standbys to catch up, in milliseconds. */
const CONDITIONS_MS = 30_000

/** By the manual, the leader checks its archive every minute. This adds the time for the check itself, in milliseconds. */
const ARCHIVE_CHECK_MS = 65_000

/** By the manual, a node that has fallen behind twice stays stale until it has kept up for this many milliseconds. */
const KEEP_UP_MS = 15_000

/** How long a client may take to notice that its node has lost power, in milliseconds. */
const KEEPALIVE_MS = 1.5 * CLIENT_STALL_TIMEOUT_MS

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
  #healedAt = 0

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
    world.schedule(faults, () => world)
    this.#until(world.plan.troubleMs)
    this.#heal()
    if (world.plan.selfRepair !== undefined && !this.#expectRepair()) {
      this.#endClients()
      this.#expectLinearizable()
      return this.#result(performance.now() - startedAt)
    }
    makeMistake(world)
    this.#expectLeader()
    if (hasBandwidth) this.#expectLargeWritesReplicated()
    this.#expectNoQuota()
    this.#expectWork()
    this.#expectLocks()
    this.#expectNoAbandonedKey()
    this.#expectService()
    if (bursts.hasStarted)
      this.#expect('serving read bursts', RECOVERY_MS, () =>
        bursts.isDone ? undefined : 'a read got no response',
      )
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
    if (world.swarm?.jobs !== undefined && world.breach === undefined) expectHangingJobReplaced(world)
    if (world.swarm?.jobs !== undefined && world.breach === undefined) expectJobAfterOutage(world)
    if (world.swarm?.jobs !== undefined && world.breach === undefined) expectClonesApart(world)
    if (hasBandwidth && world.breach === undefined) expectCatchUpOverFullUplink(world)
    if (hasBandwidth && world.breach === undefined) new HeavyWriters(world).expectLocksKept()
    if (world.plan.swarm?.features.has('suspended-client') && world.breach === undefined)
      new SuspendedClient(world).expectRecovery()
    if (world.swarm?.jobs !== undefined && world.breach === undefined)
      new FullStore(world).expectLocksGranted()
    if (world.plan.swarm?.features.has('impaired-minority') && world.breach === undefined)
      new ImpairedMinority(world).expectProgress()
    this.#expectLinearizable()
    return this.#result(performance.now() - startedAt)
  }

  #until(end: number, done?: () => boolean): boolean {
    return this.#world.until(end, done)
  }

  /** Waits until `problem` returns undefined, and reports it if the time is up first. */
  #expect(check: Check, limitMs: number, problem: () => string | undefined): boolean {
    const world = this.#world
    const deadline = new Deadline(world, limitMs, needsOf(check))
    world.checked(check)
    if (deadline.wait(() => problem() === undefined)) return true
    world.broken(check, `${String(deadline)}, ${problem()}`)
    return false
  }

  /** Like `#expect`, for a condition that is too expensive to check after every event. */
  #poll(
    check: Check,
    limitMs: number,
    findProblem: () => Promise<string | undefined> | string | undefined,
  ): void {
    const world = this.#world
    const deadline = new Deadline(world, limitMs, needsOf(check))
    world.checked(check)
    while (world.breach === undefined) {
      let found: { problem: string | undefined } | undefined
      Promise.resolve(findProblem())
        .then((problem) => (found = { problem }))
        .catch((error: unknown) => world.threw(error))
      runMicrotasks()
      if (!this.#until(Infinity, () => found !== undefined)) return
      if (found!.problem === undefined) return deadline.met()
      if (deadline.hasPassed) world.broken(check, `${String(deadline)}, ${found!.problem}`)
      this.#until(world.events.now + 4 * RETRY_MS)
    }
  }

  /** Ends all faults. From here on, the cluster must be available. */
  #heal(): void {
    const { nodes, clients, swarm, takers } = this.#world
    this.#world.endFaults()
    this.#healedAt = this.#world.events.now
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
    const isLost =
      !isDone &&
      world.leader === undefined &&
      (world.excuse('the majority is lost', world.plan.selfRepair!.isReckless) ||
        world.excuse('founders lost their disks in the first election', isUnfounded))
    world.checked('regaining votes')
    if (!isDone && !isLost) reportUnrepaired(world, broken)
    return isDone
  }

  #expectLeader(): void {
    const { plan } = this.#world
    this.#expect('election', ELECTIONS * plan.electionMs + RECOVERY_MS, () => this.#leaderProblem())
  }

  /** The uplinks are below the manual's minimum, so a few large writes fill them for longer than the next checks wait. */
  #expectLargeWritesReplicated(): void {
    const world = this.#world
    const { ids, invariants, swarm } = world
    const writes = swarm!.sessionless
    if (writes === undefined || writes.largeBytes === 0) return
    const sendMs = (writes.largeBytes * ids.length) / UPLINK_BYTES_PER_MS
    let lastIndex: number | undefined
    this.#expect('replicating large writes', KEEPALIVE_MS + sendMs, () => {
      if (writes.pending > 0) return 'a write without a session got no response'
      lastIndex ??= world.leaderNode?.replica?.view().lastIndex
      const behind = ids.find((id) => invariants.shadows.get(id)!.machineIndex < (lastIndex ?? Infinity))
      return behind && `${behind} did not apply entry ${lastIndex}`
    })
  }

  /** The checks that follow need room for their writes. */
  #expectNoQuota(): void {
    const { events, swarm } = this.#world
    const quotas = swarm?.quotas
    if (quotas === undefined) return
    // The last change before the faults ended may still be in progress.
    this.#until(events.now + 2 * WRITE_MS)
    this.#expect('quota removal', 2 * RECOVERY_MS, () =>
      unless(quotas.count === 0, 'a quota was not removed'),
    )
  }

  /** Undefined if all nodes follow one leader. */
  #leaderProblem(): string | undefined {
    const { leader, invariants } = this.#world
    if (leader === undefined) return 'no leader was elected'
    for (const node of invariants.shadows.values())
      if (!node.up || node.leader !== leader) return `${node.id} did not follow the leader, ${leader}`
    return undefined
  }

  /** Clients report an operation that ends late, and this one that does not end. A scan has a deadline for each page. */
  #endClients(): void {
    const world = this.#world
    const clients = [...world.clients, ...world.unaryClients]
    const limitMs = world.plan.timeoutMs + DEADLINE_SLACK_MS
    for (const client of clients) client.end()
    world.checked('ending operations')
    const countEntries = (): number =>
      world.clients.reduce((sum, { scannedEntries }) => sum + scannedEntries, 0)
    const removalDeadline = world.events.now + RECOVERY_MS
    for (let mayContinue = true; mayContinue;) {
      const [before, since] = [countEntries(), world.events.now]
      if (this.#until(since + limitMs, () => clients.every(({ idle }) => idle))) return
      if (world.breach !== undefined) return
      const isPaced = since < Math.min(world.rateLimitedUntil, removalDeadline) + RATE_LIMIT_PAUSE_MS
      mayContinue = before < countEntries() || world.excuse('a scan waits for a rate limit', isPaced)
    }
    world.broken('ending operations', `an operation made no progress for ${limitMs} ms`)
  }

  /** The workload completes enough operations, and none is left hanging. */
  #expectWork(): void {
    const { history, plan, swarm } = this.#world
    if (!this.#until(MAX_RUN_MS, () => this.#world.responseCount >= plan.minResponses)) {
      this.#world.broken('liveness', `only ${history.length} operations in ${MAX_RUN_MS} ms`)
    }
    this.#endClients()
    if (swarm === undefined) return
    this.#expect('ending operations', plan.timeoutMs + RECOVERY_MS, () =>
      unless(
        swarm.bulkWriter?.isDone !== false && swarm.counters?.isDone !== false,
        'a bulk write or an update did not end',
      ),
    )
    swarm.operator.mayDeleteKeys = true
  }

  /** Every kind of increment and update succeeds. */
  #expectCounters(): void {
    const counters = this.#world.swarm?.counters
    if (counters === undefined) return
    counters.probe()
    this.#expect('serving counters', RECOVERY_MS, () => {
      const [[kind, reason] = []] = counters.unserved
      return kind && `no ${kind} succeeded: ${reason}`
    })
  }

  /** A client keeps working through its tunnel, although strangers respond at all other addresses. */
  #expectTunnel(): void {
    const tunnel = this.#world.swarm?.tunnel
    if (tunnel === undefined) return
    this.#expect(
      'serving a tunnel',
      RECOVERY_MS,
      () => tunnel.problem && `no put succeeded: ${tunnel.problem}`,
    )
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
    this.#expect('serving puts', RECOVERY_MS, () => {
      const [[client, reason] = []] = unserved
      return client && `no put by ${client.name} succeeded: ${reason}`
    })
  }

  /**
   * Every client that wants a lock gets it. Crashed holders keep their locks until their leases expire, and waiters
   * may first have to detect that their node is unresponsive.
   */
  #expectLocks(): void {
    const { takers } = this.#world
    const limit = Math.max(this.#expiryLimitOf(MAX_TTL_MS), SILENCE_MS) + takers.length * TURN_MS
    if (takers.length === 0) return
    const problem = (): string | undefined => {
      const waiting = takers.find(({ isServed }) => !isServed)
      return waiting && `${waiting.name} did not get its locks, jobs and mirrors`
    }
    this.#expect('granting locks', limit, problem)
  }

  /** Counted from the last call, because a caller that disconnects keeps its place for a while. */
  #expectNoAbandonedKey(): void {
    const { plan, takers } = this.#world
    const callers = takers.filter((taker) => taker instanceof ServiceCaller)
    if (callers.length === 0) return
    this.#expect('canceled lock calls', KEPT_PLACE_MS / (1 - plan.clockDrift) + WRITE_MS, () => {
      const key = callers.map(({ abandonedKey }) => abandonedKey).find(Boolean)
      return key && `${key} outlived its call`
    })
  }

  /** The time until an abandoned lease has expired: its TTL, up to half a second of delay, and one write. */
  #expiryLimitOf(ttlMs: number): number {
    return (ttlMs + 2 * CHECK_MS) / (1 - this.#world.plan.clockDrift) + WRITE_MS
  }

  #expectNoLease(): void {
    const { holders, takers, ledger } = this.#world
    if (holders.length + takers.length === 0) return
    for (const each of [...holders, ...takers]) each.end()
    runMicrotasks()
    // A job's record that waited out an outage is remembered longer by that wait.
    const records = ledger.leased.keys.filter((key) => key.endsWith('/done'))
    const ttlMs = Math.max(MAX_TTL_MS, ...records.map((key) => ledger.leased.ttlOf(key)))
    this.#expect('ending leases', this.#expiryLimitOf(ttlMs), () => {
      const [key] = ledger.leased.keys
      return key && `${key}, with a TTL of ${ledger.leased.ttlOf(key)} ms, did not expire`
    })
  }

  /** A long lease expires even if no leader lasts as long as its TTL. */
  #expectExpiryDespiteElections(): void {
    const world = this.#world
    const { events, holders, ledger } = world
    if (holders.length === 0 || world.plan.limits.longLeaseMs > RESTARTS.ttlMs || world.breach !== undefined)
      return
    if (world.excuse('a guard may refuse the key', world.swarm !== undefined)) return
    let problem: string | undefined = 'a put got no response'
    holders[0]!.putLast(RESTARTS.ttlMs).then(
      () => (problem = undefined),
      (error: unknown) => (problem = `no put succeeded: ${String(error)}`),
    )
    runMicrotasks()
    if (!this.#expect('expiry despite elections', RECOVERY_MS, () => problem)) return
    for (let term = 0; term < RESTARTS.terms; term++) {
      if (this.#until(events.now + RESTARTS.termMs, () => ledger.leased.keys.length === 0)) return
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
    if (world.excuse('no session is over the budget', !isOverResponseBudget(world))) return
    this.#poll('closing idle sessions', IDLE_SESSIONS_MS, () =>
      unless(!isOverResponseBudget(world), 'the leader did not close an idle session'),
    )
  }

  /** If only the leader fails, the clients of the other nodes see no error. */
  #expectUnnoticedFailovers(): void {
    const world = this.#world
    const { events, nodes, plan } = world
    const writes = world.swarm?.sessionless
    if (writes === undefined || plan.nodes < 3) return
    const rng = Rng.of(plan.seed, 'failovers')
    for (let round = 0; round < 2; round++) {
      this.#expect('convergence', RECOVERY_MS + KEEP_UP_MS, () => {
        const stale = nodes.find(({ replica }) => replica?.isStale)
        return stale && `${stale.id} did not catch up`
      })
      this.#expectLeader()
      const leader = world.leaderNode
      if (leader === undefined || world.excuse('a node is down', !nodes.every(({ up }) => up))) return
      failLeader(world, leader, rng)
      this.#until(events.now + 4 * plan.electionMs)
      this.#expect('unnoticed failovers', KEEPALIVE_MS, () =>
        unless(writes.pending === 0, 'a write without a session got no response'),
      )
    }
    this.#expectLeader()
  }

  /** No router has lost a request. A client's own timeout would hide that. */
  #expectResponses(): void {
    const { nodes } = this.#world
    this.#expect('ending operations', RECOVERY_MS, () => {
      const stuck = nodes.find(({ requests }) => requests.size > 0)
      const [request] = stuck?.requests ?? []
      return stuck && `${stuck.id} did not finish a ${request?.method.name} request`
    })
  }

  /** A response that keeps its share of the budget would block large reads forever. */
  #expectUnusedBudgets(): void {
    const { nodes } = this.#world
    if (nodes.every(({ budget }) => budget === undefined)) return
    this.#expect('releasing budgets', RECOVERY_MS, () => {
      const leaking = nodes.find(({ budget }) => budget?.isUnused === false)
      return leaking && `${leaking.id} did not release its response budget`
    })
  }

  /** Tokens are issued, accepted, revoked and replaced on every node. */
  #expectTokens(): void {
    const world = this.#world
    const tokens = world.swarm?.tokens
    if (tokens === undefined || world.breach !== undefined) return
    world.swarm!.operator.freesAllDisks = true
    tokens.probe().catch((error: unknown) => world.threw(error))
    runMicrotasks()
    this.#expect('serving tokens', TOKENS_MS, () => (tokens.isDone ? undefined : tokens.problem))
  }

  /** After the remaining remedies, the archive and the standby reach the present, and every condition clears. */
  #expectRecovery(): void {
    const world = this.#world
    const { swarm } = world
    if (swarm === undefined) return
    swarm.operator.freesAllDisks = true
    const dueAt = world.events.now + CONDITIONS_MS
    const { operator, sites } = swarm
    this.#poll(
      'clearing conditions',
      CONDITIONS_MS,
      () => operator.findProblem(NOT_RESPONDING) ?? sites?.lag(),
    )

    // The error of an outage may stay until the next check, although the archive has caught up.
    if (world.breach !== undefined || operator.findProblem() === undefined) return
    const checkedAt = this.#healedAt + ARCHIVE_CHECK_MS / (1 - world.plan.clockDrift)
    const limitMs = Math.max(dueAt, checkedAt) - world.events.now
    this.#poll('clearing conditions', limitMs, () => operator.findProblem())
    world.excuse('the archive awaits its next check', world.events.now > dueAt)
  }

  /** Every node has the times of all revisions. */
  #expectTimes(): void {
    const world = this.#world
    if (world.swarm === undefined || world.breach !== undefined) return
    writeWithoutRecentStamp(world)
    this.#expectLeader()
    this.#expectAgreement()
    for (const { replica } of world.nodes)
      if (replica && world.times.checkTable(replica.machine)) world.countRequest('tables of times thinned')
  }

  #expectNewestLevel(): void {
    this.#expect('feature level', RECOVERY_MS, () => {
      const lower = this.#world.nodes.find(({ replica }) => replica?.machine.featureLevel !== NEWEST_LEVEL)
      return lower && `the newest level did not take effect on ${lower.id}`
    })
  }

  /** With no operations in progress, all nodes converge on the same state. */
  #expectAgreement(): void {
    const { invariants, nodes } = this.#world
    this.#expectNewestLevel()
    const hasConverged = this.#expect('convergence', RECOVERY_MS, () => {
      const behind = nodes.find(
        ({ id }) => invariants.shadows.get(id)!.machineIndex !== invariants.committedIndex,
      )
      return behind && `${behind.id} did not apply all committed entries`
    })
    if (!hasConverged) return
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
    this.#expect('serving watches', WATCH_CATCH_UP_MS, () =>
      unless(
        watchers.every(({ isUpToDate }) => isUpToDate),
        'a watcher did not receive all changes',
      ),
    )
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
      this.#expect('watches at every node', RECOVERY_MS, () =>
        unless(watch.connected || watch.isOver, `${id} did not serve a watch`),
      )
    }
  }

  #expectLinearizable(): void {
    if (this.#world.breach !== undefined) return
    this.#world.checked('linearizability')
    const problem = problemOf(this.#world.history)
    if (problem !== undefined) this.#world.broken('linearizability', problem)
  }

  #result(realMs: number): RunResult {
    const { plan, breach, trace, events, faults, history, invariants, stored } = this.#world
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
      features: plan.swarm && [...plan.swarm.features],
      ...coverageOf(this.#world, plan),
    }
  }
}

function unless(isDone: boolean, problem: string): string | undefined {
  return isDone ? undefined : problem
}
