import { KV_LIMITS, type KvLimits, type KvTuning } from '../../src/kv/limits.ts'
import type { RetentionPolicy } from '../../src/kv/history/retention.ts'
import { Rng } from './engine/rng.ts'
import type { Fault, PlannedFault } from './faults/fault.ts'
import { FIRST_ELECTIONS } from './faults/first-elections.ts'
import { FAULTS } from './faults/index.ts'
import { ROLLING_RESTART } from './faults/node.ts'
import { SELF_REPAIR_FAULTS } from './self-repair/faults.ts'
import { selfRepairPlanOf } from './self-repair/plan.ts'
import type { Settings } from './settings.ts'
import type { Feature } from './swarm/features.ts'
import type { World } from './world.ts'
import { resolveConfig } from '../../src/config/config.ts'

/** Everything that the seed determines before a run starts. */
export interface Plan extends Settings {
  readonly faults: readonly PlannedFault<World>[]
}

export interface PlanOptions {
  /** Simulates archives, standbys and restores across several clusters. Default: one cluster and its clients. */
  readonly recovery?: boolean | undefined
  /** Runs the nodes with self-repair, and also wipes and damages their disks. */
  readonly selfRepair?: boolean | undefined
  /** Turns on a random subset of all features. */
  readonly swarm?: boolean | undefined
  /** With `swarm`: turns on exactly these features. */
  readonly features?: readonly Feature[] | undefined
  /** The cluster sizes to choose from. */
  readonly nodes: readonly number[]
  /** The names of the faults to choose from. If empty, no faults are injected. */
  readonly faults: readonly string[]
  /** How long faults are injected. Default: random, at least 30 s. */
  readonly troubleMs?: number | undefined
  /** Only the faults with these numbers. Default: all. */
  readonly only?: readonly number[] | undefined
  /**
   * The mean number of new client operations per simulated second, whether or not earlier ones have completed.
   * Default: workers wait for each response, then pause for a random think time.
   */
  readonly rate?: number | undefined
  /**
   * The number of clients that hold leases. Leases require clocks that run at roughly the same rate, so these clients
   * disable clock faults; each clock gets a small drift instead. Default: none.
   */
  readonly leaseHolders?: number | undefined
  /** The number of clients that acquire locks, which use leases. Default: none. */
  readonly lockTakers?: number | undefined
  /**
   * The maximum fraction by which a clock's rate differs from virtual time when leases are used. Default: the most
   * that leases tolerate.
   */
  readonly clockDrift?: number | undefined
}

export const ALL_FAULTS: readonly string[] = [...FAULTS, FIRST_ELECTIONS, ROLLING_RESTART].map(
  ({ name }) => name,
)

export const DEFAULT_PLAN: PlanOptions = Object.freeze({ nodes: [1, 3, 5, 7], faults: ALL_FAULTS })

export const DEFAULT_SELF_REPAIR: PlanOptions = Object.freeze({
  selfRepair: true,
  nodes: [3, 5],
  faults: SELF_REPAIR_FAULTS.map(({ name }) => name),
})

type Timeouts = Pick<Settings, 'electionMs' | 'heartbeatMs'>

const { electionMs: defaultElectionMs, heartbeatMs: defaultHeartbeatMs } = resolveConfig({}).config

export const DEFAULT_TIMEOUTS: Timeouts = { electionMs: defaultElectionMs, heartbeatMs: defaultHeartbeatMs }

const SIZE_WEIGHTS: Readonly<Record<number, number>> = Object.freeze({ 1: 4, 3: 60, 5: 28, 7: 8 })

/** The minimum number of fault kinds per seed, if that many are available. */
const MIN_FAULT_KINDS = 3

/** The share of the runs that have a fault which is planned by `occasionally`. */
const OCCASIONAL_SHARE = 0.25

/** The time that the cluster has to start up before the first fault. */
const WARMUP_MS = 2500

/**
 * The number of workers per client at a fixed rate. Operations that arrive while the cluster is unavailable wait for
 * a free worker and are sent soon afterward. More workers would leave more concurrent writes than the checker can
 * order.
 */
const FIXED_RATE_WORKERS = 4

/**
 * Lease holders stop relying on a lease after nine tenths of its duration, as do leaders that serve lease reads. One
 * clock may therefore be up to a ninth faster than another, and 1.05 / 0.95 is within that limit.
 */
const CLOCK_DRIFT = 0.05

/** The fraction of a fixed rate that comes from unary clients. */
const UNARY_SHARE = 0.3

/** Derives the plan from a seed. */
export function planOf(seed: number, options: PlanOptions = DEFAULT_PLAN): Plan {
  const rng = Rng.of(seed, 'plan')
  const nodes = rng.weighted(options.nodes, (size) => SIZE_WEIGHTS[size] ?? 1)
  const heartbeatMs = rng.pick([50, 100, 100])
  const electionMs = heartbeatMs * rng.pick([4, 5, 8, 10])
  const troubleMs = Math.round(rng.between(30_000, 36_000))
  const clients = 2 + rng.below(3)
  const usualWorkers = 1 + rng.below(3)
  const thinkMs = rng.pick([40, 80, 150])
  const { rate } = options
  const unaryClients = Math.min(nodes, 3)
  const syncMs = rng.pick([0.3, 1, 4])
  const all = options.selfRepair ? SELF_REPAIR_FAULTS : FAULTS
  const faults = numbered([
    ...faultsOf(all, seed, nodes, options.troubleMs ?? troubleMs, options),
    // The swarm has a feature for this.
    ...(options.swarm
      ? []
      : occasionally(ROLLING_RESTART, seed, (options.troubleMs ?? troubleMs) / 2, options)),
    ...occasionally(FIRST_ELECTIONS, seed, 0, options),
  ])
  const leaseReads = !faults.some(({ fault }) => changesClock(fault))
  const selfRepair = options.selfRepair ? selfRepairPlanOf(seed, nodes) : undefined
  // The other modes size their quotas, links and time limits for small values and idle CPUs.
  const isPlain = faults.length > 0 && !options.swarm && !options.selfRepair && !options.recovery
  return {
    seed,
    nodes,
    heartbeatMs,
    electionMs,
    latencyMs: rng.pick([0.1, 0.3, 1, 5]),
    syncMs,
    maxSyncMs: syncMs * rng.pick([10, 50]),
    checkpointIntervalMs: rng.pick([100, 500, 1000, 5000]),
    logTailBytes: rng.pick([1024, 8 * 1024, 1024 * 1024]),
    // Usually so small that even a briefly absent node needs a snapshot.
    logKeepBytes: Rng.of(seed, 'compaction').pick([0, 0, 1024, 4096, 1024 * 1024]),
    cacheBytes: rng.pick([0, 4096, 1024 * 1024]),
    limits: { ...limitsOf(rng, options), times: timeLimitsOf(seed) },
    tuning: tuningOf(seed),
    hasLargeValues: isPlain && Rng.of(seed, 'large values').chance(0.2),
    hasGuardedPuts: isPlain && Rng.of(seed, 'guarded puts').chance(0.25),
    hasSeveralConditions: faults.length > 0 && Rng.of(seed, 'conditions').chance(0.3),
    busyShare: isPlain ? busyShareOf(seed) : 0,
    summaries: Rng.of(seed, 'summaries').pick([
      undefined,
      { smallStoreBytes: 0, recentBytes: 0, maxFraction: Infinity },
    ]),
    logBufferBytes: Rng.of(seed, 'segments').pick([1024, 4096, 4096, 32_768]),
    history: historyOf(seed),
    clients,
    workers: rate === undefined ? usualWorkers : FIXED_RATE_WORKERS,
    thinkMs,
    arrivals: rate === undefined ? undefined : ((1 - UNARY_SHARE) * rate) / clients,
    unaryClients,
    unaryThinkMs: rate === undefined ? thinkMs : (1000 * unaryClients) / (UNARY_SHARE * rate),
    timeoutMs: rng.pick([1000, 3000, 5000]),
    keys: 2 + rng.below(5),
    leaseHolders: options.leaseHolders ?? 0,
    lockTakers: options.lockTakers ?? 0,
    clockDrift: leaseReads ? (options.clockDrift ?? CLOCK_DRIFT) : 0,
    leaseReads,
    troubleMs: options.troubleMs ?? troubleMs,
    faults: faults.filter(({ number }) => options.only?.includes(number) ?? true),
    minResponses: 200,
    priorities: selfRepair?.priorities ?? new Map(),
    selfRepair,
  }
}

export function busyShareOf(seed: number): number {
  return Rng.of(seed, 'busy').chance(0.2) ? 0.9 : 0
}

/** Heartbeats and ticks dominate the run time, so only some runs have the timeouts that users have. */
export function timeoutsOf(seed: number, cheaper: Timeouts): Timeouts {
  return Rng.of(seed, 'timeouts').chance(0.15) ? DEFAULT_TIMEOUTS : cheaper
}

function hasLeases({ leaseHolders = 0, lockTakers = 0 }: PlanOptions): boolean {
  return leaseHolders + lockTakers > 0
}

function changesClock({ name }: Pick<Fault, 'name'>): boolean {
  return name.startsWith('clock-')
}

function limitsOf(rng: Rng, options: PlanOptions): KvLimits {
  const shortTtl = { minSessionTtlMs: 500, defaultSessionTtlMs: rng.pick([1000, 3000]) }
  return Object.freeze({
    ...KV_LIMITS,
    // This makes about two thirds of the holders' leases count as long. Without faults, none may be lost, so none is long.
    ...(hasLeases(options) && options.faults.length > 0 && { longLeaseMs: 2000 }),
    ...(rng.chance(0.4) && shortTtl),
    ...(rng.chance(0.15) && { maxSessions: 2 + rng.below(2) }),
  })
}

/** Most runs have a table of times that is thinned within seconds. */
function timeLimitsOf(seed: number): KvLimits['times'] {
  const rng = Rng.of(seed, 'times')
  if (rng.chance(0.3)) return KV_LIMITS.times
  return {
    spansPerPage: rng.pick([2, 3]),
    exactPages: rng.pick([2, 3]),
    pagesPerTier: rng.pick([1, 2]),
    maxTier: rng.pick([1, 2]),
  }
}

/** Usually picks rows so small and tombstones so few that cleaning runs constantly during a 30-second run. */
function tuningOf(seed: number): Omit<KvTuning, 'cacheBytes'> {
  const rng = Rng.of(seed, 'rows')
  return Object.freeze({
    rowBytes: rng.pick([1, 200, 200, 400, 400, 8 * 1024]),
    rowChanges: rng.pick([4, 5, 8, 16]),
    maxTombstones: rng.pick([0, 0, 0, 10]),
    // This makes deleting a few dozen keys behave like deleting a million in production.
    workPerTurn: rng.pick([1, 2, 5, 1500]),
    // A run has too few keys to fill a cache with current values, and too few changes to fill a block of the usual size.
    minLiveCacheShare: rng.pick([0, 0, 0.05, 2 / 3]),
    blockBytes: rng.pick([512, 1024, 16 * 1024]),
    spareRowBytes: rng.pick([0, 64 * 1024, 64 * 1024]),
    poisonsFreedMemory: true,
  })
}

function historyOf(seed: number): RetentionPolicy {
  const rng = Rng.of(seed, 'history')
  return Object.freeze({
    historyRevisions: rng.pick([5, 50, 10_000]),
    historyMs: rng.pick([1, 3000, 300_000]),
    maxHistoryBytes: rng.pick([8 * 1024, 1024 * 1024]),
  })
}

/** Plans a fault once, in some of the runs whose options allow it, and in all that allow no other. */
export function occasionally<Target>(
  fault: Fault<Target>,
  seed: number,
  latestMs: number,
  { faults }: PlanOptions,
): Omit<PlannedFault<Target>, 'number'>[] {
  const rng = Rng.of(seed, fault.name)
  if (!faults.includes(fault.name) || !(rng.chance(OCCASIONAL_SHARE) || faults.length === 1)) return []
  return [{ fault, at: rng.between(0, latestMs), durationMs: fault.durationMs, seed: rng.below(2 ** 32) }]
}

export function numbered<Target>(
  faults: readonly Omit<PlannedFault<Target>, 'number'>[],
): PlannedFault<Target>[] {
  return faults.map((fault, number) => ({ ...fault, number }))
}

/** Plans the faults of a run, chosen from those in `all` that the options allow. It ignores `only`. */
export function faultsOf<Target>(
  all: readonly Fault<Target>[],
  seed: number,
  nodes: number,
  troubleMs: number,
  options: PlanOptions,
): PlannedFault<Target>[] {
  const rng = Rng.of(seed, 'faults')
  const possible = all.filter(
    (fault) =>
      options.faults.includes(fault.name) &&
      nodes >= fault.minNodes &&
      !(hasLeases(options) && changesClock(fault)),
  )
  if (possible.length === 0) return []
  const kinds: Fault<Target>[] = []
  const wanted = Math.min(possible.length, MIN_FAULT_KINDS + rng.below(6))
  while (kinds.length < wanted) {
    const kind = rng.weighted(possible, ({ weight }) => weight)
    if (!kinds.includes(kind)) kinds.push(kind)
  }
  const gap = rng.pick([600, 1200, 2500])
  const planned: PlannedFault<Target>[] = []
  // Self-repair must also cope with faults while the cluster is being founded.
  let at = options.selfRepair && rng.chance(0.3) ? -gap / 2 : WARMUP_MS
  // Use each kind once before picking at random, so that none is left out.
  for (const first = [...kinds]; ;) {
    at += rng.exponential(gap)
    if (at >= troubleMs && first.length === 0) break
    const fault = first.shift() ?? rng.pick(kinds)
    const durationMs = rng.heavyTailed(fault.durationMs / 2, 1.5, fault.durationMs * 5)
    const when = Math.max(0, Math.min(at, troubleMs - 1))
    planned.push({ number: planned.length, fault, at: when, durationMs, seed: rng.below(2 ** 32) })
  }
  return planned
}
