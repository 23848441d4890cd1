import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { alarmsOf, unhealthyReason } from '../../../src/api/etcd/admin/health.ts'
import { conditionOf } from '../../../src/health/problems.ts'
import { conditionsOf, healthOf, type HealthView } from '../../../src/replica/health/conditions.ts'

const HEALTHY: HealthView = { alarm: undefined, leader: 'n2', notServing: undefined, peers: [] }
const MEMORY = { node: 'n1', limitBytes: 2 ** 28, usedRatio: 1, isLow: true }

const CASES: readonly (readonly [Partial<HealthView>, kind: string, alarms: string[]])[] = [
  [{ alarm: 'the state differs from that of n3' }, 'alarm', ['CORRUPT']],
  [{ alarm: 'two clusters: another runs on n3' }, 'two clusters', ['CORRUPT']],
  [{ leader: undefined }, 'no leader', []],
  [{ notServing: "n1 does not have the cluster's data yet" }, 'connected', []],
  [{ lowSpaceBytes: 1 }, 'disk low', ['NOSPACE']],
  [{ memory: MEMORY }, 'memory low', ['NOSPACE']],
]

const reasonFor = (view: Partial<HealthView>, query: string): string =>
  unhealthyReason(conditionsOf({ ...HEALTHY, ...view }), new URLSearchParams(query))

describe("a node's conditions", () => {
  it('are none if it is healthy', () => {
    assert.deepEqual([conditionsOf(HEALTHY), healthOf([]), reasonFor({}, '')], [[], 'serving', ''])
  })

  it("are recognized by clients, and raise etcd's alarms", () => {
    for (const [change, kind, alarms] of CASES) {
      const conditions = conditionsOf({ ...HEALTHY, ...change })
      const recognized = conditionOf({ reachable: true, health: healthOf(conditions) })
      assert.deepEqual(
        [conditions.map((each) => each.kind), recognized, alarmsOf(conditions)],
        [[kind], kind, alarms],
      )
    }
  })

  it('leave the health at `serving` if older clients would mistake them for an alarm', () => {
    const conditions = conditionsOf({
      ...HEALTHY,
      ...{ isOutOfSpace: true, slowWriteMs: 1500, catchingUp: 'catching up', isQuotaRejecting: true },
      ...{ rateLimited: 'ann', certificates: [{ warning: 'expires' }, { warning: '' }] },
    })
    assert.deepEqual(
      conditions.map(({ kind }) => kind),
      ['no writes', 'disk slow', 'behind', 'quota', 'rate limit', 'certificate'],
    )
    assert.deepEqual([healthOf(conditions), alarmsOf(conditions)], ['serving', ['NOSPACE']])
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
