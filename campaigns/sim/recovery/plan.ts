import { KV_LIMITS } from '../../../src/kv/limits.ts'
import { Rng } from '../engine/rng.ts'
import type { Fault } from '../faults/fault.ts'
import { MACHINE_FAULTS } from '../faults/index.ts'
import { faultsOf, type Plan, type PlannedFault, planOf, type PlanOptions } from '../plan.ts'
import type { Cluster } from './cluster.ts'
import { LAGGING_SUCCESSOR, TARGET_FAULTS } from './target.ts'

/**
 * The sites where clusters run. A cluster replaces the previous one at its site, with the same members and addresses.
 */
export const SITES: readonly string[] = Object.freeze(['east', 'west', 'north'])

const FAULTS: readonly Fault<Cluster>[] = Object.freeze([...MACHINE_FAULTS, ...TARGET_FAULTS])

/** The options of `npm run campaign -- sim --recovery`. */
export const DEFAULT_RECOVERY: PlanOptions = Object.freeze({
  recovery: true,
  nodes: [1, 3],
  faults: FAULTS.map(({ name }) => name),
})

/** What the seed determines before a recovery run starts. The operator chooses its actions during the run. */
export interface RecoveryPlan extends Omit<Plan, 'faults'> {
  readonly faults: readonly PlannedFault<Cluster>[]
  /** The number of nodes at each site. */
  readonly sizes: ReadonlyMap<string, number>
  /** The wall-clock time at the start, in milliseconds since the Unix epoch. */
  readonly epochMs: number
  /** Client operations per simulated second, for each application. */
  readonly rate: number
  readonly lagMs: number
  readonly keepMs: number
  /** If true, the first site stands in for etcd: it cannot prove its identity, and can be rewound. */
  readonly isEtcd: boolean
  /** Clusters created before this time include nodes on the previous release. */
  readonly oldUntilMs: number
  /** If true, the operator turns encryption on and off and rotates keys, and the target damages some objects. */
  readonly encrypts: boolean
}

/** Derives the plan from a seed. */
export function recoveryPlanOf(seed: number, options: PlanOptions): RecoveryPlan {
  const rng = Rng.of(seed, 'recovery')
  const { troubleMs = 14_000, only } = options
  const base = planOf(seed, { ...options, faults: [], troubleMs })
  const sizes = new Map(SITES.map((site) => [site, rng.pick(options.nodes)]))
  const nodes = Math.max(...sizes.values())
  const faults = faultsOf([...FAULTS, LAGGING_SUCCESSOR], seed, nodes, troubleMs, options)
  return {
    ...base,
    nodes,
    sizes,
    faults: faults.filter(({ number }) => only?.includes(number) ?? true),
    // Heartbeats and ticks would otherwise dominate the run time.
    heartbeatMs: 250,
    electionMs: 750,
    checkpointIntervalMs: rng.pick([500, 2000, 5000]),
    cacheBytes: rng.pick([0, 4096]),
    timeoutMs: rng.pick([1000, 3000]),
    limits: { ...KV_LIMITS, ...(rng.chance(0.15) && { maxUnarchivedEvents: 4 }) },
    history: {
      historyRevisions: rng.pick([5, 30, 10_000]),
      historyMs: rng.pick([1, 3000]),
      maxHistoryBytes: rng.pick([2048, 1024 * 1024, 1024 * 1024]),
    },
    // Segments are merged once their minute or hour has passed, so make one end during the run.
    epochMs: Date.UTC(2026, 5, 1, 12, rng.below(2)) - rng.below(troubleMs),
    rate: options.rate ?? 5,
    lagMs: rng.pick([200, 400, 1000]),
    keepMs: rng.pick([2000, 6000, 86_400_000]),
    isEtcd: rng.chance(0.15),
    oldUntilMs: rng.chance(0.15) ? rng.between(3000, troubleMs) : 0,
    encrypts: seed % 5 >= 3,
  }
}
