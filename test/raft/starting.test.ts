import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { configurationOf } from '../../src/raft/configuration.ts'
import { Cluster } from './support/cluster.ts'
import { Lone } from './support/lone.ts'
import { heartbeat } from './support/messages.ts'

const raft = { electionTicks: 100, heartbeatTicks: 5, firstElectionTicks: 10 }

describe('a node that has just started', () => {
  it('requests pre-votes in its turn, without waiting for an election timeout', () => {
    for (const [voters, ticks] of [
      [['n1', 'n2', 'n3'], 10],
      [['n2', 'n1', 'n3'], 15],
      [['n3', 'n1', 'n2'], 20],
    ] as const) {
      assert.equal(new Lone({ voters, raft }).ticksToCampaign(), ticks)
    }
  })

  it('waits for full election timeouts once it has had contact with a leader', () => {
    const lone = new Lone({ raft })
    lone.tick(9)
    lone.receive(heartbeat({ from: 'n2' }))
    assert.ok(lone.ticksToCampaign() >= 100)
  })

  it('does not campaign if it is not a voter', () => {
    const initialConfiguration = configurationOf(['n2', 'n3'], ['n1'])
    const lone = new Lone({ raft: { ...raft, initialConfiguration } })
    lone.tick(500)
    assert.equal(lone.view.role, 'follower')
  })
})

describe('a starting cluster', () => {
  it('has a leader after its first turn, in term 1', () => {
    for (const size of [1, 3, 5, 7]) {
      const cluster = new Cluster({ size, raft })
      cluster.pass(10)
      assert.deepEqual(
        cluster.leaders.map(({ id, view }) => [id, view.term]),
        [['n1', 1]],
        `${size}`,
      )
    }
  })

  it('has a leader as soon as a majority is up, because early nodes retry', () => {
    const cluster = new Cluster({ size: 3, raft })
    for (const id of ['n2', 'n3']) cluster.crash(id)
    cluster.pass(60)
    assert.deepEqual([cluster.server('n1').view.role, cluster.server('n1').view.term], ['preCandidate', 0])
    cluster.restart('n2')
    cluster.pass(5)
    assert.deepEqual(
      cluster.leaders.map(({ id, view }) => [id, view.term]),
      [['n1', 1]],
    )
  })

  it('does not wait for an election timeout if the first vote splits', () => {
    const cluster = new Cluster({ size: 3, raft })
    cluster.splitVote()
    cluster.pass(30)
    assert.deepEqual(
      cluster.leaders.map(({ id, view }) => [id, view.term]),
      [['n1', 2]],
    )
  })

  it('does not wait for an election timeout if all nodes connect simultaneously', () => {
    const cluster = new Cluster({ size: 3, raft })
    for (const id of cluster.ids) cluster.isolate(id)
    cluster.pass(60)
    cluster.heal()
    cluster.pass(30)
    assert.deepEqual(
      cluster.leaders.map(({ id, view }) => [id, view.term]),
      [['n1', 1]],
    )
  })

  it('has a leader a few turns later if the first nodes in turn lack entries', () => {
    const cluster = new Cluster({ size: 3, raft })
    cluster.elect('n3')
    cluster.isolate('n1')
    cluster.write('n3', 'set x 1')
    for (const id of cluster.ids) cluster.crash(id)
    cluster.heal()
    for (const id of cluster.ids) cluster.restart(id)
    cluster.pass(15)
    assert.deepEqual(
      cluster.leaders.map(({ id, view }) => [id, view.term]),
      [['n2', 2]],
    )
  })
})

describe('a running cluster', () => {
  it('is not disrupted by a starting node, even one that cannot reach the leader', () => {
    const cluster = new Cluster({ size: 3, raft })
    cluster.pass(10)
    for (let round = 0; round < 5; round++) {
      cluster.crash('n2')
      cluster.cut('n1', 'n2')
      cluster.restart('n2')
      cluster.pass(80)
      assert.equal(cluster.server('n2').view.role, 'preCandidate')
      cluster.heal()
      cluster.pass(5)
      assert.deepEqual(
        [...cluster.servers.values()].map(({ view }) => [view.role, view.term, view.leader]),
        [
          ['leader', 1, 'n1'],
          ['follower', 1, 'n1'],
          ['follower', 1, 'n1'],
        ],
      )
    }
  })
})
