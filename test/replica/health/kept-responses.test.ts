import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { KV_LIMITS } from '../../../src/kv/limits.ts'
import { Sessions } from '../../../src/kv/sessions.ts'
import { KeptResponses } from '../../../src/replica/health/kept-responses.ts'
import { KIB, MIB } from '../../../src/common/units.ts'
import { bytes, refusal, Replica } from '../../kv/support.ts'
import { countSurvivors } from '../../support/garbage.ts'
import { ManualClock } from '../../support/manual-clock.ts'

describe('the responses that sessions keep', () => {
  it('are limited by closing idle sessions, whose retries are then refused', async () => {
    const replica = await Replica.create()
    const clock = new ManualClock()
    const status = { node: 'n1', limitBytes: 16 * MIB, usedRatio: 0, isLow: false }
    const responses = new KeptResponses({ state: replica, clock, memory: { status } })
    replica.put('k', 'x'.repeat(100 * KIB))
    const swap = (session: number) =>
      replica.run(
        { type: 'put', key: bytes('k'), value: new Uint8Array(100 * KIB), previous: true },
        session,
        1,
        1,
      )
    const sessions = Array.from({ length: 11 }, () => replica.open())
    for (const session of sessions) swap(session)
    replica.time(1000)
    assert.deepEqual([responses.isFull, responses.due()], [true, []], 'their clients may be about to retry')

    replica.time(1000 + KV_LIMITS.minSessionTtlMs)
    clock.pass(1000)
    const closing = responses.due()
    for (const { kind, data } of closing) replica.apply(kind, data)
    assert.deepEqual([responses.isOverBudget, replica.machine.sessionCount], [false, 2])
    assert.equal(refusal(swap(closing[0]!.session!)), 'SESSION_EXPIRED')
  })

  it('are freed with their sessions', async () => {
    const sessions = new Sessions(KV_LIMITS)
    for (let id = 1; id <= 100; id++) sessions.open(id, 0, undefined)
    const closed = Array.from({ length: 100 }, (_, i) => {
      const operation = { type: 'delete', key: bytes('k') } as const
      const admission = sessions.checkSequence({ session: i + 1, sequence: 1, firstUnacked: 1, operation }, 0)
      assert.ok(admission.outcome === 'apply')
      sessions.close(i + 1, undefined)
      return new WeakRef(admission.session)
    })
    assert.equal(await countSurvivors(closed), 0)
    assert.equal(sessions.size, 0)
  })
})
