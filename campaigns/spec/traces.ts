import { DEFAULT_PLAN, DEFAULT_SELF_REPAIR, type Plan, planOf } from '../sim/plan.ts'
import { run } from '../sim/run.ts'
import { Projection, TRACE_BOUNDS } from './projection.ts'
import { Recorder } from './recorder.ts'
import { describeStep, type TraceChecker } from './trace-checker.ts'

/** The steps to show before one that fails. */
const CONTEXT = 25

/** Every third seed also loses disks. An operator's mistakes may lose writes, so there are none. */
function planFor(seed: number): Plan {
  const options = seed % 3 === 0 ? DEFAULT_SELF_REPAIR : { ...DEFAULT_PLAN, nodes: [3, 5] }
  const plan = planOf(seed, { ...options, rate: 8, troubleMs: 15_000 })
  const selfRepair = plan.selfRepair && { ...plan.selfRepair, isReckless: false, mistake: undefined }
  return { ...plan, selfRepair, minResponses: 60 }
}

/** Simulates a cluster, and checks its steps. Resolves to the problem, if any. */
export async function checkSeed(
  checker: TraceChecker,
  seed: number,
  counts: Map<string, number>,
): Promise<string | undefined> {
  const plan = planFor(seed)
  const recorder = new Recorder()
  const { breach } = await run(plan, undefined, recorder)
  const keys = Array.from({ length: plan.keys }, (_, i) => `k${i}`)
  return (
    (await checkRecording(checker, recorder, keys, counts)) ?? (breach && `${breach.rule}: ${breach.what}`)
  )
}

/** @param counts is increased by the number of steps of each kind */
export async function checkRecording(
  checker: TraceChecker,
  recorder: Recorder,
  keys: readonly string[],
  counts: Map<string, number>,
): Promise<string | undefined> {
  for (const { name, isVoid } of recorder.steps) if (!isVoid) counts.set(name, (counts.get(name) ?? 0) + 1)
  if (recorder.terms.size === 0) return undefined
  for (const key of keys) {
    const { founders, lines } = new Projection(recorder, key)
    const failure = await checker.check(founders, lines)
    if (failure === undefined) continue
    const steps = lines
      .slice(Math.max(0, failure.at - CONTEXT), failure.at + 1)
      .map((line) => describeStep(line, TRACE_BOUNDS))
    return `for the key ${key}, at the last of these steps, ${failure.problem}\n  ${steps.join('\n  ')}`
  }
  return undefined
}
