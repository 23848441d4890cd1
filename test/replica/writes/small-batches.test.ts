import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DriverFixture, FIRST_WRITE_INDEX, RecordedWrite, TICK_MS } from '../support/driven.ts'

/** A leader with two uncommitted writes, which gets more after it was busy for a while. */
async function leaderWith(count: number, busyMs: number) {
  const driven = await DriverFixture.leading(['n1', 'n2', 'n3'])
  const write = async (length: number, totalBusyMs: number): Promise<RecordedWrite[]> => {
    Object.assign(driven.clock, { busyMs: () => totalBusyMs })
    const writes = Array.from({ length }, () => new RecordedWrite('k'))
    for (const each of writes) driven.driver.write(each)
    await driven.clock.settle()
    return writes
  }
  const logged = await write(2, 0)
  const before = driven.log.appends.length
  const writes = await write(count, busyMs)
  const { term } = driven.driver.status
  const reply = {
    type: 'appendReply',
    from: 'n2',
    to: 'n1',
    term,
    success: true,
    matchIndex: FIRST_WRITE_INDEX + 1,
    conflictIndex: 0,
    conflictTerm: 0,
  } as const
  return { driven, logged, writes, reply, isWaiting: () => driven.log.appends.length === before }
}

describe('a batch behind an uncommitted one', () => {
  it('waits only if it is small and the leader is busy', async () => {
    assert.equal((await leaderWith(1, 1000)).isWaiting(), true)
    assert.equal((await leaderWith(1, 0)).isWaiting(), false)
    assert.equal((await leaderWith(8, 1000)).isWaiting(), false)
  })

  it('stops waiting at the commit', async () => {
    const { driven, reply, isWaiting } = await leaderWith(1, 1000)
    await driven.receive(reply)
    assert.equal(isWaiting(), false)
  })

  it('stops waiting soon if nothing is committed', async () => {
    const { driven, isWaiting } = await leaderWith(1, 1000)
    await driven.clock.advance(26)
    assert.equal(isWaiting(), false)
  })

  it('is refused if the leader is deposed meanwhile', async () => {
    const { driven, reply, writes } = await leaderWith(1, 1000)
    await driven.receive({ ...reply, term: reply.term + 1, success: false })
    await driven.clock.advance(26)
    assert.equal(writes[0]!.failure?.notExecuted, true)
  })
})

describe('a waiting batch', () => {
  const notExecuted = (writes: RecordedWrite[]) => writes.map(({ failure }) => failure?.notExecuted)

  /** The leader's disk hangs in the write of one batch, and another is queued. */
  async function withHungDisk() {
    const { driven, writes } = await leaderWith(2, 1000)
    driven.log.held = true
    await driven.clock.advance(26)
    assert.equal(driven.log.waiting, true)
    Object.assign(driven.clock, { busyMs: () => 2000 })
    const queued = new RecordedWrite('k')
    driven.driver.write(queued)
    return { driven, writes: [...writes, queued] }
  }

  /** Lets time pass while the followers respond to heartbeats, but acknowledge no entries. */
  async function idleWhile(driven: DriverFixture, condition: () => boolean): Promise<void> {
    const { term } = driven.driver.status
    for (let tick = 0; tick < 500 && condition(); tick++) {
      for (const from of ['n2', 'n3'])
        await driven.receive({ type: 'heartbeatReply', from, to: 'n1', term, readContext: 0 })
      await driven.clock.advance(TICK_MS)
    }
    assert.equal(condition(), false)
  }

  it('is committed when a hung disk recovers', async () => {
    const { driven, writes } = await withHungDisk()
    await driven.clock.advance(30)
    driven.log.held = false
    driven.log.release()
    await driven.clock.settle()
    await driven.agree()
    assert.ok(writes.every(({ succeeded }) => succeeded))
  })

  it('is refused when the leader steps down over a hung disk', async () => {
    const { driven, writes } = await withHungDisk()
    await idleWhile(driven, () => driven.driver.waiting > 0)
    assert.notEqual(driven.driver.status.role, 'leader')
    assert.deepEqual(notExecuted(writes), [false, false, true])
  })

  it('stays out of the log during a transfer, and is refused once the new leader is known', async () => {
    const { driven, logged, writes, isWaiting } = await leaderWith(1, 1000)
    driven.driver.input({ type: 'transferLeadership', to: ['n2'] })
    await driven.clock.advance(26)
    await driven.agree()
    assert.ok(logged.every(({ succeeded }) => succeeded))
    assert.deepEqual([isWaiting(), writes[0]!.responses], [true, []])
    await driven.depose()
    assert.deepEqual(notExecuted(writes), [true])
  })

  it('is committed after an aborted transfer', async () => {
    const { driven, writes, isWaiting } = await leaderWith(1, 1000)
    driven.driver.input({ type: 'transferLeadership', to: ['n3'] })
    await driven.agree()
    assert.equal(driven.driver.status.transferring, true)
    await idleWhile(driven, isWaiting)
    await driven.agree()
    assert.equal(writes[0]!.succeeded, true)
  })

  it('is refused immediately at a step-down, and never logged', async () => {
    const { driven, logged, writes } = await leaderWith(1, 1000)
    const before = driven.log.appends.length
    await driven.depose()
    assert.deepEqual(notExecuted([...logged, ...writes]), [false, false, true])
    await driven.clock.advance(26)
    assert.deepEqual(
      driven.log.appends
        .slice(before)
        .flat()
        .flatMap(({ entries }) => entries),
      [],
    )
  })

  for (const ending of ['shutdown', 'failure'])
    it(`is refused at a ${ending}, and leaves no timer`, async () => {
      const { driven, logged, writes, isWaiting } = await leaderWith(1, 1000)
      if (ending === 'shutdown') await driven.driver.stop()
      else driven.driver.fail(new Error('broken'))
      assert.deepEqual(notExecuted([...logged, ...writes]), [false, false, true])
      assert.equal(driven.clock.timerCount, 0)
      await driven.clock.advance(26)
      assert.equal(isWaiting(), true)
    })
})
