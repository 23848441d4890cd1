import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { Store } from '../../../src/replica/store.ts'
import type { PendingWrite } from '../../../src/replica/pending.ts'
import { lowSpace } from '../../../src/replica/refusals.ts'
import { SpaceGuard } from '../../../src/replica/health/disk-space.ts'
import type { Operation } from '../../../src/wire/types.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { DriverFixture, IGNORED, RecordedRead, RecordedWrite } from '../support/driven.ts'

const LIMIT = 1000

/** The guard of n1, with a disk and connections that the test controls. */
class Fixture {
  readonly clock = new ManualClock()
  readonly lines: { level: number; msg: string; freeBytes?: number }[] = []
  free: number | Error = 5000
  freeInodes: number | undefined
  connected = ['n2', 'n3']
  voters = ['n1', 'n2', 'n3']
  readonly guard: SpaceGuard

  constructor(minFreeBytes = LIMIT) {
    const stream = {
      write: (line: string) => void this.lines.push(JSON.parse(line) as (typeof this.lines)[0]),
    }
    const disk = {
      space: async () => {
        if (this.free instanceof Error) throw this.free
        return { freeBytes: this.free, totalBytes: 10_000, freeInodes: this.freeInodes }
      },
    }
    this.guard = new SpaceGuard(
      {
        disk,
        clock: this.clock,
        logger: pino({}, stream),
        id: 'n1',
        isVoter: (id) => this.voters.includes(id),
      },
      { minFreeBytes },
    )
  }

  refusal(): ReturnType<SpaceGuard['refusal']> {
    return this.guard.refusal(['n2', 'n3'].map((id) => ({ id, connected: this.connected.includes(id) })))
  }

  /** Sets the free space and lets the guard check it. */
  async setFree(free: number | Error): Promise<void> {
    this.free = free
    await this.clock.advance(1000)
  }
}

describe('the disk space guard', () => {
  it('stops a fast writer close to the limit, whenever it starts', async () => {
    const mib = 2 ** 20
    for (const idleMs of [0, 250, 990]) {
      const guarded = new Fixture(128 * mib)
      let free = (guarded.free = 900 * mib)
      await guarded.guard.start()
      await guarded.clock.advance(idleMs)
      // 500 MiB per second.
      while (guarded.refusal() === undefined) {
        guarded.free = free -= 5 * mib
        await guarded.clock.advance(10)
      }
      assert.ok(free >= 108 * mib, `${free / mib} MiB left`)
      guarded.guard.stop()
    }
  })

  it('refuses while inodes are few, unless it is turned off', async () => {
    const [guarded, unguarded] = [new Fixture(), new Fixture(0)]
    guarded.freeInodes = unguarded.freeInodes = 63
    for (const { guard } of [guarded, unguarded]) await guard.start()
    assert.match(guarded.refusal()!.message, /n1 has .* or is out of inodes/)
    assert.equal(unguarded.refusal(), undefined)
    guarded.freeInodes = 79
    await guarded.setFree(5000)
    assert.notEqual(guarded.refusal(), undefined)
    guarded.freeInodes = 80
    await guarded.setFree(5000)
    assert.equal(guarded.refusal(), undefined)
  })

  it('counts only voters, and forgets a node that was removed', async () => {
    const guarded = new Fixture()
    await guarded.guard.start()
    guarded.voters = ['n1']
    for (const id of ['n2', 'n3']) guarded.guard.peerReported(id, 1)
    assert.equal(guarded.refusal(), undefined)
    guarded.voters = ['n1', 'n2']
    guarded.guard.peerReported('n3', undefined)
    assert.match(guarded.refusal()!.message, /n2 has/, 'a learner with room is no substitute')
    guarded.guard.membersChanged(['n1', 'n3'])
    assert.equal(guarded.guard.alert, false)
  })

  it('refuses below the limit, reports the node and bytes, and recovers a quarter above it', async () => {
    const guarded = new Fixture()
    const { guard } = guarded
    await guard.start()
    assert.equal(guarded.refusal(), undefined)
    await guarded.setFree(LIMIT)
    assert.equal(guarded.refusal(), undefined, 'the limit itself is enough')
    await guarded.setFree(LIMIT - 1)
    const refusal = guarded.refusal()
    assert.deepEqual(
      [refusal?.code, refusal?.notExecuted, refusal?.lasting],
      ['RESOURCE_EXHAUSTED', true, true],
    )
    assert.match(refusal!.message, /n1 has 0\.0 MiB left.*--min-free-bytes/)
    await guarded.setFree(LIMIT + 200)
    assert.ok(guarded.refusal(), 'a disk at its limit does not flicker')
    await guarded.setFree(LIMIT * 1.25)
    assert.equal(guarded.refusal(), undefined)
    assert.equal(guard.lowSpaceBytes, undefined)
    assert.deepEqual(
      guarded.lines.map(({ level, freeBytes }) => [level, freeBytes]),
      [
        [40, LIMIT - 1],
        [30, LIMIT * 1.25],
      ],
      'one line each way',
    )
  })

  it('detects low space on the first check, before the node participates', async () => {
    const guarded = new Fixture()
    guarded.free = 0
    await guarded.guard.start()
    assert.ok(guarded.refusal())
    assert.equal(guarded.guard.lowSpaceBytes, 1, 'nothing left is still a report')
  })

  it('is disabled by 0, and refuses nothing if the file system does not report free space', async () => {
    const off = new Fixture(0)
    off.free = 0
    await off.guard.start()
    assert.equal(off.refusal(), undefined)
    const mute = new Fixture()
    await mute.guard.start()
    await mute.setFree(new Error('statfs fails'))
    await mute.setFree(new Error('statfs fails'))
    assert.equal(mute.refusal(), undefined)
    assert.equal(mute.lines.length, 1, 'said once')
  })

  it('stops checking once it is stopped', async () => {
    const guarded = new Fixture()
    await guarded.guard.start()
    guarded.guard.stop()
    await guarded.setFree(0)
    assert.equal(guarded.refusal(), undefined)
    assert.equal(guarded.clock.timerCount, 0)
  })

  it('lets a leader continue while a majority has space, and refuses if it would need a node that is low', async () => {
    const guarded = new Fixture()
    const { guard } = guarded
    await guard.start()
    guard.peerReported('n2', 500)
    assert.equal(guarded.refusal(), undefined, 'n1 and n3 are enough')
    guarded.connected = ['n2']
    assert.match(guarded.refusal()!.message, /n2 has/, 'without n3 every write would need n2')
    guarded.connected = ['n2', 'n3']
    guard.peerReported('n3', 1)
    assert.match(guarded.refusal()!.message, /n2 has.*n3 has/)
    guard.peerReported('n3', undefined)
    guard.peerReported('n2', undefined)
    assert.equal(guarded.refusal(), undefined)
  })
})

describe('low on space', () => {
  it('a leader definitively refuses writes that use space, while deletes and reads continue', async () => {
    const driven = await DriverFixture.leading()
    driven.guard.refused = lowSpace([['n1', 1]], LIMIT)
    const [put, deletion] = [new RecordedWrite('a', 'b', true), new RecordedWrite('a', 'b', false)]
    driven.driver.write(put)
    driven.driver.write(deletion)
    const read = new RecordedRead('a')
    driven.driver.read(read)
    await driven.clock.settle()
    assert.deepEqual([put.failure?.code, put.failure?.notExecuted], ['RESOURCE_EXHAUSTED', true])
    assert.ok(deletion.succeeded)
    assert.deepEqual(read.responses, [undefined])
    driven.guard.refused = undefined
    const again = new RecordedWrite('c', 'd', true)
    driven.driver.write(again)
    await driven.clock.settle()
    assert.ok(again.succeeded)
  })

  it('a follower reports it in heartbeat replies, and the leader records it', async () => {
    const driven = await DriverFixture.create(['n1', 'n2', 'n3'])
    driven.guard.lowSpaceBytes = 77
    const heartbeat = { type: 'heartbeat', from: 'n2', to: 'n1', term: 1, leaderCommit: 0 } as const
    await driven.receive({ ...heartbeat, readContext: 4 })
    driven.guard.lowSpaceBytes = undefined
    await driven.receive({ ...heartbeat, readContext: 5 })
    const replies = driven.takeSent().filter(({ type }) => type === 'heartbeatReply')
    assert.deepEqual(
      replies.map((reply) => 'lowSpaceBytes' in reply && reply.lowSpaceBytes),
      [77, false],
    )
    const reply = { type: 'heartbeatReply', from: 'n3', to: 'n1', term: 1, readContext: 0 } as const
    await driven.receive({ ...reply, lowSpaceBytes: 5 }, reply)
    assert.deepEqual(driven.guard.reports, [
      ['n3', 5],
      ['n3', undefined],
    ])
  })

  it('puts and compare-and-sets use space, but deletes, sessions and invalid commands do not', () => {
    const calls: PendingWrite[] = []
    const replication = {
      write: (call: PendingWrite) => void calls.push(call),
      read() {},
      readApplied() {},
      hold() {},
    }
    const limits = { maxKeyBytes: 100, maxValueBytes: 100, maxRequestBytes: 1000 }
    const store = new Store(replication, limits)
    const [key, value] = [Buffer.from('k'), Buffer.from('v')]
    const operations: Operation[] = [
      { type: 'put', key, value },
      { type: 'putMany', puts: [{ key, value }] },
      { type: 'cas', key, expected: { type: 'absent' }, newValue: value },
      { type: 'delete', key },
    ]
    for (const operation of operations) {
      store.write({ session: 0, sequence: 0, firstUnacked: 0, operation }, IGNORED)
    }
    store.changeSession({ type: 'open', ttlMs: 0 }, IGNORED)
    assert.deepEqual(
      calls.map(({ takesSpace = false }) => takesSpace),
      [true, true, true, false, false],
    )
  })
})
