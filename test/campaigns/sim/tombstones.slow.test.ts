import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DEFAULT_PLAN, planOf } from '../../../campaigns/sim/plan.ts'
import { run } from '../../../campaigns/sim/run.ts'
import { Totals } from '../../../campaigns/sim/totals.ts'

/** Without expiring keys, few runs collect enough tombstones for a pass that drops them. */
const WITH_LEASES = { ...DEFAULT_PLAN, nodes: [3], rate: 8, leaseHolders: 1 }

describe('runs with expiring keys and all faults enabled', () => {
  it('drop tombstones, and violate no rule', async () => {
    const totals = new Totals()
    for (let seed = 101; seed <= 108; seed++) {
      const result = await run(planOf(seed, WITH_LEASES))
      assert.equal(result.breach, undefined, `seed ${seed}: ${result.breach?.rule}: ${result.breach?.what}`)
      totals.add(result)
    }
    const seeds = totals.cleaning.get('tombstones dropped') ?? 0
    assert.ok(seeds >= 2, `tombstones were dropped in ${seeds} seeds`)
  })
})
