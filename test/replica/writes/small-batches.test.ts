import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { DriverFixture, RecordedWrite } from '../support/driven.ts'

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
  await write(2, 0)
  const before = driven.log.appends.length
  const writes = await write(count, busyMs)
  const { term } = driven.driver.status
  const reply = {
    type: 'appendReply',
    from: 'n2',
    to: 'n1',
    term,
    success: true,
    matchIndex: 3,
    conflictIndex: 0,
    conflictTerm: 0,
  } as const
  return { driven, writes, reply, isWaiting: () => driven.log.appends.length === before }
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
