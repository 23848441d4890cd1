import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BrokenInvariantError, DiskError } from '../../src/common/errors.ts'
import { EntryKind, LOG_START } from '../../src/raft/types.ts'
import {
  BURST_WRITES,
  LONG_BURST_DELAY_MS,
  LONG_BURST_WRITES,
  PAUSE_MS,
} from '../../src/replica/writes/commit-notifier.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'
import {
  DriverFixture,
  FIRST_WRITE_INDEX,
  FOUNDED_INDEX,
  RecordedRead,
  RecordedWrite,
  TICK_MS,
} from './support/driven.ts'

const THREE = ['n1', 'n2', 'n3']
const MiB = 1024 * 1024

function writes(count: number): RecordedWrite[] {
  return Array.from({ length: count }, (_, i) => new RecordedWrite(`k${i}`))
}

describe('the followers', () => {
  it("start from nothing with a new disk, even if the old disk's reply is still queued", async () => {
    const driven = await DriverFixture.leading(THREE)
    const { driver, clock } = driven
    const reply = { type: 'appendReply', from: 'n3', to: 'n1', term: driver.status.term } as const
    driver.receive([
      { ...reply, success: true, matchIndex: FOUNDED_INDEX, conflictIndex: 0, conflictTerm: 0 },
    ])
    const contact = { incarnation: 8, peerAddress: 'n3:1', clientAddress: '' }
    assert.equal(driver.reconfigure([{ type: 'learner', id: 'n3', contact }]), FOUNDED_INDEX + 1)
    await clock.advance(3 * TICK_MS)
    const commits = driven
      .takeSent()
      .flatMap((sent) => (sent.to === 'n3' && sent.type === 'heartbeat' ? [sent.leaderCommit] : []))
    assert.deepEqual([...new Set(commits)], [0])
  })

  it('are notified of a commit immediately when idle, and otherwise with the next entries', async () => {
    const driven = await DriverFixture.leading(THREE)
    const { term } = driven.driver.status
    const reply = { type: 'appendReply', from: 'n2', to: 'n1', term, success: true } as const
    const toldAfter = async (matchIndex: number): Promise<(string | number)[][]> => {
      driven.takeSent()
      await driven.receive({ ...reply, matchIndex, conflictIndex: 0, conflictTerm: 0 })
      const told = driven.takeSent().filter(({ to }) => to === 'n2')
      return told.map((message) => [message.type, 'leaderCommit' in message ? message.leaderCommit : 0])
    }
    const [first, second, third] = writes(3)
    driven.driver.write(first!)
    await driven.clock.settle()
    assert.deepEqual(await toldAfter(FIRST_WRITE_INDEX), [['heartbeat', FIRST_WRITE_INDEX]])
    driven.driver.write(second!)
    await driven.clock.settle()
    driven.log.held = true
    driven.driver.write(third!)
    await driven.clock.settle()
    assert.deepEqual(await toldAfter(FIRST_WRITE_INDEX + 1), [], 'a write is in progress')
  })

  describe('during a burst of writes', () => {
    /**
     * A leader after a burst. `commit` makes one more write, and resolves to whether n2 was notified of its commit
     * immediately.
     */
    async function inBurst() {
      const driven = await DriverFixture.leading(THREE)
      const { term } = driven.driver.status
      const reply = { type: 'appendReply', from: 'n2', to: 'n1', term, success: true } as const
      const wasTold = (): boolean =>
        driven.takeSent().some((each) => each.type === 'heartbeat' && each.isNews)
      let matchIndex = FIRST_WRITE_INDEX - 1
      const commit = async (needsCommitNotice = false): Promise<boolean> => {
        driven.driver.write(Object.assign(new RecordedWrite('k'), { needsCommitNotice }))
        await driven.clock.settle()
        await driven.receive({ ...reply, matchIndex: ++matchIndex, conflictIndex: 0, conflictTerm: 0 })
        return wasTold()
      }
      await driven.clock.advance(PAUSE_MS)
      for (let i = 0; i < BURST_WRITES; i++) assert.equal(await commit(), true)
      assert.equal(await commit(), false)
      return { driven, commit, wasTold }
    }

    it('are notified with the next entries, and of the last commit after a pause', async () => {
      const { driven, commit, wasTold } = await inBurst()
      assert.equal(await commit(), false)
      await driven.clock.advance(PAUSE_MS)
      assert.equal(wasTold(), true)
      assert.equal(await commit(), true, 'the burst is over')
    })

    it('are notified of the last commit of a long burst, whose writes share a timer', async () => {
      const { driven, commit, wasTold } = await inBurst()
      for (let i = 0; i < LONG_BURST_WRITES; i++) assert.equal(await commit(), false)
      await driven.clock.advance(LONG_BURST_DELAY_MS)
      assert.equal(wasTold(), true)
      assert.equal(await commit(), true, 'the burst is over')
    })

    it('are notified immediately of a write that one of them forwarded, because its client is waiting', async () => {
      const { commit } = await inBurst()
      for (let i = 0; i < 2 * BURST_WRITES; i++) assert.equal(await commit(true), true)
    })
  })
})

describe("the core's clock", () => {
  const heartbeat = {
    type: 'heartbeat',
    from: 'n2',
    to: 'n1',
    term: 1,
    leaderCommit: 0,
    readContext: 0,
  } as const

  it('wakes a leader for its next heartbeat, regardless of input since the last one', async () => {
    const driven = await DriverFixture.leading(THREE)
    await driven.clock.advance(10 * TICK_MS + 2)
    const untilTimer = (): number => Math.min(...driven.clock.timers)
    const before = untilTimer()
    assert.ok(before > TICK_MS + 1, `${before}`)
    await driven.clock.advance(TICK_MS)
    driven.log.held = true
    driven.driver.write(new RecordedWrite('k'))
    await driven.clock.settle()
    assert.equal(untilTimer(), before - TICK_MS)
  })

  it('does not wake a follower between heartbeats', async () => {
    const driven = await DriverFixture.create(THREE)
    const intervalMs = 2 * TICK_MS + 1
    for (let i = 0; i < 5; i++) {
      await driven.receive(heartbeat)
      const untilTimer = Math.min(...driven.clock.timers)
      assert.ok(untilTimer > intervalMs, `${untilTimer}`)
      await driven.clock.advance(intervalMs)
    }
  })

  it('counts elapsed time before handling a message, so that a promise lasts its full duration', async () => {
    const driven = await DriverFixture.create(THREE)
    await driven.receive(heartbeat)
    await driven.clock.advance(TICK_MS / 2)
    for (let i = 0; i < 3; i++) {
      // Time passes while the node is idle. Then the leader sends one last message.
      driven.clock.spend(4 * TICK_MS)
      await driven.receive(heartbeat)
    }
    await driven.clock.advance(9 * TICK_MS - 1)
    assert.equal(driven.driver.status.role, 'follower')
    await driven.clock.advance(12 * TICK_MS)
    assert.equal(driven.driver.status.role, 'preCandidate')
  })

  it('does not count a pause of the process', async () => {
    const driven = await DriverFixture.create(THREE)
    await driven.receive(heartbeat)
    driven.clock.pass(100 * TICK_MS)
    await driven.clock.settle()
    assert.equal(driven.driver.status.role, 'follower')
  })
})

describe('group commit', () => {
  it('batches writes from one turn into one append, and those that arrive during it into the next', async () => {
    const driven = await DriverFixture.leading()
    driven.log.held = true
    const before = driven.log.appends.length
    const [a, b, c, d] = writes(4)
    driven.driver.write(a!)
    driven.driver.write(b!)
    await driven.clock.settle()
    driven.driver.write(c!)
    await driven.clock.settle()
    driven.driver.write(d!)
    await driven.clock.settle()
    assert.equal(driven.log.appends.length, before + 1, 'one append at a time')
    assert.equal(
      a!.responses.length + b!.responses.length,
      0,
      'nothing is answered before its write is durable',
    )

    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual([a!.succeeded, b!.succeeded, c!.succeeded, d!.succeeded], [true, true, false, false])
    driven.log.release()
    await driven.clock.settle()
    assert.ok(c!.succeeded && d!.succeeded)
    const counts = driven.log.appends
      .slice(before)
      .map((append) => append.reduce((sum, { entries }) => sum + entries.length, 0))
    assert.deepEqual(counts, [1 + 2, 2], 'the first has a stamp')
  })

  it("puts a small write ahead of other clients' large ones, and limits the large ones in flight", async () => {
    const driven = await DriverFixture.leading(THREE, { maxWaitingBytes: 64 * MiB })
    const large = Array.from({ length: 9 }, (_, i) => new RecordedWrite(`large ${i}`, Buffer.alloc(MiB)))
    const appended = (): string[] =>
      driven.log.appends
        .flat()
        .flatMap(({ entries }) =>
          entries.flatMap(({ kind, size }) => (kind !== EntryKind.Command ? [] : size > MiB ? 'L' : 's')),
        )
    driven.takeSent()
    for (const write of large) driven.driver.write(write)
    const [small] = writes(1)
    driven.driver.write(small!)
    await driven.clock.settle()
    assert.equal(appended().join(''), 'Ls', 'the second waits until the link has room')
    const { term } = driven.driver.status
    const reply = { type: 'appendReply', from: 'n2', to: 'n1', term, success: true } as const
    for (const matchIndex of [FIRST_WRITE_INDEX, FIRST_WRITE_INDEX + 1])
      await driven.receive({ ...reply, matchIndex, conflictIndex: 0, conflictTerm: 0 })
    assert.ok(small!.succeeded && large[0]!.succeeded)
    assert.equal(appended().join(''), 'LsL', 'and goes at once when it has')
  })

  it('responds to each write once, with its own result, in log order', async () => {
    const driven = await DriverFixture.leading()
    const all = writes(50)
    for (const write of all) driven.driver.write(write)
    await driven.clock.settle()
    assert.deepEqual(
      all.map(({ responses }) => responses.map((answer) => 'revision' in answer && answer.revision)),
      all.map((_, i) => [i + 2]),
    )
  })
})

describe('promises', () => {
  it("a vote is sent only once it is on disk, and a vote request only once the candidate's own vote is", async () => {
    const driven = await DriverFixture.create(THREE)
    driven.log.held = true
    const lastLog = { lastLogIndex: 0, lastLogTerm: 0 }
    await driven.receive({ type: 'vote', from: 'n2', to: 'n1', term: 5, ...lastLog })
    assert.ok(driven.log.waiting)
    assert.deepEqual(driven.takeSent(), [])
    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual(driven.takeSent(), [{ type: 'voteReply', from: 'n1', to: 'n2', term: 5, granted: true }])
  })

  it('a promise made during a write waits for the write that persists it, not the one in progress', async () => {
    const driven = await DriverFixture.create(THREE)
    driven.log.held = true
    const lastLog = { lastLogIndex: 0, lastLogTerm: 0 }
    await driven.receive({ type: 'vote', from: 'n2', to: 'n1', term: 5, ...lastLog })
    await driven.receive({ type: 'vote', from: 'n3', to: 'n1', term: 6, ...lastLog })
    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual(
      driven.takeSent().map(({ to }) => to),
      ['n2'],
      'the second vote is not on disk',
    )
    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual(
      driven.takeSent().map(({ to, term }) => [to, term]),
      [['n3', 6]],
    )
  })

  it('a heartbeat is acknowledged without waiting for the disk', async () => {
    const driven = await DriverFixture.create(THREE)
    await driven.depose()
    await driven.clock.settle()
    driven.log.held = true
    driven.takeSent()
    await driven.receive({ type: 'vote', from: 'n3', to: 'n1', term: 1, lastLogIndex: 0, lastLogTerm: 0 })
    await driven.depose()
    assert.ok(driven.log.waiting, 'the new term is on its way to the disk')
    await driven.receive({
      type: 'heartbeat',
      from: 'n2',
      to: 'n1',
      term: 2,
      leaderCommit: 0,
      readContext: 9,
    })
    const replies = driven.takeSent().filter(({ type }) => type === 'heartbeatReply')
    assert.equal(replies.length, 2)
  })
})

describe('a failed write', () => {
  it('stops the driver: in-flight writes have an unknown outcome, and queued ones were not executed', async () => {
    const driven = await DriverFixture.leading()
    driven.log.held = true
    const [underWay, queued, late] = writes(3)
    driven.driver.write(underWay!)
    await driven.clock.settle()
    driven.driver.write(queued!)
    const read = new RecordedRead('k')
    const error = new DiskError('the disk is gone')
    driven.log.release(error)
    await driven.clock.settle()
    driven.driver.read(read)
    driven.driver.write(late!)
    await driven.clock.advance(100 * TICK_MS)
    assert.deepEqual(driven.failures, [error])
    assert.equal(underWay!.failure?.notExecuted, false)
    assert.equal(queued!.failure?.notExecuted, true)
    assert.equal(late!.failure?.notExecuted, true)
    assert.equal(read.code, 'UNAVAILABLE')
    assert.deepEqual(driven.takeSent(), [], 'it says nothing any more')
    assert.equal(driven.clock.timerCount, 0)
  })

  it('does not send its promises', async () => {
    const driven = await DriverFixture.create(THREE)
    driven.log.held = true
    await driven.receive({ type: 'vote', from: 'n2', to: 'n1', term: 5, lastLogIndex: 0, lastLogTerm: 0 })
    driven.log.release(new DiskError('the disk is gone'))
    await driven.clock.settle()
    assert.deepEqual(driven.takeSent(), [])
    assert.equal(driven.failures.length, 1)
  })

  it('during shutdown is reported as an unclean stop', async () => {
    const driven = await DriverFixture.leading()
    driven.log.held = true
    const [write] = writes(1)
    driven.driver.write(write!)
    await driven.clock.settle()
    const stopped = driven.driver.stop()
    assert.equal(write!.failure?.notExecuted, false)
    const error = new DiskError('the disk is gone')
    driven.log.release(error)
    await stopped
    assert.deepEqual(driven.failures, [error])
  })
})

describe('stop', () => {
  it('responds to everything immediately, waits for the write in progress, then sends nothing', async () => {
    const driven = await DriverFixture.leading()
    driven.log.held = true
    const [underWay, queued] = writes(2)
    driven.driver.write(underWay!)
    await driven.clock.settle()
    driven.driver.write(queued!)
    let over = false
    const stopped = driven.driver.stop().then(() => (over = true))
    assert.equal(underWay!.failure?.notExecuted, false)
    assert.equal(queued!.failure?.notExecuted, true)
    await driven.clock.settle()
    assert.equal(over, false)
    driven.log.release()
    await stopped
    await driven.clock.advance(100 * TICK_MS)
    assert.deepEqual(driven.failures, [])
    assert.equal(underWay!.responses.length, 1)
    assert.equal(driven.clock.timerCount, 0)
  })

  it('refuses stale reads too, and ignores messages', async () => {
    const driven = await DriverFixture.leading()
    await driven.driver.stop()
    const read = new RecordedRead('k', new DiskError('the state is closed'))
    driven.driver.readApplied(read)
    assert.equal(read.code, 'UNAVAILABLE')
    await driven.depose()
    assert.deepEqual([driven.failures, driven.takeSent()], [[], []])
  })
})

describe('limits', () => {
  it('refuses proposals beyond the count and byte limits as not executed', async () => {
    const driven = await DriverFixture.leading(['n1'], { maxWaitingProposals: 3, maxWaitingBytes: 1000 })
    driven.log.held = true
    const all = writes(4)
    for (const write of all) driven.driver.write(write)
    assert.deepEqual(
      all.map(({ failure }) => failure?.code),
      [undefined, undefined, undefined, 'RESOURCE_EXHAUSTED'],
    )
    assert.equal(all[3]!.failure?.notExecuted, true)
    await driven.clock.settle()
    driven.log.release()
    await driven.clock.settle()
    const large = [new RecordedWrite('a', Buffer.alloc(1000)), new RecordedWrite('b')]
    for (const write of large) driven.driver.write(write)
    assert.deepEqual(
      large.map(({ failure }) => failure?.code),
      [undefined, 'RESOURCE_EXHAUSTED'],
    )
    await driven.clock.settle()
    driven.log.release()
    await driven.clock.settle()
    const after = new RecordedWrite('c')
    driven.driver.write(after)
    await driven.clock.settle()
    driven.log.release()
    await driven.clock.settle()
    assert.ok(after.succeeded, 'what was answered waits no longer')
  })

  it('refuses reads beyond the limit, and stops counting completed ones', async () => {
    const driven = await DriverFixture.leading(THREE, { maxWaitingProposals: 2 })
    const reads = [1, 2, 3].map(() => new RecordedRead('k'))
    for (const read of reads) driven.driver.read(read)
    assert.deepEqual(
      reads.map(({ code }) => code),
      [undefined, undefined, 'RESOURCE_EXHAUSTED'],
    )
    await driven.clock.settle()
    const round = driven.takeSent().find(({ type }) => type === 'heartbeat')
    assert.ok(round?.type === 'heartbeat')
    const { term, readContext } = round
    await driven.receive({ type: 'heartbeatReply', from: 'n2', to: 'n1', term, readContext })
    assert.deepEqual(
      reads.map(({ responses }) => responses.length),
      [1, 1, 1],
    )
    const next = new RecordedRead('k')
    driven.driver.read(next)
    assert.equal(next.code, undefined)
  })

  it('serves stale reads in time slices, and refuses those beyond the limit', async () => {
    const driven = await DriverFixture.leading(['n1'], { maxWaitingProposals: 2 })
    const get = driven.machine.get.bind(driven.machine)
    driven.machine.get = (key) => (driven.clock.spend(10), get(key))
    const reads = [1, 2, 3, 4].map(() => new RecordedRead('k'))
    for (const read of reads) driven.driver.readApplied(read)
    assert.deepEqual(
      reads.map(({ responses, code }) => code ?? responses.length),
      [1, 0, 0, 'RESOURCE_EXHAUSTED'],
    )
    await driven.clock.settle()
    assert.deepEqual(
      reads.map(({ responses, code }) => code ?? responses.length),
      [1, 1, 1, 'RESOURCE_EXHAUSTED'],
    )
  })

  it('refuses proposals while too much state is waiting for a checkpoint', async () => {
    const driven = await DriverFixture.leading(['n1'], { maxUnwrittenBytes: 30 })
    const [first, second, third] = writes(3)
    driven.driver.write(first!)
    await driven.clock.settle()
    driven.driver.write(second!)
    assert.equal(second!.failure?.code, 'RESOURCE_EXHAUSTED')
    await driven.clock.advance(1100)
    driven.driver.write(third!)
    await driven.clock.settle()
    assert.ok(third!.succeeded, 'the checkpoint made room')
  })

  it('stops applying while too much state is waiting for a checkpoint, whichever node is leader', async () => {
    const driven = await DriverFixture.create(['n1', 'n2', 'n3'], { maxUnwrittenBytes: 500 })
    const leads = { term: 1, from: 'n2', to: 'n1' } as const
    const commands = Array.from({ length: 4 }, (_, i) => new RecordedWrite(`k${i}`, 'v'.repeat(800)))
    const entries = sealEntries(
      LOG_START,
      1,
      commands.map(({ kind, data }) => ({ kind, data })),
    )
    const previous = { prevLogIndex: 0, prevLogTerm: 0, prevChecksum: 0 }
    await driven.receive({ type: 'append', ...leads, ...previous, entries, leaderCommit: 4 })
    const applied: number[] = []
    for (let second = 0; second < 5; second++) {
      applied.push(driven.machine.applied.index)
      for (let i = 0; i < 11; i++) {
        await driven.clock.advance(100)
        await driven.receive({ type: 'heartbeat', ...leads, leaderCommit: 4, readContext: 0 })
      }
    }
    assert.deepEqual(applied, [1, 2, 3, 4, 4], 'one, and then one more after each checkpoint')
    assert.deepEqual(driven.failures, [])
  })
})

describe('a leader that steps down', () => {
  it('fails queued writes as not executed and logged writes as unknown, and refuses reads in a round', async () => {
    const driven = await DriverFixture.leading(THREE)
    driven.log.held = true
    const [inLog, queued] = writes(2)
    driven.driver.write(inLog!)
    await driven.clock.settle()
    driven.driver.write(queued!)
    const reads = [new RecordedRead('k'), new RecordedRead('k')]
    driven.driver.read(reads[0]!)
    await driven.clock.settle()
    driven.driver.read(reads[1]!)
    await driven.depose()
    assert.deepEqual([inLog!.failure?.code, inLog!.failure?.notExecuted], ['UNAVAILABLE', false])
    assert.equal(queued!.failure?.notExecuted, true)
    assert.deepEqual([reads[0]!.code, reads[0]!.responses.length], ['NOT_LEADER', 1])
    assert.deepEqual(reads[1]!.responses, [], 'its round had not begun, so it waits for the new leader')
    assert.equal(driven.takeSent().at(-1)?.type, 'readIndex')
    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual([inLog!.responses.length, queued!.responses.length], [1, 1])
    assert.deepEqual(driven.failures, [])
  })

  it('then redirects to the new leader at its reported address', async () => {
    const driven = await DriverFixture.leading(THREE)
    await driven.depose()
    await driven.depose()
    const [write] = writes(1)
    driven.driver.write(write!)
    assert.deepEqual(write!.failure?.leader, {
      id: 'n2',
      clientAddress: 'n2:7001',
      term: driven.driver.status.term,
    })
  })
})

describe('an unreadable state', () => {
  it('fails every read in the round once, and stops the node', async () => {
    const driven = await DriverFixture.leading()
    const error = new DiskError('the state is broken')
    const reads = [new RecordedRead('k'), new RecordedRead('k', error), new RecordedRead('k')]
    for (const read of reads) driven.driver.read(read)
    await driven.clock.settle()
    assert.deepEqual(
      reads.map(({ responses }) => responses.length),
      [1, 1, 1],
    )
    assert.deepEqual(
      reads.map(({ code }) => code),
      [undefined, 'UNAVAILABLE', 'UNAVAILABLE'],
    )
    assert.deepEqual(driven.failures, [error])
  })

  it('treats any error other than a disk failure as a broken invariant', async () => {
    const driven = await DriverFixture.leading()
    const read = new RecordedRead('k', new TypeError('a mistake'))
    driven.driver.readApplied(read)
    assert.equal(read.code, 'UNAVAILABLE')
    assert.ok(driven.failures[0] instanceof BrokenInvariantError)
  })
})

describe('a flood of writes alongside an occasional write', () => {
  it('is appended batch by batch, even with high latency to the followers', async () => {
    const driven = await DriverFixture.leading(['n1', 'n2', 'n3'], { maxWaitingProposals: 1000 })
    const { data, kind } = new RecordedWrite('k')
    for (let i = 0; i <= 500; i++) driven.driver.write({ data, kind, session: i < 500 ? 1 : 2 })
    const logged = (): number => driven.log.appends.flat().flatMap(({ entries }) => entries).length
    const before = logged()
    await driven.clock.advance(20)
    const first = logged() - before
    assert.ok(first > 25 && first < 75, `${first} entries`)
    await driven.clock.advance(10)
    assert.ok(logged() - before > first + 25, 'the next batch does not wait for the commit any longer')
  })
})
