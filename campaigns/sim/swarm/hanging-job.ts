import { BalsaError } from '../../../src/common/errors.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import { LatePhase } from './late-phase.ts'
import { DAY_MS } from '../../../src/common/units.ts'

const ID = `${UNTRACKED_PREFIX}hanging`
const TTL_MS = 1500

/**
 * A job whose task hangs beyond `maxHoldMs` is told to stop before another caller runs it. That caller gets its turn, and
 * the first one's call and `close` end.
 */
export function expectHangingJobReplaced(world: World): void {
  const phase = new LatePhase(world, 'scheduler')
  const rng = Rng.of(world.plan.seed, 'hanging job')
  const connect = () => createClient(phase.process, world, world.ids, rng)
  const [first, second] = [connect(), connect()]
  const fail = (what: string): void => world.broken('jobs', what)
  world.checked('a hanging job')
  const options = { ttlMs: TTL_MS, ...(rng.chance(0.5) && { lock: `${ID}-lock` }) }
  const maxHoldMs = Math.round(rng.between(1, 3 * TTL_MS))
  let signal: AbortSignal | undefined
  const hang = (lock: { readonly signal: AbortSignal }): Promise<never> => {
    signal = lock.signal
    return new Promise(() => {})
  }
  const runFirst = async (): Promise<void> => {
    await phase.retry(() =>
      first.runOnce(ID, hang, { rememberMs: DAY_MS, ...options, maxHoldMs }).catch((error: unknown) => {
        if (signal === undefined) throw error
        if (!(error instanceof BalsaError && error.reason === 'MAX_HOLD_EXCEEDED'))
          fail(`the call of a hanging job ended with ${String(error)}`)
      }),
    )
    await first.close()
  }
  const runSecond = async (): Promise<void> => {
    await phase.until(() => signal !== undefined)
    let hasRun = false
    const replace = (): void => {
      hasRun = true
      if (!signal!.aborted) fail('a job ran beside a hanging one that was not told to stop')
    }
    await phase.retry(() => second.runOnce(ID, replace, { rememberMs: DAY_MS, ...options }))
    if (!hasRun) fail('a hanging job was recorded')
    await second.close()
  }
  phase.run(async () => void (await Promise.all([runFirst(), runSecond()])), fail)
}
