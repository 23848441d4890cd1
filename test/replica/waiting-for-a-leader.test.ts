import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { readIndexReply } from '../raft/support/messages.ts'
import { DriverFixture, RecordedRead, RecordedWrite, TICK_MS } from './support/driven.ts'

const THREE = ['n1', 'n2', 'n3']

describe('requests to a leader during a leadership transfer', () => {
  async function inTransfer(): Promise<{ driven: DriverFixture; write: RecordedWrite }> {
    const driven = await DriverFixture.leading(THREE)
    driven.driver.input({ type: 'transferLeadership', to: ['n2'] })
    await driven.clock.settle()
    const write = new RecordedWrite('k')
    driven.driver.write(write)
    await driven.clock.settle()
    assert.deepEqual([driven.driver.status.transferring, write.responses], [true, []])
    return { driven, write }
  }

  /** Has n2 request n1's vote, as n1 instructed it to. */
  async function stepDown(driven: DriverFixture): Promise<void> {
    const term = driven.driver.status.term + 1
    const last = { lastLogIndex: 1, lastLogTerm: term - 1, transfer: true } as const
    await driven.receive({ type: 'vote', from: 'n2', to: 'n1', term, ...last })
    assert.equal(driven.driver.status.role, 'follower')
  }

  it('wait for the transfer to end, and are executed if this node stays leader', async () => {
    const { driven, write } = await inTransfer()
    await driven.clock.advance(11 * TICK_MS)
    const { term, transferring } = driven.driver.status
    assert.equal(transferring, undefined)
    const reply = { type: 'appendReply', from: 'n2', to: 'n1', term, success: true } as const
    await driven.receive({ ...reply, matchIndex: 2, conflictIndex: 0, conflictTerm: 0 })
    assert.ok(write.succeeded)
  })

  it('wait until the new leader is known, then fail as not executed so that clients can retry there', async () => {
    const { driven, write } = await inTransfer()
    const [early, late] = [new RecordedRead('k'), new RecordedRead('k')]
    driven.driver.read(early)
    await driven.clock.settle()
    await stepDown(driven)
    driven.driver.read(late)
    await driven.clock.settle()
    assert.deepEqual([write.responses, early.responses, late.responses], [[], [], []])
    const { term } = driven.driver.status
    await driven.receive({ type: 'heartbeat', from: 'n2', to: 'n1', term, leaderCommit: 0, readContext: 0 })
    const { code, notExecuted, leader } = write.failure!
    assert.deepEqual([code, notExecuted, leader?.id], ['NOT_LEADER', true, 'n2'])
    const { context } = driven.takeSent().findLast((sent) => sent.type === 'readIndex')!
    await driven.receive(readIndexReply({ term, context, index: 1 }))
    assert.deepEqual([early.responses, late.responses], [[undefined], [undefined]], 'reads are served here')
  })

  it('also wait if this node learns of the next term before the vote request', async () => {
    const { driven, write } = await inTransfer()
    const term = driven.driver.status.term + 1
    await driven.receive({ type: 'heartbeatReply', from: 'n2', to: 'n1', term, readContext: 0 })
    assert.deepEqual([driven.driver.status.role, write.responses], ['follower', []])
    await driven.receive({ type: 'heartbeat', from: 'n2', to: 'n1', term, leaderCommit: 0, readContext: 0 })
    assert.equal(write.failure?.code, 'NOT_LEADER')
  })

  it('wait at most one election timeout if no leader is elected', async () => {
    const { driven, write } = await inTransfer()
    await stepDown(driven)
    const read = new RecordedRead('k')
    driven.driver.read(read)
    await driven.clock.advance(20 * TICK_MS)
    assert.deepEqual([write.failure?.code, read.code], ['UNAVAILABLE', 'UNAVAILABLE'])
  })
})

describe('requests to a successor', () => {
  it('wait until it is elected, and are appended with its first entry', async () => {
    const driven = await DriverFixture.create(THREE)
    await driven.depose()
    const { term } = driven.driver.status
    await driven.receive({ type: 'timeoutNow', from: 'n2', to: 'n1', term })
    const [write, read] = [new RecordedWrite('k'), new RecordedRead('k')]
    driven.driver.write(write)
    driven.driver.read(read)
    await driven.clock.settle()
    assert.deepEqual([write.responses, read.responses], [[], []])
    const before = driven.log.appends.length
    await driven.receive({ type: 'voteReply', from: 'n3', to: 'n1', term: term + 1, granted: true })
    assert.equal(driven.driver.status.role, 'leader')
    assert.deepEqual(
      driven.log.appends.slice(before).map((writes) => writes.flatMap(({ entries }) => entries).length),
      [2],
    )
  })
})
