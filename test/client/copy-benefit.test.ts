import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CopyBenefit } from '../../src/client/dispatch/fast-writes.ts'
import { ManualClock } from '../support/manual-clock.ts'

/** Runs copied writes in sequence. Enough nodes hold each one after `doneMs`, and the leader responds after 20 ms. */
function measure(benefit: CopyBenefit, clock: ManualClock, writes: number, doneMs: number): void {
  for (let id = 1; id <= writes; id++) {
    benefit.sent(id)
    clock.spend(doneMs)
    benefit.done(id)
    clock.spend(20 - doneMs)
    benefit.responded(id)
    // Skip the pause between two measured writes.
    clock.spend(100)
  }
}

/** True if all writes are copied, not only the measured ones. */
function copiesAll(benefit: CopyBenefit, clock: ManualClock): boolean {
  benefit.sent(1000)
  const result = benefit.worthwhile
  clock.spend(1)
  benefit.responded(1000)
  return result
}

describe('copies of fast writes', () => {
  it('are sent while they save time, and again once they do', () => {
    const clock = new ManualClock()
    const benefit = new CopyBenefit(clock)
    measure(benefit, clock, 50, 11)
    assert.equal(copiesAll(benefit, clock), true)
    measure(benefit, clock, 50, 18)
    assert.equal(copiesAll(benefit, clock), false)
    clock.spend(100)
    measure(benefit, clock, 50, 11)
    assert.equal(copiesAll(benefit, clock), true)
  })

  it('save no time if the response arrives first', () => {
    const clock = new ManualClock()
    const benefit = new CopyBenefit(clock)
    for (let id = 1; id <= 50; id++) {
      benefit.sent(id)
      clock.spend(10)
      benefit.responded(id)
      benefit.done(id)
    }
    assert.equal(benefit.worthwhile, false)
    clock.spend(100)
    assert.equal(benefit.worthwhile, true)
  })

  it('are measured again if a response never arrives', () => {
    const clock = new ManualClock()
    const benefit = new CopyBenefit(clock)
    benefit.sent(1)
    clock.spend(2000)
    measure(benefit, clock, 50, 20)
    assert.equal(copiesAll(benefit, clock), false)
  })
})
