import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { configurationOf } from '../../src/raft/configuration.ts'
import type { NodeId } from '../../src/raft/types.ts'
import { checkSafety, type MemberProgress } from '../../src/replica/membership/member-changes.ts'

/** All members are connected and up to date, except those in `others`. */
function standing(
  others: Readonly<Record<NodeId, Partial<MemberProgress>>> = {},
): (id: NodeId) => MemberProgress {
  return (id) => ({ connected: true, entriesBehind: 0, ...others[id] })
}

const three = configurationOf(['n1', 'n2', 'n3'])
const withLearner = configurationOf(['n1', 'n2', 'n3'], ['n4'])
const four = configurationOf(['n1', 'n2', 'n3', 'n4'])

describe('a membership change is unsafe', () => {
  it('if it promotes a learner that is unreachable or far behind', () => {
    assert.equal(checkSafety(withLearner, four, standing()), undefined)
    assert.equal(checkSafety(withLearner, four, standing({ n4: { entriesBehind: 1000 } })), undefined)
    assert.match(
      checkSafety(withLearner, four, standing({ n4: { entriesBehind: 1001 } }))!.message,
      /n4 still lacks 1001/,
    )
    assert.match(
      checkSafety(withLearner, four, standing({ n4: { connected: false } }))!.message,
      /n4 is not connected/,
    )
  })

  it('if it adds a voter that was not a learner', () => {
    assert.match(checkSafety(three, four, standing())!.message, /n4 has nothing yet/)
  })

  it('if the connected voters would not form a majority', () => {
    const away = { connected: false }
    const two = configurationOf(['n1', 'n2'])
    assert.equal(checkSafety(three, two, standing({ n3: away })), undefined, 'the one that is away goes')
    assert.match(checkSafety(three, two, standing({ n2: away }))!.message, /only n1 would be connected/)
    assert.match(
      checkSafety(three, configurationOf(['n2', 'n3']), standing({ n2: away }))!.message,
      /only n3/,
    )
  })

  it('if it adds a node while a previously added one is unreachable', () => {
    const another = configurationOf(['n1', 'n2', 'n3'], ['n4', 'n5'])
    assert.equal(checkSafety(withLearner, another, standing()), undefined)
    assert.match(
      checkSafety(withLearner, another, standing({ n4: { connected: false } }))!.message,
      /n4 was added earlier/,
    )
    const instead = configurationOf(['n1', 'n2', 'n3'], ['n5'])
    assert.equal(checkSafety(withLearner, instead, standing({ n4: { connected: false } })), undefined)
  })
})
