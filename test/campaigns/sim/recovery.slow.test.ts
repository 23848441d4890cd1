import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import type { RunResult } from '../../../campaigns/sim/run.ts'
import { defaultsOf, scenarioOf } from '../../../campaigns/sim/scenario.ts'
import { Totals } from '../../../campaigns/sim/totals.ts'

/**
 * The campaign runs many more. In seed 11, wall clocks jump. In seed 845810412, the archive loses events at the revision
 * of its newest base, a compaction follows a segment whose acknowledgment was lost, and another waits for an archive
 * that needs a new base first.
 */
const SEEDS = [1, 2, 3, 4, 11, 845810412]
const OPTIONS = defaultsOf({ recovery: true })

describe('the recovery simulation', () => {
  const results: RunResult[] = []

  before(async () => {
    for (const seed of SEEDS) results.push(await scenarioOf(seed, OPTIONS).run())
  })

  it('violates no rule', () => {
    const broken = results.flatMap(({ seed, breach }) =>
      breach ? [`${breach.rule}: ${breach.what}\n  npm run campaign -- sim --recovery --replay ${seed}`] : [],
    )
    assert.deepEqual(broken, [])
  })

  it('exercises archives, encryption, standbys, promotions and restores', () => {
    const totals = new Totals()
    for (const result of results) totals.add(result)
    const expected = [
      'archive: moments rebuilt',
      'archive: complete at the end',
      'encryption: rotated',
      'encryption: missing keys reported',
      'standby: replays',
      'standby: times kept',
      'restores: times kept',
      'operator: promote',
      'operator: restore an archive',
      'clients: lease ids',
      'clocks: times found without a warning',
      'clocks: steadily ahead at the leader',
    ]
    assert.deepEqual(
      expected.filter((what) => !totals.recovery.has(what)),
      [],
    )
  })

  it('replays a seed exactly, with or without a trace', async () => {
    const { seed, traceHash, recovery } = results[0]!
    const again = await scenarioOf(seed, OPTIONS).run(() => {})
    assert.deepEqual([again.traceHash, again.recovery], [traceHash, recovery])
  })
})
