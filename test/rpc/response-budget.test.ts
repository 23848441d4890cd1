import assert from 'node:assert/strict'
import { once } from 'node:events'
import { PassThrough } from 'node:stream'
import { describe, it } from 'node:test'
import { NodeBacklog } from '../../src/rpc/backlog.ts'
import { ResponseBudget, STALL_MS } from '../../src/rpc/response-budget.ts'
import { ManualClock } from '../support/manual-clock.ts'

const MiB = 1024 * 1024

/** A budget that admits `slots` responses, which may keep as many MiB. */
function setUp(slots: number) {
  const clock = new ManualClock()
  const budget = new ResponseBudget(clock, new NodeBacklog(2 * slots * MiB))
  const events: string[] = []
  const start = (name: string, connection = name) => {
    const evict = (): void => {
      events.push(`${name} evicted`)
      budget.release(user)
    }
    const user = { connection, evict }
    if (!budget.tryAdmit(user)) budget.enqueue(user, () => events.push(`${name} admitted`))
    return user
  }
  return { clock, budget, events, start }
}

describe('the response budget', () => {
  it('admits waiting connections in turn, and skips responses that were canceled', () => {
    const { budget, events, start } = setUp(1)
    const [a1, a2, a3, b1] = [start('a1', 'a'), start('a2', 'a'), start('a3', 'a'), start('b1', 'b')]
    for (const user of [a2, a1, b1, a3]) budget.release(user)
    assert.deepEqual(events, ['b1 admitted', 'a3 admitted'])
  })

  it('counts complete HTTP responses until they close, and drops the oldest of too many', async () => {
    const { budget } = setUp(1)
    const responses = Array.from({ length: 5 }, () => new PassThrough())
    for (const response of responses) budget.hold(response, 2 * MiB)
    assert.deepEqual(
      responses.map(({ destroyed }) => destroyed),
      [true, true, false, false, false],
    )
    assert.equal(budget.isTight, true)
    await Promise.all(responses.map((response) => once(response.destroy(), 'close')))
    assert.equal(budget.isTight, false)
  })

  it('leaves room for other connections', () => {
    const { budget, start } = setUp(8)
    for (let i = 0; i < 20; i++) start('flood')
    assert.equal(budget.tryAdmit({ connection: 'other', evict() {} }), true)
  })

  it('lets one response at a time exceed it', () => {
    const { budget, events, start } = setUp(2)
    const [a, b] = [start('a'), start('b')]
    assert.deepEqual(
      [budget.tryReserve(a, MiB), budget.tryReserve(b, MiB), budget.tryReserve(b, 1)],
      [true, true, false],
    )
    budget.grow(a, 50 * MiB, () => events.push('a'))
    budget.grow(b, 50 * MiB, () => events.push('b'))
    budget.grow(a, 50 * MiB, () => events.push('a'))
    assert.deepEqual(events, ['a', 'a'])
    budget.release(a)
    assert.deepEqual(events, ['a', 'a', 'b'])
  })

  it('evicts a stalled reader only when another response waits', async () => {
    const { budget, clock, events, start } = setUp(2)
    const progress = budget.awaitClient(start('slow'))
    budget.awaitClient(start('stalled'))
    await clock.advance(STALL_MS)
    progress.cancel()
    assert.deepEqual(events, [])
    start('next')
    assert.deepEqual(events, ['stalled evicted', 'next admitted'])
  })
})
