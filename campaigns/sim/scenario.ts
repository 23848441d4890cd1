import type { PlannedFault } from './faults/fault.ts'
import { DEFAULT_PLAN, DEFAULT_SELF_REPAIR, type Plan, planOf, type PlanOptions } from './plan.ts'
import { DEFAULT_RECOVERY, recoveryPlanOf } from './recovery/plan.ts'
import { runRecovery } from './recovery/run.ts'
import { run, type RunResult } from './run.ts'
import type { TraceLine } from './trace.ts'
import { DEFAULT_SWARM, swarmPlanOf } from './swarm/plan.ts'

/** One seed of any of the simulations. */
export interface Scenario {
  readonly plan: Pick<Plan, 'swarm' | 'troubleMs'> & { readonly faults: readonly PlannedFault<never>[] }
  run(write?: (line: TraceLine) => void): Promise<RunResult>
}

/** Derives the scenario from a seed. */
export function scenarioOf(seed: number, options: PlanOptions): Scenario {
  if (options.recovery) {
    const plan = recoveryPlanOf(seed, options)
    return { plan, run: (write) => runRecovery(plan, write) }
  }
  const plan = (options.swarm ? swarmPlanOf : planOf)(seed, options)
  return { plan, run: (write) => run(plan, write) }
}

/** The default options of a simulation. */
export function defaultsOf({
  recovery,
  selfRepair,
  swarm,
}: Pick<PlanOptions, 'recovery' | 'selfRepair' | 'swarm'>): PlanOptions {
  if (swarm) return DEFAULT_SWARM
  return recovery ? DEFAULT_RECOVERY : selfRepair ? DEFAULT_SELF_REPAIR : DEFAULT_PLAN
}
