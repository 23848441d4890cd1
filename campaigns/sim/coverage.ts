import type { Check, Excuse } from './checks.ts'
import { DEFAULT_TIMEOUTS } from './plan.ts'
import type { Settings } from './settings.ts'
import type { Stage } from './stage.ts'

/** What a run has checked, and under which conditions. */
export interface Coverage {
  readonly checksRun: readonly Check[]
  readonly excuses: readonly Excuse[]
  /** See `Stage.traits`. */
  readonly traits: readonly string[]
}

export function coverageOf(stage: Stage, plan: Settings): Coverage {
  const { electionMs, heartbeatMs } = DEFAULT_TIMEOUTS
  const planned = Object.entries({
    'settings: default timeouts': plan.electionMs === electionMs && plan.heartbeatMs === heartbeatMs,
    'settings: a busy CPU': plan.busyShare,
    'settings: guarded puts': plan.hasGuardedPuts,
    'settings: several conditions': plan.hasSeveralConditions,
  })
  return {
    checksRun: [...stage.checksRun],
    excuses: [...stage.excuses],
    traits: [...stage.traits, ...planned.flatMap(([trait, isOn]) => (isOn ? [trait] : []))],
  }
}
