import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { OLDEST_LEVEL } from '../../src/kv/feature-level.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { readIndexReply } from '../raft/support/messages.ts'
import {
  DriverFixture,
  FIRST_WRITE_INDEX,
  FOUNDED_INDEX,
  RecordedRead,
  RecordedWrite,
  TICK_MS,
} from './support/driven.ts'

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
    const last = { lastLogIndex: FOUNDED_INDEX, lastLogTerm: term - 1, transfer: true } as const
    await driven.receive({ type: 'vote', from: 'n2', to: 'n1', term, ...last })
    assert.equal(driven.driver.status.role, 'follower')
  }

  it('wait for the transfer to end, and are executed if this node stays leader', async () => {
    const { driven, write } = await inTransfer()
    await driven.clock.advance(11 * TICK_MS)
    const { term, transferring } = driven.driver.status
    assert.equal(transferring, undefined)
    const reply = { type: 'appendReply', from: 'n2', to: 'n1', term, success: true } as const
    await driven.receive({ ...reply, matchIndex: FIRST_WRITE_INDEX, conflictIndex: 0, conflictTerm: 0 })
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
    await driven.receive(readIndexReply({ term, context, index: FOUNDED_INDEX }))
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
  /** Makes n1 a candidate by a transfer. `elect` returns the kinds of the entries in each append that follows. */
  async function succeeding(driven: DriverFixture) {
    await driven.depose()
    const { term } = driven.driver.status
    await driven.receive({ type: 'timeoutNow', from: 'n2', to: 'n1', term })
    const elect = async (): Promise<EntryKind[][]> => {
      const before = driven.log.appends.length
      await driven.receive({ type: 'voteReply', from: 'n3', to: 'n1', term: term + 1, granted: true })
      assert.equal(driven.driver.status.role, 'leader')
      return driven.log.appends
        .slice(before)
        .map((writes) => writes.flatMap(({ entries }) => entries.map(({ kind }) => kind)))
    }
    return { driven, elect }
  }

  it('wait until it is elected, and are appended with its first entry', async () => {
    const { driven, elect } = await succeeding(await DriverFixture.leading(THREE))
    const [write, read] = [new RecordedWrite('k'), new RecordedRead('k')]
    driven.driver.write(write)
    driven.driver.read(read)
    await driven.clock.settle()
    assert.deepEqual([write.responses, read.responses], [[], []])
    assert.deepEqual(await elect(), [[EntryKind.NoOp, EntryKind.Time, EntryKind.Command]])
  })

  it('never precede the entry that raises its state to the oldest level, and need not wait for it', async () => {
    const { driven, elect } = await succeeding(await DriverFixture.create(THREE))
    const [early, late] = [new RecordedWrite('a'), new RecordedWrite('b')]
    driven.driver.write(early)
    await driven.clock.settle()
    assert.deepEqual([early.failure?.code, early.failure?.notExecuted], ['UNAVAILABLE', true])
    assert.deepEqual((await elect()).flat(), [
      EntryKind.NoOp,
      EntryKind.FeatureLevel,
      EntryKind.ArchiveOrStandby,
    ])
    const read = new RecordedRead('b')
    driven.driver.write(late)
    driven.driver.read(read)
    await driven.clock.settle()
    assert.deepEqual([driven.machine.featureLevel, late.responses, read.responses], [0, [], []])
    // Had the write been refused for now, the read would overtake its retry.
    const reply = { from: 'n3', to: 'n1', term: driven.driver.status.term }
    const matched = { success: true, matchIndex: FIRST_WRITE_INDEX, conflictIndex: 0, conflictTerm: 0 }
    await driven.receive({ type: 'appendReply', ...reply, ...matched })
    const { readContext } = driven.takeSent().findLast((sent) => sent.type === 'heartbeat')!
    await driven.receive({ type: 'heartbeatReply', ...reply, readContext })
    assert.deepEqual(
      [driven.machine.featureLevel, late.succeeded, read.responses],
      [OLDEST_LEVEL, true, ['v']],
    )
  })
})
