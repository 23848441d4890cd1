import assert from 'node:assert/strict'
import { it } from 'node:test'
import { defaultsOf, scenarioOf } from '../../../campaigns/sim/scenario.ts'
import { Totals } from '../../../campaigns/sim/totals.ts'

/** The campaign runs many more. In seed 23, a founder is wiped before the cluster has a feature level. */
const SEEDS = [1, 2, 23]

it('simulated clusters repair wiped and damaged disks', async () => {
  const totals = new Totals()
  for (const seed of SEEDS) {
    const result = await scenarioOf(seed, { ...defaultsOf({ selfRepair: true }), rate: 5 }).run()
    assert.equal(result.breach, undefined, `npm run campaign -- sim --self-repair --rate 5 --replay ${seed}`)
    totals.add(result)
  }
  for (const fault of ['wipe', 'damage']) assert.ok(totals.faults.has(fault), fault)
  assert.ok((totals.checksExcused.get('regaining votes') ?? 0) < totals.checksRun.get('regaining votes')!)
})
