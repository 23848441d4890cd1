import { fewest } from '../../test/support/fewest.ts'
import type { PlannedFault } from './faults/fault.ts'
import type { PlanOptions } from './plan.ts'
import { scenarioOf } from './scenario.ts'
import type { Breach } from './stage.ts'

/** A run that still violates the same rule, with fewer faults. */
export interface ShrinkResult {
  readonly options: PlanOptions
  readonly breach: Breach
  readonly faults: readonly PlannedFault<never>[]
  /** The number of runs that shrinking took. */
  readonly runs: number
}

/**
 * Shrinks a failing run: ends it right after the violation, and removes every fault, or group of faults, that is not
 * needed to reproduce it. Returns undefined if the seed does not fail.
 *
 * @param onProgress receives progress messages
 * @param breachIn runs the seed with the given options
 */
export async function shrink(
  seed: number,
  options: PlanOptions,
  onProgress: (message: string) => void,
  breachIn = async (tried: PlanOptions) => (await scenarioOf(seed, tried).run()).breach,
): Promise<ShrinkResult | undefined> {
  let runs = 0
  const breachOf = (tried: PlanOptions): Promise<Breach | undefined> => {
    runs++
    return breachIn(tried)
  }
  const first = await breachOf(options)
  if (first === undefined) return undefined
  let breach = first
  let best: PlanOptions = {
    ...options,
    only: scenarioOf(seed, options).plan.faults.map(({ number }) => number),
  }
  const attempt = async (tried: PlanOptions): Promise<boolean> => {
    const found = await breachOf(tried)
    if (found?.rule !== first.rule) return false
    breach = found
    best = tried
    onProgress(
      `${tried.only!.length} faults, ${Math.round(tried.troubleMs ?? 0) / 1000} s: still violates ${found.rule}`,
    )
    return true
  }
  const troubleMs = Math.ceil(Math.min(scenarioOf(seed, options).plan.troubleMs, breach.at + 1))
  await attempt({
    ...best,
    troubleMs,
    only: scenarioOf(seed, best)
      .plan.faults.filter(({ at }) => at <= breach.at)
      .map(({ number }) => number),
  })
  await fewest(best.only!, (only) => attempt({ ...best, only }))
  return { options: best, breach, faults: scenarioOf(seed, best).plan.faults, runs }
}
