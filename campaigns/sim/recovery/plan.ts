import { KV_LIMITS } from '../../../src/kv/limits.ts'
import { Rng } from '../engine/rng.ts'
import type { Fault, PlannedFault } from '../faults/fault.ts'
import { MACHINE_FAULTS } from '../faults/index.ts'
import { ROLLING_RESTART } from '../faults/node.ts'
import { faultsOf, numbered, occasionally, planOf, type PlanOptions, timeoutsOf } from '../plan.ts'
import type { Cluster } from './cluster.ts'
import { SITES, type RecoverySettings } from './settings.ts'
import { TARGET_FAULTS, LAGGING_SUCCESSOR } from './target-faults.ts'

const FAULTS: readonly Fault<Cluster>[] = Object.freeze([...MACHINE_FAULTS, ...TARGET_FAULTS])

/** The options of `npm run campaign -- sim --recovery`. */
export const DEFAULT_RECOVERY: PlanOptions = Object.freeze({
  recovery: true,
  nodes: [1, 3],
  faults: [...FAULTS, ROLLING_RESTART].map(({ name }) => name),
})

/** What the seed determines before a recovery run starts. The operator chooses its actions during the run. */
export interface RecoveryPlan extends RecoverySettings {
  readonly faults: readonly PlannedFault<Cluster>[]
}

/** Derives the plan from a seed. */
export function recoveryPlanOf(seed: number, options: PlanOptions): RecoveryPlan {
  const rng = Rng.of(seed, 'recovery')
  const { troubleMs = 14_000, only } = options
  const base = planOf(seed, { ...options, faults: [], troubleMs })
  const changesMachines = seed % 3 === 0
  const sizeOf = (): number => (changesMachines ? Math.max(...options.nodes) : rng.pick(options.nodes))
  const sizes = new Map(SITES.map((site) => [site, sizeOf()]))
  const nodes = Math.max(...sizes.values())
  const faults = numbered([
    ...faultsOf([...FAULTS, LAGGING_SUCCESSOR], seed, nodes, troubleMs, options),
    ...occasionally(ROLLING_RESTART, seed, troubleMs, options),
  ])
  return {
    ...base,
    nodes,
    sizes,
    faults: faults.filter(({ number }) => only?.includes(number) ?? true),
    ...timeoutsOf(seed, { heartbeatMs: 250, electionMs: 750 }),
    checkpointIntervalMs: rng.pick([500, 2000, 5000]),
    cacheBytes: rng.pick([0, 4096]),
    timeoutMs: rng.pick([1000, 3000]),
    limits: { ...KV_LIMITS, times: base.limits.times, ...(rng.chance(0.15) && { maxUnarchivedEvents: 4 }) },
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
    encrypts: seed % 5 >= 3,
    changesMachines,
  }
}
