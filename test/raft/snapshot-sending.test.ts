import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Cluster } from './support/cluster.ts'
import { command } from './support/entries.ts'
import { Lone } from './support/lone.ts'
import { appendReply, appends } from './support/messages.ts'

describe('a leader with a follower behind its log’s start (§5)', () => {
  /** n1 is the leader, with its log trimmed through entry 4. n3 is at entry 1. */
  function behind(): Cluster {
    const cluster = new Cluster()
    cluster.elect('n1')
    cluster.pass(1)
    cluster.isolate('n3')
    for (const value of ['a', 'b', 'c']) cluster.write('n1', `set x ${value}`)
    const leader = cluster.server('n1')
    leader.checkpoint()
    leader.compact()
    assert.equal(leader.view.firstIndex, 5)
    return cluster
  }

  function progressOf(cluster: Cluster, id: string) {
    const { state, matchIndex, nextIndex } = cluster
      .server('n1')
      .view.followers.find((follower) => follower.id === id)!
    return [state, matchIndex, nextIndex]
  }

  it('sends it a snapshot, then the entries after it', () => {
    const cluster = behind()
    cluster.heal()
    cluster.server('n1').tick()
    cluster.run()
    assert.equal(progressOf(cluster, 'n3')[0], 'snapshot')
    cluster.deliverSnapshots()
    cluster.run()
    assert.deepEqual(progressOf(cluster, 'n3'), ['replicate', 4, 5])
    assert.equal(cluster.server('n3').values.get('x'), 'c')
    cluster.write('n1', 'set x d')
    assert.equal(cluster.server('n3').values.get('x'), 'd')
  })

  it('sends it only heartbeats in the meantime, and requests only one snapshot', () => {
    const cluster = behind()
    cluster.heal()
    const leader = cluster.server('n1')
    leader.tick()
    cluster.run()
    leader.propose(command('set x d'))
    leader.tick(5)
    const sent = cluster.take({ to: 'n3' })
    assert.deepEqual(appends(sent), [])
    assert.ok(sent.some(({ type }) => type === 'heartbeat'))
    assert.equal(leader.pendingSnapshots.length, 1)
  })

  it('a lost snapshot is requested again when the follower shows that it is alive', () => {
    const cluster = behind()
    cluster.heal()
    const leader = cluster.server('n1')
    leader.tick()
    cluster.run()
    const { request } = leader.takeSnapshot()!
    leader.step({ type: 'snapshotSent', request, position: undefined })
    assert.deepEqual([progressOf(cluster, 'n3')[0], leader.pendingSnapshots.length], ['probe', 0])
    leader.tick()
    cluster.run()
    assert.deepEqual([progressOf(cluster, 'n3')[0], leader.pendingSnapshots.length], ['snapshot', 1])
  })

  it('a report about a snapshot from an earlier leadership changes nothing', () => {
    const cluster = behind()
    cluster.heal()
    const leader = cluster.server('n1')
    leader.tick()
    cluster.run()
    const { request, snapshot } = leader.takeSnapshot()!
    const { position } = snapshot
    leader.step({ type: 'snapshotSent', request: { ...request, term: request.term - 1 }, position })
    assert.equal(progressOf(cluster, 'n3')[0], 'snapshot')
  })

  it('a snapshot that has fallen behind the log’s start is followed by another', () => {
    const cluster = behind()
    cluster.heal()
    const leader = cluster.server('n1')
    leader.tick()
    cluster.run()
    const old = leader.takeSnapshot()!
    cluster.isolate('n3')
    cluster.write('n1', 'set x d')
    leader.checkpoint()
    leader.compact()
    cluster.heal()
    cluster.deliverSnapshot(leader, old)
    cluster.run()
    assert.equal(leader.pendingSnapshots.length, 1)
    cluster.deliverSnapshots()
    cluster.run()
    assert.equal(cluster.server('n3').values.get('x'), 'd')
  })

  it('a follower that catches up on its own needs none: its acknowledgment ends the wait', () => {
    const lead = new Lone({ log: [1, 1, 1] })
    lead.lead()
    const { term } = lead.view
    for (const from of ['n2', 'n3']) lead.receive(appendReply({ from, term, matchIndex: 4 }))
    lead.server.checkpoint()
    lead.server.compact(4)
    // n3's position is no longer known, as after a restart under another leader.
    const late = new Lone({ log: [1, 1, 1] })
    late.lead()
    late.receive(appendReply({ from: 'n2', term, matchIndex: 4 }))
    late.server.checkpoint()
    late.server.compact(4)
    late.receive(
      appendReply({ from: 'n3', term, success: false, matchIndex: 3, conflictIndex: 1, conflictTerm: 1 }),
    )
    assert.equal(late.view.followers.find(({ id }) => id === 'n3')?.state, 'snapshot')
    late.receive(appendReply({ from: 'n3', term, matchIndex: 2 }))
    assert.equal(late.view.followers.find(({ id }) => id === 'n3')?.state, 'snapshot')
    late.receive(appendReply({ from: 'n3', term, matchIndex: 4 }))
    assert.equal(late.view.followers.find(({ id }) => id === 'n3')?.state, 'replicate')
  })

  it('entries trimmed while being read are replaced by a snapshot', () => {
    const lead = new Lone({ log: [1, 1, 1], tail: 1 })
    lead.lead()
    const { term } = lead.view
    lead.receive(appendReply({ from: 'n2', term, matchIndex: 4 }))
    lead.server.auto.fetch = false
    lead.receive(
      appendReply({ from: 'n3', term, success: false, matchIndex: 3, conflictIndex: 1, conflictTerm: 1 }),
    )
    assert.equal(lead.server.pendingFetches.length, 1)
    lead.server.checkpoint()
    lead.server.compact(4)
    lead.server.completeFetch()
    assert.deepEqual(lead.server.pendingSnapshots, [{ to: 'n3', term }])
  })

  it('a follower waiting for its snapshot confirms reads like any other (§6.4)', () => {
    const cluster = behind()
    cluster.heal()
    cluster.isolate('n2')
    const leader = cluster.server('n1')
    leader.tick()
    cluster.run()
    leader.step({ type: 'readIndex', id: 9 })
    cluster.run()
    assert.deepEqual(leader.served, [9])
  })

  it('after a leader change mid-transfer, the new leader determines what the follower lacks', () => {
    const cluster = behind()
    for (const id of ['n2']) {
      cluster.server(id).checkpoint()
      cluster.server(id).compact()
    }
    cluster.heal()
    cluster.server('n1').tick()
    cluster.run()
    const old = cluster.server('n1').takeSnapshot()!
    cluster.elect('n2')
    cluster.pass(2)
    assert.equal(cluster.server('n3').values.get('x'), 'c')
    cluster.deliverSnapshot(cluster.server('n1'), old)
    cluster.pass(2)
    assert.equal(cluster.server('n3').view.commitIndex, cluster.server('n2').view.commitIndex)
  })
})
