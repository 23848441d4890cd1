import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { scenarioOf } from '../../../campaigns/sim/scenario.ts'
import type { Feature } from '../../../campaigns/sim/swarm/features.ts'
import { DEFAULT_SWARM } from '../../../campaigns/sim/swarm/plan.ts'

async function assertReached(features: Feature[], nodes: number, situations: string[]): Promise<void> {
  const missing = new Set(situations)
  // Any change to the simulation changes which seeds reach a situation.
  for (let seed = 1; seed <= 40 && missing.size > 0; seed++) {
    const { breach, requests } = await scenarioOf(seed, { ...DEFAULT_SWARM, features, nodes: [nodes] }).run()
    assert.equal(breach, undefined, `seed ${seed}: ${breach?.rule}: ${breach?.what}`)
    for (const situation of Object.keys(requests)) missing.delete(situation)
  }
  assert.deepEqual([...missing], [])
}

describe('tokens in the swarm', () => {
  it('reach every situation that the checks are about, and violate no rule', () =>
    assertReached(['access-control'], 3, [
      ...['signed', 'external'].flatMap((kind) => [
        `tokens: ${kind} ones accepted`,
        `tokens: ${kind} ones replaced by a client`,
        `tokens: watches of ${kind} ones ended`,
      ]),
      ...['revokeToken', 'withdrawTokenKey', 'setPassword', "the issuer's withdrawal"].map(
        (end) => `tokens: refusals after ${end}`,
      ),
      'tokens: new leaders right after a revocation',
      'issuer: rotations with a new id',
      'issuer: rotations with the same id',
      'issuer: starts in an outage',
      'issuer: outages survived with saved keys',
      'issuer: outages survived without saved keys',
    ]))
})
