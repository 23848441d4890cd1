import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { BalsaError } from '../../src/common/errors.ts'
import { type FakeNode, Outcome, warmCluster } from './support.ts'

/** A leader that responds to writes only when the test says so, and 16 puts of 500 KB. */
async function heavyWriter(leader: Partial<Pick<FakeNode, 'pingMs' | 'hasRoom'>>, timeoutMs = 60_000) {
  const { client, clock, n1 } = await warmCluster(timeoutMs)
  Object.assign(n1, leader)
  const held: Parameters<typeof n1.serve>[0][] = []
  n1.sendsKeepalives = true
  n1.handler = (request) => (request.body.type === 'command' ? void held.push(request) : n1.serve(request))
  const puts = Array.from({ length: 16 }, (_, i) => new Outcome(client.put(`k${i}`, Buffer.alloc(500_000))))
  const respondAfter = async (ms: number) => {
    await clock.advance(ms)
    for (const request of held.splice(0)) n1.respond([request.id, n1.serve(request)])
    await clock.advance(10)
  }
  await clock.advance(10)
  return { client, clock, n1, held, puts, respondAfter }
}

describe('large writes of one client', () => {
  it('go one at a time over a narrow link, and let a read pass', async () => {
    const { client, clock, held, puts, respondAfter } = await heavyWriter({ pingMs: 1300 })
    for (let i = 0; i < 16; i++) {
      assert.equal(held.length, 1)
      const get = new Outcome(client.get('warm'))
      await clock.advance(10)
      assert.ok(get.value)
      await respondAfter(1200)
    }
    assert.ok(puts.every(({ value }) => value !== undefined))
  })

  it('all follow the first over a wide link, without waiting for its commit', async () => {
    const { clock, held } = await heavyWriter({ pingMs: 30 })
    await clock.advance(200)
    assert.equal(held.length, 16)
  })

  it('stay in the library until a busy leader has room', async () => {
    const { clock, n1, held } = await heavyWriter({ hasRoom: false })
    await clock.advance(200)
    assert.equal(held.length, 1)
    n1.hasRoom = true
    await clock.advance(300)
    assert.equal(held.length, 16)
  })

  it('follow the responses of a leader that never says whether it has room', async () => {
    const { held, puts, respondAfter } = await heavyWriter({ hasRoom: false })
    assert.equal(held.length, 1)
    for (let i = 0; i < 5; i++) await respondAfter(30)
    assert.ok(puts.every(({ value }) => value !== undefined))
  })

  it('are known not to be applied if they time out before their turn', async () => {
    const { clock, held, puts } = await heavyWriter({ pingMs: 2000 }, 1000)
    await clock.advance(1500)
    assert.equal(held.length, 1)
    assert.deepEqual(
      puts.map(({ error }) => (error as BalsaError).code),
      ['OUTCOME_UNKNOWN', ...Array<string>(15).fill('TIMEOUT')],
    )
  })
})
