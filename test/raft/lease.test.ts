import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { configurationOf } from '../../src/raft/configuration.ts'
import type { Heartbeat, HeartbeatReply, Message } from '../../src/raft/messages.ts'
import { Cluster } from './support/cluster.ts'
import { command } from './support/entries.ts'
import { Lone, type LoneOptions } from './support/lone.ts'
import { appendReply, heartbeat, heartbeatReply, preVote, vote, voteReply } from './support/messages.ts'

// An election timeout is 10 ticks, of which a leader may rely on 90 ms.

function beats(messages: readonly Message[]): Heartbeat[] {
  return messages.filter((message) => message.type === 'heartbeat')
}

function replies(messages: readonly Message[]): HeartbeatReply[] {
  return messages.filter((message) => message.type === 'heartbeatReply')
}

let lastRead = 0

/** Requests a lease read. Returns whether it was served immediately, and what the server sent. */
function read(lone: Lone, now: number): { served: boolean; sent: Heartbeat[] } {
  const { reads } = lone.server.step({ type: 'readIndex', id: ++lastRead, now })
  return { served: reads.includes(lastRead), sent: beats(lone.sent()) }
}

/** n1 leads term 1, whose first entry is committed. At 1000 ms it requested a promise from n2 and n3. */
function leader(options: LoneOptions = {}): Lone {
  const lone = new Lone(options)
  lone.lead()
  lone.receive(appendReply({ matchIndex: 1 }))
  assert.deepEqual(
    read(lone, 1000.7).sent.map(({ leaseFrom }) => leaseFrom),
    lone.view.followers.map(() => 1000),
  )
  return lone
}

describe('a leader that reads under its lease (§6.4.1)', () => {
  it('serves reads immediately while, by its clock, a majority has promised not to vote', () => {
    const lone = leader()
    assert.equal(read(lone, 1001).served, false)
    lone.receive(heartbeatReply({ leaseUntil: 1090 }))
    assert.deepEqual(read(lone, 1089.9), { served: true, sent: [] })
    assert.equal(read(lone, 1090).served, false, 'no tick has passed, but the clock says that it is over')
  })

  it('requests the promise only while clients use the lease', () => {
    const lone = leader()
    const asked = (now: number): unknown => {
      lone.server.step({ type: 'tick', now })
      const [beat] = beats(lone.receive(heartbeatReply()))
      return beat!.leaseFrom
    }
    for (let now = 1001; now < 1010; now++) assert.equal(asked(now), now)
    assert.equal(asked(1010), undefined)
  })

  it('counts neither learners, nor itself if it is not a voter', () => {
    const withLearner = leader({
      raft: { initialConfiguration: configurationOf(['n1', 'n2', 'n3'], ['n4']) },
    })
    withLearner.receive(heartbeatReply({ from: 'n4', leaseUntil: 1090 }))
    assert.equal(read(withLearner, 1001).served, false)

    const leaving = leader()
    leaving.server.step({ type: 'reconfigure', changes: [{ type: 'remove', id: 'n1' }] })
    leaving.receive(heartbeatReply({ from: 'n2', leaseUntil: 1090 }))
    assert.equal(read(leaving, 1001).served, false)
    leaving.receive(heartbeatReply({ from: 'n3', leaseUntil: 1090 }))
    assert.equal(read(leaving, 1001).served, true)
  })

  it('waits until everything committed when the read arrived is applied', () => {
    const lone = leader()
    lone.receive(heartbeatReply({ leaseUntil: 1090 }))
    lone.server.auto.apply = false
    lone.server.propose(command('set a 1'))
    lone.receive(appendReply({ matchIndex: 2 }))
    assert.equal(read(lone, 1001).served, false)
    const id = lastRead
    lone.server.apply()
    assert.ok(lone.server.served.includes(id))
  })

  it('has no lease before the first commit of its term', () => {
    const lone = new Lone()
    lone.lead()
    read(lone, 1000)
    lone.server.step({ type: 'tick', now: 1001 })
    lone.receive(heartbeatReply({ leaseUntil: 1090 }))
    assert.equal(read(lone, 1002).served, false)
    lone.receive(appendReply({ matchIndex: 1 }))
    assert.equal(read(lone, 1003).served, true)
  })

  it('has no lease for the rest of its term after telling another node to campaign, even if that fails', () => {
    const lone = leader()
    lone.receive(heartbeatReply({ leaseUntil: 1090 }))
    assert.equal(read(lone, 1001).served, true)
    lone.server.step({ type: 'transferLeadership', to: ['n2'] })
    assert.equal(read(lone, 1002).served, true, 'n2 was not told yet')
    const sent = lone.receive(heartbeatReply({ leaseUntil: 1092 }))
    assert.ok(sent.some(({ type }) => type === 'timeoutNow'))
    assert.equal(read(lone, 1003).served, false)
    for (let now = 1010; now <= 1200; now += 10) {
      lone.server.step({ type: 'tick', now })
      lone.receive(heartbeatReply({ leaseUntil: now + 90 }))
    }
    assert.equal(lone.view.role, 'leader')
    assert.equal(lone.view.transferring, undefined)
    assert.equal(read(lone, 1201).served, false)
  })

  it('has a permanent lease if it is alone', () => {
    const lone = new Lone({ voters: ['n1'] })
    lone.tick(20)
    assert.equal(read(lone, 1000).served, true)
    assert.equal(read(lone, 9000).served, true)
  })
})

/** A follower of n2 that has promised not to vote. */
function abstaining(options: LoneOptions = {}): Lone {
  const lone = new Lone(options)
  lone.receive(heartbeat({ leaseFrom: 1000 }))
  const [reply] = replies(lone.receive(heartbeat({ leaseFrom: 1000 })))
  assert.equal(reply!.leaseUntil, 1090)
  return lone
}

describe('a node that has promised a leader not to vote (§6.4.1)', () => {
  it('makes the promise only once it is recorded on disk', () => {
    const lone = new Lone()
    lone.server.auto.persist = false
    const ask = (): unknown => replies(lone.receive(heartbeat({ leaseFrom: 1000 })))[0]!.leaseUntil
    assert.equal(ask(), undefined)
    assert.equal(ask(), undefined)
    lone.server.persist()
    assert.equal(lone.server.disk.hardState.abstainsMs, 90)
    assert.equal(ask(), 1090)
    assert.deepEqual(lone.server.pendingWrites, [], 'one note is enough')
  })

  it('neither votes nor campaigns for an election timeout, even if the link to the leader breaks', () => {
    const lone = abstaining()
    lone.server.step({ type: 'linkLost', peer: 'n2' })
    const asks = [preVote({ from: 'n3', term: 2 }), vote({ from: 'n3', term: 2 })]
    assert.deepEqual(lone.tick(9), [])
    assert.deepEqual([lone.receive(...asks), lone.view.term], [[], 1])
    lone.tick()
    assert.deepEqual(lone.receive(asks[1]!), [voteReply({ from: 'n1', to: 'n3', term: 2 })])
  })

  it('does not vote even if it learned of the candidate’s term another way', () => {
    const lone = abstaining()
    lone.receive(voteReply({ from: 'n3', term: 2, granted: false }))
    assert.equal(lone.view.term, 2)
    assert.deepEqual(lone.receive(vote({ from: 'n3', term: 2 })), [])
    lone.tick(10)
    assert.equal(lone.receive(vote({ from: 'n3', term: 2 })).length, 1)
  })

  it("votes immediately for that leader's transfer target", () => {
    const lone = abstaining()
    const request = vote({ from: 'n3', term: 2, transfer: true })
    assert.deepEqual(lone.receive(request), [voteReply({ from: 'n1', to: 'n3', term: 2 })])
  })

  it('keeps its promise after a restart, even if its timeout is now shorter', () => {
    for (const [leaseMs, ticks] of [
      [90, 10],
      [45, 20],
    ] as const) {
      const { disk } = abstaining().server
      const lone = new Lone({ raft: { leaseMs, firstElectionTicks: 1 } })
      lone.server.crash()
      lone.server.disk.hardState = disk.hardState
      lone.server.start()
      lone.tick(ticks - 1)
      assert.deepEqual(lone.receive(vote({ from: 'n3', term: 2 })), [])
      assert.equal(lone.ticksToCampaign(), 1)
    }
  })

  it('extends the recorded promise before promising more, if its timeout has increased', () => {
    const lone = new Lone({ raft: { leaseMs: 180, electionTicks: 20 } })
    lone.server.crash()
    lone.server.disk.hardState = { currentTerm: 1, votedFor: undefined, abstainsMs: 90 }
    lone.server.start()
    lone.receive(heartbeat({ from: 'n3', term: 2 }))
    const [reply] = replies(lone.receive(heartbeat({ from: 'n3', term: 2, leaseFrom: 1000 })))
    assert.deepEqual([reply!.leaseUntil, lone.server.disk.hardState.abstainsMs], [1180, 180])
  })

  it('removes the record at the next term change, once the promise has expired', () => {
    const early = abstaining()
    early.receive(heartbeat({ from: 'n3', term: 2 }))
    assert.equal(early.server.disk.hardState.abstainsMs, 90)
    const late = abstaining()
    late.tick(10)
    late.receive(heartbeat({ from: 'n3', term: 2 }))
    assert.deepEqual(late.server.disk.hardState, { currentTerm: 2, votedFor: undefined })
  })
})

describe('a cluster whose leader had a lease', () => {
  it('elects the next leader after an election timeout, on the first attempt', () => {
    const cluster = new Cluster({ size: 3, raft: { electionTicks: 100, heartbeatTicks: 5, leaseMs: 90 } })
    cluster.elect('n1')
    const old = cluster.server('n1')
    for (let now = 1000; now < 1010; now++) {
      old.step({ type: 'readIndex', id: now, now })
      cluster.run()
    }
    assert.ok(old.served.includes(1009))
    cluster.crash('n1')
    for (const id of ['n2', 'n3']) cluster.server(id).step({ type: 'linkLost', peer: 'n1' })
    cluster.pass(99)
    assert.equal(cluster.leaders.length, 0)
    cluster.pass(3)
    assert.deepEqual(
      cluster.leaders.map(({ id, view }) => [id, view.term]),
      [['n2', 2]],
    )
  })
})
