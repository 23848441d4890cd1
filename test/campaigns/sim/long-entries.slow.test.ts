import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DEFAULT_PLAN, planOf } from '../../../campaigns/sim/plan.ts'
import { run } from '../../../campaigns/sim/run.ts'

const QUIET = {
  ...DEFAULT_PLAN,
  nodes: [3],
  faults: [],
  rate: 2,
  troubleMs: 60_000,
  leaseHolders: 4,
  lockTakers: 0,
}

describe('clients that hold leases', () => {
  it('keep them while the leader applies an entry for longer than their TTL', async () => {
    for (const seed of [1, 2, 3]) {
      const { breach } = await run(planOf(seed, QUIET))
      assert.equal(breach, undefined, `seed ${seed}: ${breach?.rule}: ${breach?.what}`)
    }
  })
})
