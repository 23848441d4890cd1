import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Heartbeat } from '../../src/raft/messages.ts'
import { NOBODY, type PendingRead } from '../../src/replica/pending.ts'
import { Store } from '../../src/replica/store.ts'
import { WHOLE_RANGE } from '../../src/wire/range.ts'
import { Driven, RecordedRead } from './support/driven.ts'

class LeaseRead extends RecordedRead {
  readonly underLease = true
}

/** Reads under the lease. Returns the read and the heartbeats that it gave rise to. */
async function read(driven: Driven): Promise<{ answered: boolean; sent: Heartbeat[] }> {
  driven.takeSent()
  const call = new LeaseRead('k')
  driven.driver.read(call)
  await driven.clock.settle()
  const sent = driven.takeSent().filter((message) => message.type === 'heartbeat')
  return { answered: call.answers.length === 1, sent }
}

/** n2 promises what the heartbeat asks for: to vote for nobody for 90 ms. */
async function promise(driven: Driven, { term, readContext, leaseFrom }: Heartbeat): Promise<void> {
  const reply = { type: 'heartbeatReply', from: 'n2', to: 'n1', term, readContext } as const
  await driven.receive({ ...reply, leaseUntil: leaseFrom! + 90 })
}

describe('a read under the lease', () => {
  it('takes a round the first time, and none while the lease holds', async () => {
    const driven = await Driven.leading(['n1', 'n2', 'n3'])
    const first = await read(driven)
    assert.deepEqual([first.answered, first.sent.length], [false, 2])
    await promise(driven, first.sent[0]!)
    assert.deepEqual(await read(driven), { answered: true, sent: [] })

    const ordinary = new RecordedRead('k')
    driven.driver.read(ordinary)
    await driven.clock.settle()
    assert.equal(ordinary.answers.length, 0, 'others are confirmed by a majority as ever')
  })

  it('takes one after a pause of the process, before any timer has rung', async () => {
    const driven = await Driven.leading(['n1', 'n2', 'n3'])
    const { sent } = await read(driven)
    await promise(driven, sent[0]!)
    driven.clock.spend(89)
    assert.equal((await read(driven)).answered, true)
    driven.clock.spend(1)
    const late = await read(driven)
    assert.deepEqual([late.answered, new Set(late.sent.map(({ to }) => to)).size], [false, 2])
  })
})

describe('the entrance', () => {
  it('lets the lease be enough for keys and ranges if the client says so, but never for leases of keys', () => {
    const asked: PendingRead[] = []
    const never = (): void => assert.fail('only reads that have to be confirmed are asked for')
    const replication = {
      read: (call: PendingRead) => void asked.push(call),
      write: never,
      readApplied: never,
      hold: never,
    }
    const store = new Store(replication, { maxKeyBytes: 10, maxValueBytes: 10, maxRequestBytes: 100 })
    const keys = [Buffer.from('k')]
    const leases = { leases: [1n], renew: true, keys: false }
    for (const consistency of ['lease', 'linearizable'] as const) {
      store.read({ keys, consistency, revision: 0 }, 1, NOBODY)
      store.read({ keys: [...keys, ...keys], consistency, revision: 3 }, 1, NOBODY)
      store.read(
        { keys: [], range: { ...WHOLE_RANGE, from: keys[0]!, to: undefined }, consistency, revision: 0 },
        1,
        NOBODY,
      )
      store.read({ keys: [], leases, consistency, revision: 0 }, 1, NOBODY)
    }
    const enough = asked.map(({ underLease }) => underLease)
    assert.deepEqual(enough, [true, true, true, false, false, false, false, false])
  })
})
