import { resolveConfig } from '../../../src/config/config.ts'
import type { RetentionPolicy } from '../../../src/kv/history/retention.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import { MIB } from '../../../src/common/units.ts'
import { Rng } from '../engine/rng.ts'
import {
  ALL_FAULTS,
  busyShareOf,
  DEFAULT_SELF_REPAIR,
  numbered,
  type Plan,
  planOf,
  type PlanOptions,
  timeoutsOf,
} from '../plan.ts'
import { featureFaultsOf, SWARM_FAULTS } from './faults.ts'
import { FEATURES, type Feature, STANDBY_SITE, AMPLE_MEMORY } from './features.ts'
import { KV_LIMITS } from '../../../src/kv/limits.ts'

/** The default options of `npm run campaign -- sim`. */
export const DEFAULT_SWARM: PlanOptions = Object.freeze({
  swarm: true,
  nodes: [1, 3, 5],
  faults: [...new Set([...ALL_FAULTS, ...DEFAULT_SELF_REPAIR.faults, ...SWARM_FAULTS])],
})

/** Derives the plan from a seed, which also draws the features unless the options list them. */
export function swarmPlanOf(seed: number, options: PlanOptions): Plan {
  const rng = Rng.of(seed, 'swarm')
  const features = new Set(options.features ?? drawFeatures(Rng.of(seed, 'features')))
  const has = (feature: Feature): boolean => features.has(feature)
  const replicated = options.nodes.filter((size) => size >= 3)
  const selfRepair = has('self-repair') && replicated.length > 0
  if (!selfRepair) features.delete('self-repair')
  // A handover takes about ten seconds, and should happen among the other faults.
  const { troubleMs = has('slow-nodes') ? 20_000 : 13_000, only } = options
  const base = planOf(seed, {
    ...options,
    swarm: true,
    selfRepair,
    nodes: selfRepair ? replicated : options.nodes,
    troubleMs,
    only: undefined,
    rate: options.rate ?? 8,
    leaseHolders: options.leaseHolders ?? Number(has('leases')),
    lockTakers: options.lockTakers ?? (has('jobs') ? 4 : has('semaphores') ? 3 : 2 * Number(has('leases'))),
  })
  const voters = Array.from({ length: base.nodes }, (_, i) => `n${i + 1}`)
  const readReplica = has('read-replicas') ? `n${base.nodes + 1}` : undefined
  const standbyNodes = has('standby') ? rng.pick([1, 1, 3]) : 0
  const hasLeases = base.leaseHolders + base.lockTakers > 0
  const faults = [...base.faults, ...featureFaultsOf(seed, features, troubleMs, options)]
  const heartbeatMs = rng.pick([100, 250, 250, 250])
  return {
    ...base,
    ...timeoutsOf(seed, { heartbeatMs, electionMs: heartbeatMs * rng.pick([3, 4]) }),
    limits: {
      ...base.limits,
      // Heavy writers need locks whose renewals bypass the log, as they do in reality.
      ...(has('bandwidth') && { longLeaseMs: KV_LIMITS.longLeaseMs }),
      ...(has('jobs') && FEW_LEASES),
    },
    hasGuardedPuts: Rng.of(seed, 'guarded puts').chance(0.5),
    busyShare: busyShareOf(seed),
    minResponses: 60,
    history: has('history-limits') ? historyOf(rng) : defaultHistory(),
    priorities: new Map(has('priorities') ? voters.map((id) => [id, rng.below(3)]) : []),
    faults: numbered(faults).filter(({ number }) => only?.includes(number) ?? true),
    selfRepair: base.selfRepair && {
      ...base.selfRepair,
      isReckless: base.selfRepair.isReckless && rng.chance(0.2),
      mistake: undefined,
    },
    swarm: {
      features,
      readReplica,
      standbyNodes,
      taskRunners: has('jobs') ? ['t2', 't3'] : [],
      serviceCaller: has('jobs') ? 't4' : undefined,
      hasIssuer: Rng.of(seed, 'issuer').chance(0.5),
      // Tokens and the archive's retention require clocks that are in sync.
      hasSkew: !has('access-control') && !has('archive') && Rng.of(seed, 'skew').chance(0.8),
      memory: has('low-memory') ? memoryOf(rng, voters, readReplica, standbyNodes) : new Map(),
      // A lease takes as much memory as five keys.
      indexScale: Math.round(rng.between(6000, 14_000) / (hasLeases ? 2 : 1)),
      // Nobody else may delete the keys of lease holders.
      memoryRemedy: hasLeases || rng.chance(0.2) ? 'add memory' : 'delete keys',
    },
  }
}

/** More than the workload uses, but few enough for full-store.ts to use up. */
const FEW_LEASES = Object.freeze({ maxLeases: 200, reservedLeases: 20, lockLeases: 16 })

/** The density varies too: a feature can hide a fault of another, and some faults need many features. */
function drawFeatures(rng: Rng): Feature[] {
  const density = rng.pick([0.25, 0.4, 0.4, 0.7])
  const drawn = FEATURES.filter(() => rng.chance(density))
  // Leases rule out clock faults and the deletion of all keys, so jobs join only the runs that have leases anyway.
  const hasLeases = drawn.includes('leases') || drawn.includes('semaphores')
  return drawn.filter((feature) => feature !== 'jobs' || hasLeases)
}

function defaultHistory(): RetentionPolicy {
  const { historyRevisions, historyMs, maxHistoryBytes } = resolveConfig({}).config
  return { historyRevisions, historyMs, maxHistoryBytes }
}

function historyOf(rng: Rng): RetentionPolicy {
  return {
    historyRevisions: rng.pick([5, 50, Infinity]),
    historyMs: rng.pick([1, 3000]),
    maxHistoryBytes: rng.pick([512, 2048, MIB]),
  }
}

function memoryOf(
  rng: Rng,
  voters: readonly NodeId[],
  readReplica: NodeId | undefined,
  standbyNodes: number,
): Map<NodeId, number> {
  const [small, usual] = [192 * MIB, 256 * MIB]
  const isUniform = rng.chance(0.6)
  const memory = new Map(
    voters.map((id) => [id, isUniform ? usual : rng.pick([usual, 320 * MIB, AMPLE_MEMORY])]),
  )
  if (readReplica !== undefined) memory.set(readReplica, rng.pick([small, small, usual]))
  const standby = rng.pick([small, usual, usual, usual])
  for (let i = 1; i <= standbyNodes; i++) memory.set(`${STANDBY_SITE}${i}`, standby)
  return memory
}
