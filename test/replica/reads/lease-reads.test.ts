import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Heartbeat } from '../../../src/raft/messages.ts'
import type { ReadRequest } from '../../../src/wire/keys/reads.ts'
import { WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import { DriverFixture, IGNORED, RecordedRead } from '../support/driven.ts'

/** Performs a lease read. Returns its outcome and the heartbeats that it triggered. */
async function read(driven: DriverFixture): Promise<{ answered: boolean; sent: Heartbeat[] }> {
  driven.takeSent()
  const call = new RecordedRead('k', undefined, 'lease')
  driven.driver.read(call)
  await driven.clock.settle()
  const sent = driven.takeSent().filter((message) => message.type === 'heartbeat')
  return { answered: call.responses.length === 1, sent }
}

/** Has n2 promise what the heartbeat requests: not to vote for 90 ms. */
async function promise(driven: DriverFixture, { term, readContext, leaseFrom }: Heartbeat): Promise<void> {
  const reply = { type: 'heartbeatReply', from: 'n2', to: 'n1', term, readContext } as const
  await driven.receive({ ...reply, leaseUntil: leaseFrom! + 90 })
}

describe('a lease read', () => {
  it('needs a round the first time, and none while the lease is valid', async () => {
    const driven = await DriverFixture.leading(['n1', 'n2', 'n3'])
    const first = await read(driven)
    assert.deepEqual([first.answered, first.sent.length], [false, 2])
    await promise(driven, first.sent[0]!)
    assert.deepEqual(await read(driven), { answered: true, sent: [] })

    const ordinary = new RecordedRead('k')
    driven.driver.read(ordinary)
    await driven.clock.settle()
    assert.equal(ordinary.responses.length, 0, 'others are confirmed by a majority as ever')
  })

  it('needs a round after a process pause, before any timer has fired', async () => {
    const driven = await DriverFixture.leading(['n1', 'n2', 'n3'])
    const { sent } = await read(driven)
    await promise(driven, sent[0]!)
    driven.clock.spend(89)
    assert.equal((await read(driven)).answered, true)
    driven.clock.spend(1)
    const late = await read(driven)
    assert.deepEqual([late.answered, new Set(late.sent.map(({ to }) => to)).size], [false, 2])
  })

  it('suffices for keys and ranges if the client opts in, but never for key leases', async () => {
    const driven = await DriverFixture.leading(['n1', 'n2', 'n3'])
    await promise(driven, (await read(driven)).sent[0]!)
    const keys = [Buffer.from('k')]
    const bodies: Omit<ReadRequest, 'consistency'>[] = [
      { keys, revision: 0 },
      { keys: [...keys, ...keys], revision: 1 },
      { keys: [], range: { ...WHOLE_RANGE, from: keys[0]!, to: undefined }, revision: 0 },
      { keys: [], leases: { leases: [1n], renew: true, keys: false }, revision: 0 },
    ]
    const served: string[] = []
    for (const consistency of ['lease', 'linearizable'] as const) {
      for (const [i, body] of bodies.entries()) {
        const succeed = (): void => void served.push(`${consistency} ${i}`)
        driven.driver.read({ ...IGNORED, body: { ...body, consistency }, succeed })
      }
    }
    await driven.clock.settle()
    assert.deepEqual(served.sort(), ['lease 0', 'lease 1', 'lease 2'])
  })
})
