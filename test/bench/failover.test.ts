import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { FaultResult } from '../../bench/failover/faults.ts'
import { missesOfCase, missesOfFault } from '../../bench/failover/goals.ts'
import { faultsTable } from '../../bench/failover/tables.ts'

const CLEAN: FaultResult = {
  system: 'balsa',
  fault: 'kill',
  electionMs: 200,
  calls: 50,
  failures: [],
  duplicated: [],
  lost: [],
  longestMs: 1200,
  longestMethod: 'put',
}
const REFUSAL = { method: 'put', message: 'no leader', requiresLeader: true, isNoLeader: true }

/** With and without the latency check. */
function countMisses(changes: Partial<FaultResult>): number[] {
  return [true, false].map((checksLatency) => missesOfFault({ ...CLEAN, ...changes }, checksLatency).length)
}

describe('the failover benchmark', () => {
  it('allows a call the election plus a second', () => {
    assert.deepEqual(countMisses({}), [0, 0])
    assert.deepEqual(countMisses({ longestMs: 1201 }), [1, 0])
  })

  it('always judges errors, duplicates and losses', () => {
    for (const changes of [{ failures: [REFUSAL] }, { duplicated: ['a'] }, { lost: ['a'] }])
      assert.deepEqual(countMisses(changes), [1, 1])
  })

  it('excuses only a requested refusal when a busy machine delays the election', () => {
    const electionMs = 3000
    assert.deepEqual(countMisses({ electionMs, failures: [REFUSAL] }), [1, 0])
    assert.deepEqual(countMisses({ electionMs, failures: [{ ...REFUSAL, requiresLeader: false }] }), [1, 1])
    assert.deepEqual(countMisses({ electionMs, failures: [{ ...REFUSAL, isNoLeader: false }] }), [1, 1])
  })

  it('allows a put twice its normal time beside a slow node', () => {
    const result = { system: 'balsa', name: 'leader', normalMs: 4, hasLeaderMoved: true } as const
    assert.equal(missesOfCase({ ...result, medianMs: 8 }).length, 0)
    assert.equal(missesOfCase({ ...result, medianMs: 8.1 }).length, 1)
  })

  it('keeps the systems apart, and compares each call with its own election', () => {
    const table = faultsTable([
      CLEAN,
      { ...CLEAN, electionMs: 2000, longestMs: 2100 },
      { ...CLEAN, system: 'etcd', failures: [REFUSAL, REFUSAL], longestMs: 7000 },
    ])
    assert.match(table, /Calls \| 100 \| 50 \|/)
    assert.match(table, /Failed calls \| 0 \| 2 \|/)
    assert.match(table, /minus the election \(ms\) \| 1,000 \| 6,800 \|/)
  })
})
