import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { alarmsOf, unhealthyReason } from '../../../src/api/etcd/admin/health.ts'
import { conditionOf } from '../../../src/overview.ts'
import { conditionsOf, type HealthView } from '../../../src/replica/health/conditions.ts'

const HEALTHY: HealthView = { alarm: undefined, leader: 'n2', notServing: undefined, peers: [] }
const MEMORY = { node: 'n1', limitBytes: 2 ** 28, usedRatio: 1, isLow: true, isTooSmall: false }

const CASES: readonly (readonly [Partial<HealthView>, kind: string, alarms: string[]])[] = [
  [{ alarm: 'the state differs from that of n3' }, 'alarm', ['CORRUPT']],
  [{ leader: undefined }, 'no leader', []],
  [{ notServing: "n1 does not have the cluster's data yet" }, 'connected', []],
  [{ lowSpaceBytes: 1 }, 'disk low', ['NOSPACE']],
  [{ memory: MEMORY }, 'memory low', ['NOSPACE']],
  [
    { memory: { ...MEMORY, isLow: false, isTooSmall: true }, notServing: 'too small' },
    'memory low',
    ['NOSPACE'],
  ],
]

const reasonFor = (view: Partial<HealthView>, query: string): string =>
  unhealthyReason({ ...HEALTHY, ...view }, new URLSearchParams(query))

describe("a node's conditions", () => {
  it('are none if it is healthy', () => {
    assert.deepEqual([conditionsOf(HEALTHY), alarmsOf(HEALTHY), reasonFor({}, '')], [[], [], ''])
  })

  it("are recognized by clients, and raise etcd's alarms", () => {
    for (const [change, kind, alarms] of CASES) {
      const view = { ...HEALTHY, ...change }
      const kinds = conditionsOf(view).map((each) => [
        each.kind,
        conditionOf({ reachable: true, health: each.message }),
      ])
      assert.deepEqual([kinds, alarmsOf(view)], [[[kind, kind]], alarms])
    }
  })

  it("fail etcd's /health unless the probe excludes them", () => {
    const outage = { leader: undefined, lowSpaceBytes: 1, memory: MEMORY }
    assert.equal(reasonFor(outage, ''), 'ALARM NOSPACE')
    assert.equal(reasonFor(outage, '?exclude=NOSPACE'), 'RAFT NO LEADER')
    assert.equal(reasonFor(outage, '?exclude=NOSPACE&serializable=true'), '')
    assert.equal(
      reasonFor({ ...outage, alarm: 'damaged' }, '?exclude=NOSPACE&serializable=true'),
      'ALARM CORRUPT',
    )
    assert.equal(
      reasonFor({ ...outage, alarm: 'damaged' }, '?exclude=NOSPACE&exclude=CORRUPT&serializable=true'),
      '',
    )
  })
})
