import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type CallOptions, DEFAULT_LIMITS } from '../../src/client/calls/arguments.ts'
import { CompositeCall } from '../../src/client/calls/composite-call.ts'
import { Namespace } from '../../src/client/calls/namespace.ts'
import type { Entry } from '../../src/client/calls/results.ts'
import type { Runtime } from '../../src/client/network/runtime.ts'
import { type UpdateCall, Updates } from '../../src/client/keys/updates.ts'
import { sleep } from '../../src/common/clock.ts'
import { TimeoutError } from '../../src/common/errors.ts'
import { ManualClock, Outcome } from '../support/manual-clock.ts'

type Gate = (options: CallOptions) => Promise<void>

/** Admits 50 requests per second, in order. */
function rateLimit(clock: ManualClock): Gate {
  let freeAt = 0
  return async ({ timeoutMs = 0 }) => {
    const waitMs = Math.max(0, freeAt - clock.now())
    if (waitMs < timeoutMs) freeAt = clock.now() + waitMs + 20
    await sleep(clock, Math.min(waitMs, timeoutMs))
    if (waitMs >= timeoutMs) throw new TimeoutError('rate limit exceeded')
  }
}

/** Returns a function that updates one key, and takes `changeMs` to compute the value. */
function updaterOn(
  clock: ManualClock,
  admit?: Gate,
): (changeMs: number, writes?: boolean) => Promise<unknown> {
  const updates = new Updates({ clock, random: () => 0.5 } as unknown as Runtime, 5000)
  let revision = 1
  const client = {
    async read(_keys: string[], options: CallOptions) {
      await admit?.(options)
      return { revision, entries: [{ modRevision: revision }] }
    },
    async cas(_key: string, { modRevision }: Entry, _value: string, options: CallOptions) {
      await admit?.(options)
      const succeeded = modRevision === revision
      if (succeeded) revision++
      return { succeeded, revision }
    },
  } as unknown as UpdateCall['client']
  const call = {
    method: 'update',
    client,
    namespace: new Namespace(DEFAULT_LIMITS),
    outer: new CompositeCall('update'),
    storeKeys: [Buffer.from('k')],
  } as const
  return (changeMs, writes = true) =>
    updates.run({ ...call, change: () => sleep(clock, changeMs).then(() => (writes ? 'v' : undefined)) }, {})
}

describe('the default timeout of an update', () => {
  it('does not start over when later calls overtake it', async () => {
    const clock = new ManualClock()
    const update = updaterOn(clock)
    const keepUpdating = async (): Promise<void> => {
      while (clock.now() < 20_000) await update(50)
    }
    const slow = new Outcome(update(1500))
    const others = Promise.all([keepUpdating(), keepUpdating()])
    await clock.advance(10_000)
    assert.ok(slow.error instanceof TimeoutError)
    await clock.advance(11_000)
    await others
  })

  it('starts over while the calls ahead succeed', async () => {
    const clock = new ManualClock()
    const update = updaterOn(clock)
    const all = new Outcome(Promise.all(Array.from({ length: 30 }, () => update(500))))
    await clock.advance(20_000)
    assert.equal(all.value?.length, 30)
  })

  for (const writes of [true, false]) {
    it(`outlasts a rate limit in a burst of calls that write ${writes ? 'the key' : 'nothing'}`, async () => {
      const clock = new ManualClock()
      const update = updaterOn(clock, rateLimit(clock))
      const all = new Outcome(Promise.all(Array.from({ length: 300 }, () => update(200, writes))))
      await clock.advance(100_000)
      assert.equal(all.value?.length, 300)
    })
  }
})

describe('an update whose function writes nothing', () => {
  it('sees the write of a quick call just ahead', async () => {
    const clock = new ManualClock()
    const update = updaterOn(clock)
    const both = new Outcome(Promise.all([update(20), update(0, false)]))
    await clock.advance(100)
    assert.deepEqual(both.value?.[1], { revision: 2 })
  })

  it('does not wait for a long line of writers', async () => {
    const clock = new ManualClock()
    const update = updaterOn(clock)
    const writers = Promise.all(Array.from({ length: 50 }, () => update(50)))
    const last = new Outcome(update(0, false))
    await clock.advance(600)
    assert.deepEqual(last.value, { revision: 1 })
    await clock.advance(5000)
    await writers
  })
})
