import assert from 'node:assert/strict'
import { it } from 'node:test'
import { fastQuorum, recoveryThreshold } from '../../../../src/replica/writes/nilext/recovery.ts'
import { majorityOf } from '../../../../src/raft/voting/quorum.ts'

it('a completed write is held by enough nodes of every majority, and no other write to its key is', () => {
  const found = [1, 2, 3, 4, 5, 6, 7].map((voters) => [fastQuorum(voters), recoveryThreshold(voters)])
  assert.deepEqual(found, [
    [1, 1],
    [2, 2],
    [3, 2],
    [3, 2],
    [4, 2],
    [5, 3],
    [6, 3],
  ])
  for (let voters = 1; voters <= 15; voters++) {
    const majority = majorityOf(voters)
    const [quorum, threshold] = [fastQuorum(voters), recoveryThreshold(voters)]
    assert.ok(quorum <= voters)
    // The majority with the fewest holders includes every non-holder.
    assert.ok(quorum + majority - voters >= threshold, `${voters} voters: a write that is done can be missed`)
    assert.ok(2 * threshold > majority, `${voters} voters: two writes of one key can both be found`)
  }
})
