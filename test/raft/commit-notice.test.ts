import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { configurationOf } from '../../src/raft/configuration.ts'
import { command, entriesOfTerms } from './support/entries.ts'
import { Lone } from './support/lone.ts'
import { append, appendReply, appends } from './support/messages.ts'

describe('a commit of entries that a follower has not acknowledged yet', () => {
  for (const [who, initialConfiguration] of Object.entries({
    voter: configurationOf(['n1', 'n2', 'n3']),
    learner: configurationOf(['n1', 'n2'], ['n3']),
  })) {
    it(`is announced to a ${who} once, with an empty append`, () => {
      const lone = new Lone({ raft: { initialConfiguration } })
      lone.lead()
      lone.receive(appendReply({ matchIndex: 1 }), appendReply({ from: 'n3', matchIndex: 1 }))
      lone.server.propose(command('set a 1'))
      lone.receive(appendReply({ matchIndex: 2 }))
      lone.tick()
      assert.equal(lone.server.hasUnsentCommit, true, 'the heartbeat was capped')
      lone.server.step({ type: 'tellCommit' })
      assert.deepEqual(appends(lone.sent()), [
        append({ from: 'n1', to: 'n3', after: lone.server.log[1]!, leaderCommit: 2, isNews: true }),
      ])
      lone.tick()
      lone.receive(appendReply({ from: 'n3', matchIndex: 2 }))
      assert.equal(lone.server.hasUnsentCommit, false)
    })
  }

  const notice = append({ term: 2, after: entriesOfTerms([1, 2])[1]!, leaderCommit: 2, isNews: true })

  it('is adopted without a reply if the previous entry matches', () => {
    const lone = new Lone({ log: [1, 2] })
    assert.deepEqual([lone.receive(notice), lone.view.commitIndex], [[], 2])
  })

  it('is rejected if that entry is missing or different', () => {
    for (const log of [[1], [1, 1]]) {
      const lone = new Lone({ log })
      const [reply] = lone.receive(notice)
      assert.ok(reply?.type === 'appendReply' && !reply.success)
      assert.equal(lone.view.commitIndex, 0)
    }
  })
})
