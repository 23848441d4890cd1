import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import type { RunResult } from '../../../campaigns/sim/run.ts'
import { scenarioOf } from '../../../campaigns/sim/scenario.ts'
import { FEATURES } from '../../../campaigns/sim/swarm/features.ts'
import { DEFAULT_SWARM, swarmPlanOf } from '../../../campaigns/sim/swarm/plan.ts'

const EVERYTHING = { ...DEFAULT_SWARM, features: FEATURES, nodes: [3] }
const GUARDS = ['conditions: disk low', 'conditions: memory low', 'refusals: permission']

describe('the swarm', () => {
  const results: RunResult[] = []
  const untripped = (): string[] =>
    GUARDS.filter((guard) => !results.some(({ traits }) => traits.includes(guard)))

  before(async () => {
    // Any change to the simulation changes which seeds trip a guard.
    for (let seed = 1; seed <= 3 || (seed <= 10 && untripped().length > 0); seed++)
      results.push(await scenarioOf(seed, EVERYTHING).run())
  })

  it('violates no rule with all features on, although guards trip', () => {
    assert.deepEqual(
      results.flatMap(({ breach }) => breach ?? []),
      [],
    )
    assert.deepEqual(untripped(), [])
  })

  it('refuses reused sequence numbers', async () => {
    let refusals = 0
    for (let seed = 1; seed <= 10 && refusals === 0; seed++) {
      const { breach, requests } = await scenarioOf(seed, { ...EVERYTHING, features: ['counters'] }).run()
      assert.equal(breach, undefined)
      refusals = requests['reused sequence numbers refused'] ?? 0
    }
    assert.ok(refusals > 0)
  })

  it('recovers writes without a session in every way', async () => {
    const options = { ...DEFAULT_SWARM, features: ['sessionless-writes' as const], nodes: [3] }
    const ways = ['followers', 'deposed leaders'].flatMap((role) => [
      `writes resent by ${role}`,
      `results from the log at ${role}`,
    ])
    const missing = new Set(['fences', 'writes forwarded by call', ...ways])
    for (let seed = 1; seed <= 30 && missing.size > 0; seed++) {
      const { breach, requests } = await scenarioOf(seed, options).run()
      assert.equal(breach, undefined)
      for (const way of Object.keys(requests)) missing.delete(way)
    }
    assert.deepEqual([...missing], [])
  })

  it('checks times with wrong clocks, idle periods and a thinned table', async () => {
    const missing = new Set(['wall clock jumps', 'writes after an idle period', 'tables of times thinned'])
    for (let seed = 1; seed <= 10 && missing.size > 0; seed++) {
      const { breach, requests } = await scenarioOf(seed, { ...EVERYTHING, features: ['standby'] }).run()
      assert.equal(breach, undefined)
      for (const what of Object.keys(requests)) missing.delete(what)
    }
    assert.deepEqual([...missing], [])
  })

  it('replays a seed exactly', async () => {
    const again = await scenarioOf(1, EVERYTHING).run(() => {})
    assert.equal(again.traceHash, results[0]!.traceHash)
  })

  it('draws every pair of features, and each without the other, within 100 seeds', () => {
    const drawn = Array.from({ length: 100 }, (_, seed) => swarmPlanOf(seed, DEFAULT_SWARM).swarm!.features)
    for (const one of FEATURES) {
      for (const other of FEATURES.filter((each) => each !== one)) {
        const seen = new Set(drawn.filter((each) => each.has(one)).map((each) => each.has(other)))
        assert.equal(seen.size, 2, `${one} and ${other}`)
      }
    }
  })
})
