import { BalsaError } from '../../../src/common/errors.ts'
import { DAY_MS } from '../../../src/common/units.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import { LatePhase, STEP_MS } from './late-phase.ts'

const ID = `${UNTRACKED_PREFIX}scheduled`

/** A scheduler makes each call only once. If that falls into an outage of several timeouts, the job runs afterward. */
export function expectJobAfterOutage(world: World): void {
  const phase = new LatePhase(world, 'cron')
  const { network, plan } = world
  const rng = Rng.of(plan.seed, 'job in an outage')
  const client = createClient(phase.process, world, world.ids, rng)
  const fail = (what: string): void => world.broken('jobs', what)
  const links = world.ids.flatMap((id): [string, string][] => [
    ['cron', id],
    [id, 'cron'],
  ])
  world.checked('a job in an outage')
  phase.run(async () => {
    await phase.retry(() => client.get(ID))
    const outageMs = plan.timeoutMs * rng.between(1.1, 2.5)
    phase.begin('a job in an outage', outageMs + STEP_MS)
    for (const link of links) network.block(...link)
    world.events.after(outageMs, () => links.forEach((link) => network.unblock(...link)))
    let runs = 0
    const ending = await client
      .runOnce(ID, () => runs++, { rememberMs: DAY_MS })
      .catch((error: unknown) => error)
    // The cluster may still refuse the job, for a quota or for lack of memory.
    const isRefused = ending instanceof BalsaError && ending.code === 'RESOURCE_EXHAUSTED'
    if (runs !== 1 && !isRefused) fail(`a job that was due in an outage ran ${runs} times: ${String(ending)}`)
    await client.close()
  }, fail)
}
