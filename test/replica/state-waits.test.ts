import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ReplicaEvents, Topic } from '../../src/replica/events.ts'
import { StateWaits } from '../../src/replica/state-waits.ts'
import { ManualClock, Outcome } from '../support/manual-clock.ts'

function setUp() {
  const clock = new ManualClock()
  const events = new ReplicaEvents()
  const isIdle = () =>
    clock.timerCount === 0 &&
    Object.values(events).every((topic) => !(topic instanceof Topic) || topic.listeners.length === 0)
  return { clock, events, isIdle, waits: new StateWaits(clock, events) }
}

describe("a wait for the replica's state", () => {
  it('needs no timer or listener if the condition already holds', async () => {
    const { isIdle, waits } = setUp()
    assert.equal(await waits.until(() => true, 1000), true)
    assert.ok(isIdle())
  })

  for (const topic of [
    'advanced',
    'replaced',
    'checkpointed',
    'status',
    'readiness',
    'peerConnected',
    'stopping',
  ] as const)
    it(`ends without delay after the event "${topic}", each time`, async () => {
      const { clock, events, isIdle, waits } = setUp()
      for (let round = 0; round < 2; round++) {
        let isReached = false
        const wait = new Outcome(waits.until(() => isReached, 1000))
        await clock.advance(10)
        isReached = true
        for (const listener of events[topic].listeners) Reflect.apply(listener, undefined, [])
        await clock.advance(0)
        assert.equal(wait.value, true)
        assert.ok(isIdle())
      }
    })

  it('notices a change that has no event', async () => {
    const { clock, waits } = setUp()
    const wait = new Outcome(waits.until(() => clock.now() > 100, 1000))
    await clock.advance(120)
    assert.equal(wait.value, true)
  })

  it('ends at its own deadline', async () => {
    const { clock, isIdle, waits } = setUp()
    const timeouts = [77, 3, 31]
    const ends = timeouts.map(async (timeoutMs) => [await waits.until(() => false, timeoutMs), clock.now()])
    await clock.advance(77)
    assert.deepEqual(
      await Promise.all(ends),
      timeouts.map((timeoutMs) => [false, timeoutMs]),
    )
    assert.ok(isIdle())
  })

  it('is not checked after every batch of a busy node', async (t) => {
    const { clock, events, waits } = setUp()
    const condition = t.mock.fn(() => false)
    void waits.until(condition, 1000)
    for (let batch = 0; batch < 100; batch++) {
      for (const listener of events.advanced.listeners) listener()
      await clock.advance(0.125)
    }
    assert.equal(condition.mock.callCount(), 4)
  })

  it('fails alone if its condition throws', async () => {
    const { clock, isIdle, waits } = setUp()
    const broken = new Outcome(waits.until(() => clock.now() > 0 && assert.fail('broken'), 1000))
    const other = new Outcome(waits.until(() => clock.now() > 50, 1000))
    await clock.advance(100)
    assert.equal(broken.error?.message, 'broken')
    assert.equal(other.value, true)
    assert.ok(isIdle())
  })
})
