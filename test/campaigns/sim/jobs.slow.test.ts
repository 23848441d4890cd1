import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PlanOptions } from '../../../campaigns/sim/plan.ts'
import { scenarioOf } from '../../../campaigns/sim/scenario.ts'

/** The task runners bring their own faults, and a single node is the cheapest. */
const JOBS: PlanOptions = {
  swarm: true,
  nodes: [1],
  faults: [],
  features: ['jobs', 'semaphores', 'quotas', 'access-control'],
}

const SITUATIONS = [
  ...['jobs recorded', 'jobs recorded forever', 'jobs skipped', 'records expired'],
  ...['jobs under a named lock', 'tasks threw', 'terms', 'mirrors', 'mirror waits', 'skips counted'],
  ...['plain', 'abortable', 'marking'].map((style) => `${style} tasks finished despite an abort`),
  ...['TaskStoppedError', 'LockLostError', 'JobNotRecordedError', 'waits ended INVALID_ARGUMENT'],
  ...['tasks lost TIMEOUT', 'tasks lost UNAUTHENTICATED', 'tasks lost PERMISSION_DENIED'],
  ...['clients closed', 'pauses', 'outages', 'quotas filled', 'dead holders checked against their bound'],
  ...['service locks', 'service jobs run', 'service jobs done', 'service jobs busy', 'service retries'],
]

describe('jobs in the swarm', () => {
  it('reach every situation that the checks are about, and violate no rule', async () => {
    const missing = new Set(SITUATIONS)
    // Any change to the simulation changes which seeds reach a situation.
    for (let seed = 1; seed <= 40 && missing.size > 0; seed++) {
      const { breach, turns } = await scenarioOf(seed, JOBS).run()
      assert.equal(breach, undefined, `seed ${seed}: ${breach?.rule}: ${breach?.what}`)
      for (const situation of Object.keys(turns)) missing.delete(situation)
    }
    assert.deepEqual([...missing], [])
  })

  it('replay exactly', async () => {
    const [first, second] = [await scenarioOf(1, JOBS).run(), await scenarioOf(1, JOBS).run(() => {})]
    assert.equal(second.traceHash, first.traceHash)
  })
})
