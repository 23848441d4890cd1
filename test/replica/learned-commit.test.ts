import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { SimulatedCluster } from './support/simulated-cluster.ts'

describe('a commit index in the response to a forwarded write', () => {
  for (const [sender, isAdopted] of [
    ['the leader', true],
    ['another node', false],
  ] as const) {
    it(`is ${isAdopted ? 'adopted' : 'ignored'} if it comes from ${sender}`, () =>
      SimulatedCluster.run(
        5,
        () => ({}),
        (cluster) => {
          const { leader, followers } = cluster
          const [id, ...others] = followers as [string, string]
          const follower = cluster.replica(id)
          const { term, commitIndex } = follower.view()
          // Without a majority, the follower gets an entry that the leader cannot commit.
          for (const other of others) cluster.kill(other)
          cluster.write()
          follower.learnCommit(isAdopted ? leader : others[0], term, commitIndex + 1)
          cluster.advance(100)
          assert.equal(follower.view().commitIndex, commitIndex + (isAdopted ? 1 : 0))
        },
      ))
  }
})
