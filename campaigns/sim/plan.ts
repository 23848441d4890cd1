import { KV_LIMITS, type KvLimits, type KvTuning } from '../../src/kv/limits.ts'
import type { RetentionPolicy } from '../../src/kv/history/retention.ts'
import type { NodeId } from '../../src/raft/types.ts'
import { Dice } from './engine/dice.ts'
import type { Fault } from './faults/fault.ts'
import { FAULTS } from './faults/index.ts'
import type { World } from './world.ts'

/** One thing that will go wrong. */
export interface PlannedFault<Target = World> {
  /** Its place in the whole plan; a shrunk plan keeps the places. */
  readonly number: number
  readonly fault: Fault<Target>
  readonly at: number
  readonly lastsMs: number
  readonly seed: number
}

/** Everything about a run that its seed decides before it begins. Times in milliseconds of virtual time. */
export interface Plan {
  readonly seed: number
  readonly nodes: number
  readonly heartbeatMs: number
  readonly electionMs: number
  readonly latencyMs: number
  readonly syncMs: number
  readonly slowestSyncMs: number
  readonly checkpointIntervalMs: number
  readonly logTailBytes: number
  readonly logKeepBytes: number
  readonly cacheBytes: number
  readonly limits: KvLimits
  readonly tuning: Omit<KvTuning, 'cacheBytes'>
  readonly history: RetentionPolicy
  readonly clients: number
  /** Operations under way at a time, of each client. */
  readonly workers: number
  /** How long a worker waits after each operation, on average: it asks for less while the cluster is in trouble. */
  readonly thinkMs: number
  /** Instead, how many operations a second come up at each client, on average, whatever became of those before. */
  readonly arrivals: number | undefined
  /** Clients that stay on one node, and make unary calls. */
  readonly unaryClients: number
  /** The average time between two operations of each of them, while all is well. */
  readonly unaryThinkMs: number
  readonly timeoutMs: number
  readonly keys: number
  /** Clients that hold leases. */
  readonly leaseHolders: number
  /** Clients that take locks. */
  readonly lockTakers: number
  /** The speed of each clock differs from that of time by up to this part. */
  readonly clockDrift: number
  /** Clients also read under the leader's lease, and expect the same of it as of any other read. */
  readonly leaseReads: boolean
  /** Until when things go wrong. */
  readonly troubleMs: number
  readonly faults: readonly PlannedFault[]
  /** The nodes that begin with an older release, with the times at which they are upgraded. */
  readonly upgrades: ReadonlyMap<NodeId, number>
}

export interface PlanOptions {
  /** Simulates archives, standbys and restores across several clusters. Default: one cluster and its clients. */
  readonly recovery?: boolean | undefined
  /** How many nodes a cluster may have. */
  readonly nodes: readonly number[]
  /** The names of the faults to choose from; empty: none. */
  readonly faults: readonly string[]
  /** Default: at random, 30 s at the least. */
  readonly troubleMs?: number | undefined
  /** Only the faults with these numbers. Default: all. */
  readonly only?: readonly number[] | undefined
  /**
   * How many client operations come up in a simulated second, on average, whether those before were answered or not.
   * Default: workers wait for their answers, and think for a while that is drawn.
   */
  readonly rate?: number | undefined
  /**
   * How many clients hold leases. Leases rely on clocks that go about equally fast. So with such clients, no fault changes a clock:
   * each has a small drift instead. Default: none.
   */
  readonly leaseHolders?: number | undefined
  /** How many clients take locks, which have leases. Default: none. */
  readonly lockTakers?: number | undefined
  /**
   * The speed of each clock differs from that of time by up to this part, where leases are used. Default: as much as they
   * allow.
   */
  readonly clockDrift?: number | undefined
}

export const ALL_FAULTS: readonly string[] = FAULTS.map(({ name }) => name)

export const DEFAULT_PLAN: PlanOptions = Object.freeze({ nodes: [1, 3, 5, 7], faults: ALL_FAULTS })

const SIZE_WEIGHTS: Readonly<Record<number, number>> = Object.freeze({ 1: 4, 3: 60, 5: 28, 7: 8 })

/** No seed has fewer kinds of fault than this, where there are as many to choose from. */
const LEAST_KINDS = 3

/** Before the first fault the cluster has this long to come up. */
const CALM_MS = 2500

/**
 * At a fixed rate each client has so many workers: what comes up while the cluster is in trouble waits for one, and
 * is asked soon after. More would leave more writes open at once than the checker can put in order.
 */
const WORKERS_AT_A_RATE = 4

/**
 * Holders of leases stop after nine tenths of the time, and so do leaders that read under theirs. So one clock may be faster
 * than another by a ninth: 1.05 / 0.95 is less.
 */
const CLOCK_DRIFT = 0.05

/** The part of a fixed rate that comes from unary clients. */
const UNARY_SHARE = 0.3

/** What the seed stands for. */
export function planOf(seed: number, options: PlanOptions = DEFAULT_PLAN): Plan {
  const dice = Dice.of(seed, 'plan')
  const nodes = dice.weighted(options.nodes, (size) => SIZE_WEIGHTS[size] ?? 1)
  const heartbeatMs = dice.pick([50, 100, 100])
  const electionMs = heartbeatMs * dice.pick([4, 5, 8, 10])
  const troubleMs = Math.round(dice.between(30_000, 36_000))
  const clients = 2 + dice.below(3)
  const usualWorkers = 1 + dice.below(3)
  const thinkMs = dice.pick([40, 80, 150])
  const { rate } = options
  const unaryClients = Math.min(nodes, 3)
  const syncMs = dice.pick([0.3, 1, 4])
  const faults = faultsOf(FAULTS, seed, nodes, options.troubleMs ?? troubleMs, options)
  const leaseReads = !faults.some(({ fault }) => changesClock(fault))
  return {
    seed,
    nodes,
    heartbeatMs,
    electionMs,
    latencyMs: dice.pick([0.1, 0.3, 1, 5]),
    syncMs,
    slowestSyncMs: syncMs * dice.pick([10, 50]),
    checkpointIntervalMs: dice.pick([100, 500, 1000, 5000]),
    logTailBytes: dice.pick([1024, 8 * 1024, 1024 * 1024]),
    // Mostly so little that who was away for a moment needs a snapshot.
    logKeepBytes: Dice.of(seed, 'compaction').pick([0, 0, 1024, 4096, 1024 * 1024]),
    cacheBytes: dice.pick([0, 4096, 1024 * 1024]),
    limits: limitsOf(dice, options),
    tuning: tuningOf(seed),
    history: historyOf(seed),
    clients,
    workers: rate === undefined ? usualWorkers : WORKERS_AT_A_RATE,
    thinkMs,
    arrivals: rate === undefined ? undefined : ((1 - UNARY_SHARE) * rate) / clients,
    unaryClients,
    unaryThinkMs: rate === undefined ? thinkMs : (1000 * unaryClients) / (UNARY_SHARE * rate),
    timeoutMs: dice.pick([1000, 3000, 5000]),
    keys: 2 + dice.below(5),
    leaseHolders: options.leaseHolders ?? 0,
    lockTakers: options.lockTakers ?? 0,
    clockDrift: leaseReads ? (options.clockDrift ?? CLOCK_DRIFT) : 0,
    leaseReads,
    troubleMs: options.troubleMs ?? troubleMs,
    faults: faults.filter(({ number }) => options.only?.includes(number) ?? true),
    upgrades:
      options.faults.length === 0 ? new Map() : upgradesOf(seed, nodes, options.troubleMs ?? troubleMs),
  }
}

/** How fast the clock of a machine goes while nothing is wrong with it. */
export function clockRateOf(
  { seed, clockDrift }: Pick<Plan, 'clockDrift' | 'seed'>,
  machine: string,
): number {
  return clockDrift === 0 ? 1 : Dice.of(seed, `clock ${machine}`).between(1 - clockDrift, 1 + clockDrift)
}

function hasLeases({ leaseHolders = 0, lockTakers = 0 }: PlanOptions): boolean {
  return leaseHolders + lockTakers > 0
}

function changesClock({ name }: Pick<Fault, 'name'>): boolean {
  return name.startsWith('clock-')
}

function limitsOf(dice: Dice, options: PlanOptions): KvLimits {
  const shortTtl = { minSessionTtlMs: 500, defaultSessionTtlMs: dice.pick([1000, 3000]) }
  return Object.freeze({
    ...KV_LIMITS,
    // So about two thirds of the holders' leases are long.
    ...(hasLeases(options) && { longLeaseMs: 2000 }),
    ...(dice.chance(0.4) && shortTtl),
    ...(dice.chance(0.15) && { maxSessions: 2 + dice.below(2) }),
  })
}

/** In some runs the cluster is upgraded, node after node in any order. */
function upgradesOf(seed: number, nodes: number, troubleMs: number): ReadonlyMap<NodeId, number> {
  const dice = Dice.of(seed, 'upgrades')
  if (!dice.chance(0.2)) return new Map()
  const ids = Array.from({ length: nodes }, (_, i) => `n${i + 1}`).filter(() => dice.chance(0.7))
  return new Map(ids.map((id) => [id, dice.between(0, troubleMs)]))
}

/** Mostly so small rows and so few guards that a run of half a minute cleans all the time. */
function tuningOf(seed: number): Omit<KvTuning, 'cacheBytes'> {
  const dice = Dice.of(seed, 'rows')
  return Object.freeze({
    rowBytes: dice.pick([1, 200, 200, 400, 400, 8 * 1024]),
    rowChanges: dice.pick([4, 5, 8, 16]),
    maxTombstones: dice.pick([0, 0, 0, 10]),
    // So the few dozen keys of a deletion are as many as a million in practice.
    deletionsPerTurn: dice.pick([1, 1, 3, 1000]),
  })
}

function historyOf(seed: number): RetentionPolicy {
  const dice = Dice.of(seed, 'history')
  return Object.freeze({
    historyRevisions: dice.pick([5, 50, 10_000]),
    historyMs: dice.pick([1, 3000, 300_000]),
    maxHistoryBytes: dice.pick([8 * 1024, 1024 * 1024]),
  })
}

/** Plans the faults of a run, chosen from those in `all` that the options allow. It ignores `only`. */
export function faultsOf<Target>(
  all: readonly Fault<Target>[],
  seed: number,
  nodes: number,
  troubleMs: number,
  options: PlanOptions,
): PlannedFault<Target>[] {
  const dice = Dice.of(seed, 'faults')
  const possible = all.filter(
    (fault) =>
      options.faults.includes(fault.name) &&
      nodes >= fault.leastNodes &&
      !(hasLeases(options) && changesClock(fault)),
  )
  if (possible.length === 0) return []
  const kinds: Fault<Target>[] = []
  const wanted = Math.min(possible.length, LEAST_KINDS + dice.below(6))
  while (kinds.length < wanted) {
    const kind = dice.weighted(possible, ({ weight }) => weight)
    if (!kinds.includes(kind)) kinds.push(kind)
  }
  const gap = dice.pick([600, 1200, 2500])
  const planned: PlannedFault<Target>[] = []
  let at = CALM_MS
  // Each kind once before chance decides, so that none of them is left out.
  for (const first = [...kinds]; ;) {
    at += dice.exponential(gap)
    if (at >= troubleMs && first.length === 0) break
    const fault = first.shift() ?? dice.pick(kinds)
    const lastsMs = dice.heavyTailed(fault.lastsMs / 2, 1.5, fault.lastsMs * 5)
    const when = Math.min(at, troubleMs - 1)
    planned.push({ number: planned.length, fault, at: when, lastsMs, seed: dice.below(2 ** 32) })
  }
  return planned
}
