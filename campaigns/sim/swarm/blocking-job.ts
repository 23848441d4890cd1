import { JobNotRecordedError } from '../../../src/common/errors.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import { LatePhase } from './late-phase.ts'
import { DAY_MS } from '../../../src/common/units.ts'

const ID = `${UNTRACKED_PREFIX}migration`
const TTL_MS = 1000

/** A migration that blocks its process for longer than the TTL runs once, however often the application retries. */
export function expectBlockingJobOnce(world: World): void {
  const phase = new LatePhase(world, 'migrator')
  const { process } = phase
  const rng = Rng.of(world.plan.seed, 'blocking job')
  const client = createClient(process, world, world.ids, rng)
  const fail = (what: string): void => world.broken('jobs', what)
  world.checked('a blocking job')
  let mayRun = true
  const migrate = async (): Promise<void> => {
    if (!mayRun) fail('a migration that blocked its process ran twice')
    mayRun = false
    process.pause()
    world.events.after(TTL_MS * rng.between(1, 2.5), () => process.resume())
    await process.sleep(3 * TTL_MS)
  }
  const start = (): Promise<unknown> =>
    client.runOnce(ID, migrate, { rememberMs: DAY_MS, ttlMs: TTL_MS }).catch((error: unknown) => {
      // Only this error tells the application that its job may run again.
      mayRun ||= error instanceof JobNotRecordedError
      throw error
    })
  phase.run(() => phase.retry(start).then(() => client.close()), fail)
}
