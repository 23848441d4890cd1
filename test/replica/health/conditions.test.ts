import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { alarmsOf, unhealthyReason } from '../../../src/api/etcd/admin/health.ts'
import { conditionsOf, healthOf, type HealthView } from '../../../src/replica/health/conditions.ts'

const HEALTHY: HealthView = { alarm: undefined, leader: 'n2', notServing: undefined, peers: [] }
const MEMORY = { node: 'n1', limitBytes: 2 ** 28, usedRatio: 1, isLow: true }
const DAMAGED = { kind: 'alarm', cause: 'olderCopy', leftBehind: ['n3'] } as const
const BEHIND = { kind: 'behind', entries: 5 } as const

const reasonFor = (view: Partial<HealthView>, query: string): string =>
  unhealthyReason(conditionsOf({ ...HEALTHY, ...view }), new URLSearchParams(query))

describe("a node's conditions", () => {
  it('are none if it is healthy', () => {
    assert.deepEqual([conditionsOf(HEALTHY), healthOf([]), reasonFor({}, '')], [[], 'serving', ''])
  })

  it('omit the lag of a node that has no data', () => {
    const notServing = { kind: 'connected', node: 'n1', cause: 'noData' } as const
    const conditions = conditionsOf({ ...HEALTHY, notServing, notReady: BEHIND })
    assert.deepEqual(
      conditions.map(({ kind }) => kind),
      ['connected'],
    )
  })

  it('leave the health at `serving` if older clients would mistake them for an alarm', () => {
    const conditions = conditionsOf({
      ...HEALTHY,
      ...{ isOutOfSpace: true, slowWriteMs: 1500, notReady: BEHIND, isQuotaRejecting: true },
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
      reasonFor({ ...outage, alarm: DAMAGED }, '?exclude=NOSPACE&serializable=true'),
      'ALARM CORRUPT',
    )
    assert.equal(
      reasonFor({ ...outage, alarm: DAMAGED }, '?exclude=NOSPACE&exclude=CORRUPT&serializable=true'),
      '',
    )
  })
})
