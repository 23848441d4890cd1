import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Tally } from '../../src/client/dispatch/fast-writes.ts'

const leader = { term: 2, configuration: 0, rights: 0, quorum: 3 }
const follower = { ...leader, quorum: 0 }

describe('a fast write', () => {
  it('completes once enough nodes hold it, in any order', () => {
    for (const order of [
      [leader, follower, follower],
      [follower, leader, follower],
      [follower, follower, leader],
    ]) {
      const tally = new Tally()
      assert.deepEqual(
        order.map((holding) => tally.add(holding)),
        [false, false, true],
      )
    }
  })

  it('does not complete without the leader', () => {
    const tally = new Tally()
    for (let i = 0; i < 5; i++) assert.equal(tally.add(follower), false)
  })

  it('counts the leader once, even if the request was sent to it twice', () => {
    const tally = new Tally()
    tally.add(leader)
    tally.add(leader)
    assert.equal(tally.add(follower), false)
    assert.equal(tally.add(follower), true)
  })

  it('counts only nodes with the newest term and configuration', () => {
    const tally = new Tally()
    tally.add(follower)
    tally.add(follower)
    assert.equal(tally.add({ ...leader, term: 3 }), false)
    assert.equal(tally.add(follower), false)
    assert.equal(tally.add({ ...follower, term: 3, configuration: 9 }), false)
    assert.equal(tally.add({ ...leader, term: 3, configuration: 9 }), false)
    assert.equal(tally.add({ ...follower, term: 3, configuration: 9 }), true)
  })

  it('counts only nodes with the same permissions', () => {
    const tally = new Tally()
    tally.add(leader)
    assert.equal(tally.add({ ...follower, rights: 7 }), false)
    assert.equal(tally.add(follower), false)
    assert.equal(tally.add(follower), true)
  })

  it('never completes under a different name than its copies have', () => {
    const tally = new Tally()
    tally.add(follower)
    tally.add(follower)
    tally.invalidate()
    assert.equal(tally.add(leader), false)
  })
})
