import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { configurationOf } from '../../src/raft/configuration.ts'
import { Cluster } from './support/cluster.ts'
import { command } from './support/entries.ts'
import { Lone } from './support/lone.ts'
import { heartbeat, timeoutNow, vote, voteReply } from './support/messages.ts'
import type { ModelServer } from './support/server.ts'

function transfer(server: ModelServer, ...to: string[]): void {
  server.step({ type: 'transferLeadership', to })
}

/** The leader and term, as seen by each server. */
function leaders(cluster: Cluster): string[] {
  return [...cluster.servers.values()].map(({ view }) => `${view.leader} ${view.term}`)
}

/** n1 leads in term 1. */
function elected(size = 3): Cluster {
  const cluster = new Cluster({ size })
  cluster.elect('n1')
  cluster.pass(1)
  return cluster
}

describe('a leader that transfers leadership (§3.10)', () => {
  it('is replaced by the named node in the next term, before any time has passed', () => {
    for (const size of [2, 3, 5]) {
      const cluster = elected(size)
      transfer(cluster.server('n1'), 'n2')
      cluster.run()
      assert.deepEqual(leaders(cluster), Array(size).fill('n2 2'))
    }
  })

  it('first responds to waiting clients, leaving nothing that it appended uncommitted', () => {
    const cluster = elected()
    const leader = cluster.server('n1')
    leader.auto.persist = false
    leader.propose(command('set x 1'))
    transfer(leader, 'n2')
    cluster.cut('n1', 'n3')
    cluster.run()
    assert.equal(leader.view.role, 'leader', 'n2 has everything, but that is no majority yet')
    leader.auto.persist = true
    leader.persist()
    assert.deepEqual([leader.view.role, leader.values.get('x')], ['leader', '1'])
    cluster.run()
    assert.equal(cluster.server('n2').view.role, 'leader')
  })

  it('accepts no proposals until it gives up after an election timeout', () => {
    const cluster = elected()
    const leader = cluster.server('n1')
    cluster.isolate('n3')
    transfer(leader, 'n3')
    cluster.pass(9)
    assert.equal(leader.propose(command('set x 1')), undefined)
    cluster.pass(1)
    assert.notEqual(leader.propose(command('set x 2')), undefined)
    assert.deepEqual([leader.view.role, leader.view.term], ['leader', 1])
  })

  it('picks a responsive node, so a dead one among several does not block it', () => {
    const cluster = elected()
    cluster.crash('n2')
    transfer(cluster.server('n1'), 'n2', 'n3')
    cluster.run()
    assert.equal(cluster.server('n3').view.role, 'leader')
  })

  it('can retry with another node after giving up', () => {
    const cluster = elected()
    cluster.crash('n2')
    transfer(cluster.server('n1'), 'n2')
    cluster.pass(5)
    transfer(cluster.server('n1'), 'n3')
    cluster.run()
    assert.equal(cluster.server('n1').view.role, 'leader', 'one transfer at a time')
    cluster.pass(5)
    transfer(cluster.server('n1'), 'n3')
    cluster.run()
    assert.equal(cluster.server('n3').view.role, 'leader')
  })

  it('gives up immediately if the link to its successor breaks, before or after notifying it', () => {
    for (const told of [false, true]) {
      const cluster = elected()
      const leader = cluster.server('n1')
      transfer(leader, 'n2')
      if (told) cluster.deliver({ type: 'heartbeat' })
      if (told) cluster.deliver({ type: 'heartbeatReply' })
      assert.equal(cluster.take({ type: 'timeoutNow' }).length, told ? 1 : 0)
      leader.step({ type: 'linkLost', peer: 'n3' })
      assert.equal(leader.propose(command('set x 1')), undefined)
      leader.step({ type: 'linkLost', peer: 'n2' })
      assert.notEqual(leader.propose(command('set x 2')), undefined)
    }
  })

  it('ignores itself and nodes that cannot become leader', () => {
    const initialConfiguration = configurationOf(['n1', 'n2'], ['n3'])
    const lone = new Lone({ voters: ['n1', 'n2'], raft: { initialConfiguration } })
    lone.lead()
    for (const id of ['n1', 'n3', 'n9']) transfer(lone.server, id)
    assert.deepEqual(lone.sent(), [])
    assert.notEqual(lone.server.propose(command('set x 1')), undefined)
  })

  it('is the only node that can: a follower ignores the request', () => {
    const cluster = elected()
    transfer(cluster.server('n2'), 'n3')
    assert.deepEqual(cluster.pool, [])
  })
})

describe('a node that is told to campaign (§3.10)', () => {
  it('requests votes immediately, flagged as a transfer', () => {
    const lone = new Lone({ term: 1 })
    lone.receive(heartbeat())
    const request = { from: 'n1', term: 2, transfer: true } as const
    assert.deepEqual(lone.receive(timeoutNow()), [
      vote({ ...request, to: 'n2' }),
      vote({ ...request, to: 'n3' }),
    ])
  })

  it('does so as a pre-candidate, too', () => {
    const lone = new Lone({ term: 1 })
    lone.timeout()
    lone.receive(timeoutNow())
    assert.deepEqual([lone.view.role, lone.view.term], ['candidate', 2])
  })

  it('falls back to pre-votes if the election fails', () => {
    const lone = new Lone({ term: 1 })
    lone.receive(timeoutNow())
    lone.sent()
    const [request] = lone.timeout().filter(({ type }) => type === 'preVote')
    assert.equal('transfer' in request!, false)
  })

  it('does not campaign if it is not a voter', () => {
    const initialConfiguration = configurationOf(['n2', 'n3'], ['n1'])
    const lone = new Lone({ term: 1, raft: { initialConfiguration } })
    lone.receive(timeoutNow())
    assert.equal(lone.view.role, 'follower')
  })

  it('gets votes from nodes in contact with the leader, unlike any other candidate (§4.2.3)', () => {
    const lone = new Lone({ term: 1 })
    lone.receive(heartbeat({ from: 'n3' }))
    assert.deepEqual(lone.receive(vote({ term: 2 })), [])
    assert.deepEqual(lone.receive(vote({ term: 2, transfer: true })), [
      voteReply({ from: 'n1', to: 'n2', term: 2 }),
    ])
  })
})
