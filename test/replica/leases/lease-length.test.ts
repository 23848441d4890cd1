import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MAX_CLOCK_DRIFT } from '../../../src/common/clock.ts'
import { leaseMsOf } from '../../../src/replica/wiring/core-options.ts'

describe('a lease', () => {
  it("expires before the promise does, even if the leader's clock is as slow as allowed", () => {
    for (const tickMs of [1, 4, 20, 100]) {
      for (const electionTicks of [5, 20, 50, 200]) {
        // The first tick may come right after the promise.
        const promiseMs = (electionTicks - 1) * tickMs
        assert.ok(leaseMsOf(electionTicks, tickMs) <= promiseMs * (1 - MAX_CLOCK_DRIFT))
      }
    }
    assert.equal(leaseMsOf(50, 20), 882)
  })
})
