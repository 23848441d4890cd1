import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Lone } from './support/lone.ts'
import { appendReply } from './support/messages.ts'

describe('an acknowledgment from an earlier term', () => {
  it('commits nothing, because it may be for other entries at the same indexes', () => {
    const lone = new Lone({ log: [1, 1] })
    lone.lead()
    const { term, lastIndex } = lone.view
    lone.receive(appendReply({ term: term - 1, matchIndex: lastIndex }))
    assert.equal(lone.view.commitIndex, 0)
    lone.receive(appendReply({ term, matchIndex: lastIndex }))
    assert.equal(lone.view.commitIndex, lastIndex)
  })
})
