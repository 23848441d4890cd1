import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Lone } from './support/lone.ts'
import { append, readIndexReply } from './support/messages.ts'

/** A follower in term 2 with three entries. Only the first two are known to match the leader's. */
function follower(): Lone {
  const lone = new Lone({ log: [1, 1, 1] })
  lone.receive(append({ term: 2, after: lone.server.log[1]! }))
  return lone
}

describe('a commit index learned without entries', () => {
  it('counts only as far as the log is known to match, in the response to a forwarded write', () => {
    const lone = follower()
    lone.server.step({ type: 'committed', term: 2, index: 3 })
    assert.equal(lone.view.commitIndex, 2)
    lone.receive(append({ term: 2, after: lone.server.log[2]! }))
    assert.equal(lone.view.commitIndex, 3)
  })

  it('counts only as far as the log is known to match, with a read index', () => {
    const lone = follower()
    lone.receive(readIndexReply({ term: 2, index: 3, leaderCommit: 3 }))
    assert.equal(lone.view.commitIndex, 2)
  })

  it('is ignored if it comes from a later term, whose leader may have committed other entries', () => {
    const lone = follower()
    lone.server.step({ type: 'committed', term: 3, index: 2 })
    assert.equal(lone.view.commitIndex, 0)
  })
})
