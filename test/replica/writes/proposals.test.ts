import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EntryKind, type LogEntry } from '../../../src/raft/types.ts'
import { OWN_SESSION, type PendingWrite } from '../../../src/replica/pending.ts'
import { fairBatch } from '../../../src/replica/writes/batch-planner.ts'
import { Proposals } from '../../../src/replica/writes/proposals.ts'
import { leadershipLost, notLeader } from '../../../src/replica/refusals.ts'
import { refusal } from '../../../src/wire/errors/error-detail.ts'
import { IDLE } from './idle-leader.ts'

const NOT_EXECUTED = notLeader({ role: 'follower', term: 2, leader: undefined }, () => '')
const UNKNOWN = leadershipLost('this node no longer leads')
const DONE = { revision: 1, succeeded: true, current: undefined, session: 0 }

const LEADER = { ...IDLE, busyMs: 0 }

const MiB = 1024 * 1024

function proposals(maxWaitingProposals = 10, maxWaitingBytes = 100): Proposals {
  return new Proposals({ maxWaitingProposals, maxWaitingBytes })
}

/** A call that records its outcome in `ended`. */
function call(name: string, ended: string[], bytes = 10, session?: number): PendingWrite {
  return {
    kind: EntryKind.Command,
    data: new Uint8Array(bytes),
    session,
    request: {
      succeed: ({ revision }) => void ended.push(`${name}: revision ${revision}`),
      fail: ({ notExecuted }) => void ended.push(`${name}: ${notExecuted ? 'not executed' : 'unknown'}`),
    },
  }
}

/** Assigns log indexes, starting at `first`, to the proposals that are next. Returns how many. */
function place(waiting: Proposals, first: number): number {
  const { length } = waiting.next(0, IDLE)
  waiting.placed(first, 0)
  return length
}

function entry(index: number): LogEntry {
  const data = new Uint8Array(0)
  return { index, term: 1, kind: EntryKind.Command, data, checksum: 0, encoded: data, size: 0 }
}

const ANY: PendingWrite = { kind: EntryKind.Command, data: new Uint8Array(0) }

describe('proposals', () => {
  it('complete in log order, each with its own entry', () => {
    const ended: string[] = []
    const waiting = proposals()
    for (const name of ['a', 'b']) waiting.add(call(name, ended))
    place(waiting, 5)
    waiting.add(call('c', ended))
    place(waiting, 7)
    waiting.applied(entry(4), DONE)
    assert.deepEqual(ended, [], 'an older entry is nobody’s here')
    for (const index of [5, 6, 7]) waiting.applied(entry(index), { ...DONE, revision: index })
    assert.deepEqual(ended, ['a: revision 5', 'b: revision 6', 'c: revision 7'])
    assert.equal(waiting.waiting, 0)
  })

  it('that the state machine refuses were not executed', () => {
    const ended: string[] = []
    const waiting = proposals()
    waiting.add(call('a', ended))
    place(waiting, 1)
    waiting.applied(entry(1), refusal('SESSION_EXPIRED', ''))
    assert.deepEqual(ended, ['a: not executed'])
  })

  it('pending when leadership is lost have an unknown outcome if logged, and were otherwise not executed', () => {
    const ended: string[] = []
    const waiting = proposals()
    waiting.add(call('in the log', ended))
    place(waiting, 1)
    waiting.add(call('queued', ended))
    waiting.failAll(NOT_EXECUTED, UNKNOWN)
    assert.deepEqual(ended, ['in the log: unknown', 'queued: not executed'])
  })

  it('complete with their own entries, even across a membership change', () => {
    const ended: string[] = []
    const waiting = proposals()
    waiting.add(call('before', ended))
    place(waiting, 1)
    waiting.add(call('after', ended))
    place(waiting, 4)
    for (const index of [1, 2, 3, 4]) waiting.applied(entry(index), { ...DONE, revision: index })
    assert.deepEqual(ended, ['before: revision 1', 'after: revision 4'])
    assert.equal(waiting.waiting, 0)
  })

  it('pending when leadership is lost are not proposed again when it is regained', () => {
    const ended: string[] = []
    const waiting = proposals()
    waiting.add(call('in the log', ended))
    place(waiting, 1)
    waiting.add(call('queued', ended))
    waiting.failAll(NOT_EXECUTED, UNKNOWN)
    assert.deepEqual([waiting.due, waiting.waiting, !waiting.hasRoomFor(ANY)], [false, 0, false])
    waiting.add(call('new', ended))
    place(waiting, 3)
    waiting.applied(entry(1), DONE)
    waiting.applied(entry(3), { ...DONE, revision: 3 })
    assert.deepEqual(ended.slice(2), ['new: revision 3'], 'the old entry answers nobody a second time')
  })

  it("wait for the next leader if it will be known soon, except for the leader's own", () => {
    const ended: string[] = []
    const waiting = proposals()
    waiting.add(call('in the log', ended))
    place(waiting, 1)
    waiting.add(call('the end of a lease', ended, 10, OWN_SESSION))
    waiting.add(call('queued', ended))
    waiting.failInLog(UNKNOWN)
    assert.deepEqual(ended, ['in the log: unknown', 'the end of a lease: unknown'])
    assert.equal(waiting.waiting, 1)
    waiting.failQueued(NOT_EXECUTED)
    assert.deepEqual(ended.slice(2), ['queued: not executed'])
  })

  it('that were dequeued but had no index when leadership was lost were not executed', () => {
    const ended: string[] = []
    const waiting = proposals()
    waiting.add(call('a', ended))
    waiting.next(0, IDLE)
    waiting.failAll(NOT_EXECUTED, UNKNOWN)
    assert.deepEqual(ended, ['a: not executed'])
    assert.equal(waiting.waiting, 0)
  })

  it('wait while the log has enough in flight to delay a small proposal', () => {
    const waiting = proposals(100, 64 * MiB)
    for (let i = 0; i < 8; i++) waiting.add(call('large', [], MiB, i))
    let last = 0
    while (waiting.due) last += place(waiting, last + 1)
    assert.equal(last, 4)
    waiting.applied(entry(1), DONE)
    assert.ok(waiting.due, 'what is applied makes room')
    waiting.failAll(NOT_EXECUTED, UNKNOWN)
    waiting.add(call('small', []))
    assert.ok(waiting.due, 'what stood in the log of an earlier term counts no longer')
  })

  it('are limited in count and bytes, including those in the log', () => {
    const few = proposals(2)
    few.add(call('a', []))
    place(few, 1)
    assert.equal(few.hasRoomFor(ANY), true)
    few.add(call('b', []))
    assert.equal(few.hasRoomFor(ANY), false)
    few.applied(entry(1), DONE)
    assert.equal(few.hasRoomFor(ANY), true)
    const large = proposals(100)
    for (let i = 0; i < 10; i++) large.add(call('x', []))
    assert.equal(large.hasRoomFor(ANY), false)
  })

  it('go in one batch, but in small batches for a while after an occasional client appears', () => {
    const waiting = proposals(10_000, MiB)
    const flood = (): void => {
      for (let i = 0; i < 500; i++) waiting.add(call('', [], 100, 1))
    }
    flood()
    assert.equal(waiting.next(0, IDLE).length, 500)
    waiting.placed(1, 0)
    flood()
    assert.equal(waiting.decide(0, LEADER), 'propose')
    const occasional = call('', [], 100, 2)
    waiting.add(occasional)
    const batch = waiting.next(0, IDLE)
    assert.ok(batch.includes(occasional) && batch.length < 100, `${batch.length} writes`)
    waiting.placed(501, 0)
    assert.deepEqual(waiting.decide(0, LEADER), { reason: 'fairness', ms: 25 })
    assert.ok(waiting.next(0, IDLE).length < 100)
  })

  it('go in a few small batches when the leader falls behind several clients, but only every few seconds', () => {
    const waiting = proposals(100_000, 100 * MiB)
    let index = 1
    let clients = 1
    const smallBatchesAt = (now: number): number => {
      for (let count = 0; ; count++) {
        for (let i = 0; i < 200; i++) waiting.add(call('', [], 100, 1 + (i % clients)))
        waiting.decide(now, { ...LEADER, isApplierBehind: count === 0 })
        const { length } = waiting.next(0, IDLE)
        waiting.placed(index, 0)
        index += length
        if (length >= 200) return count
      }
    }
    assert.deepEqual([0, 0].map(smallBatchesAt), [0, 0])
    clients = 2
    assert.deepEqual([0, 1, 6000].map(smallBatchesAt), [8, 0, 8])
  })

  it('still admit other connections when one has filled the queue, and propose their writes first', () => {
    const waiting = proposals(1000, 16 * MiB)
    const from = (connection: number, bytes: number): PendingWrite => {
      const write = call('', [], bytes)
      return { ...write, request: { ...write.request!, connection } }
    }
    for (let i = 0; i < 32; i++) waiting.add(from(1, MiB / 2))
    place(waiting, 1)
    const modest = from(2, MiB / 2)
    assert.deepEqual(
      [from(1, 10), modest, ANY].map((write) => waiting.hasRoomFor(write)),
      [false, true, false],
    )
    waiting.add(modest)
    assert.ok(waiting.next(0, IDLE).includes(modest))
    for (let i = 0; i < 3; i++) waiting.add(from(3, MiB / 2))
    assert.equal(waiting.hasRoomFor(from(4, 10)), false, 'the reserve is limited, too')
  })
})

describe('a batch', () => {
  /** Returns the names of the calls that `fairBatch` picks. Each call is a name, a session and a size. */
  function chosen(maxBytes: number, ...calls: [string, number | undefined, number][]): string {
    const names = new Map(calls.map(([name, session, bytes]) => [call(name, [], bytes, session), name]))
    const { batch, rest } = fairBatch([...names.keys()], maxBytes)
    const order = [...names.keys()]
    for (const part of [batch, rest])
      assert.deepEqual(
        part,
        order.filter((one) => part.includes(one)),
      )
    assert.equal(batch.length + rest.length, calls.length)
    return batch.map((one) => names.get(one)).join(' ')
  }

  it("puts other clients' small writes before earlier large ones, and always includes the oldest", () => {
    const large = [1, 2, 3].map((session): [string, number, number] => [`L${session}`, session, MiB])
    assert.equal(chosen(MiB, ...large, ['a', 4, 100], ['b', undefined, 100]), 'L1 a b')
    assert.equal(chosen(MiB, ['a', 4, 100], ...large, ['b', 5, 100]), 'a b')
  })

  it('never reorders the writes of a session', () => {
    const sizes = [10, 900, 20, 5, 700, 1]
    for (let maxBytes = 0; maxBytes < 2000; maxBytes += 50) {
      const calls = sizes.flatMap((bytes, i): [string, number, number][] => [
        [`x${i}`, 1, bytes],
        [`y${i}`, 2, 1000 - bytes],
      ])
      const names = chosen(maxBytes, ...calls).split(' ')
      for (const session of ['x', 'y']) {
        const own = names.filter((name) => name.startsWith(session))
        assert.deepEqual(
          own,
          own.map((_, i) => `${session}${i}`),
        )
      }
    }
  })

  it('has room for light clients alongside a heavy one', () => {
    const many = Array.from({ length: 100 }, (_, i): [string, number, number] => [`m${i}`, 1, 100])
    assert.equal(chosen(500, ...many, ['a', 2, 100], ['b', 3, 100]), 'm0 m1 m2 m3 a b')
  })

  it('never exceeds its size limit, except for the oldest write', () => {
    const calls = Array.from({ length: 50 }, (_, i): [string, undefined, number] => [`${i}`, undefined, 100])
    assert.equal(chosen(1000, ['L', 1, 5000], ...calls).split(' ').length, 11)
  })
})
