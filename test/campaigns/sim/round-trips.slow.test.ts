import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { KV_LIMITS } from '../../../src/kv/limits.ts'
import { startCluster } from '../../support/calm-cluster.ts'
import { Outcome } from '../../support/manual-clock.ts'
import { DOCUMENTED, SCENARIOS } from '../../support/round-trips.ts'
import { UNTRACKED_PREFIX } from '../../../campaigns/sim/workload/operation.ts'
import { DAY_MS } from '../../../src/common/units.ts'

/** A trip takes five times as long as a round, so a call's duration gives both counts. */
const ROUND_MS = 20
const TRIP_MS = 100

describe('the library', () => {
  it('takes the trips and rounds that the manual lists', () =>
    outsidePromises(() => {
      const calm = startCluster(3)
      const { events, ids, network } = calm.world
      for (const from of ids) for (const to of ids) network.link(from, to).addedMs = ROUND_MS / 2
      const expected = [...DOCUMENTED].filter(([, { rounds }]) => rounds !== undefined)
      const measured = expected.map(([name], i) => {
        const { prepare, call } = SCENARIOS[name]!
        const client = calm.client(`app${i}`).namespace(`${UNTRACKED_PREFIX}${i}/`)
        calm.waitFor(client.put('session', ''))
        if (prepare) calm.waitFor(prepare(client))
        calm.advance(2 * ROUND_MS)
        for (const id of ids) network.link(id, `app${i}`).addedMs = TRIP_MS
        const start = events.now
        const ms = calm.waitFor(call(client).then(() => events.now - start))
        calm.waitFor(client.close())
        return [name, { trips: Math.floor(ms / TRIP_MS), rounds: Math.round((ms % TRIP_MS) / ROUND_MS) }]
      })
      assert.deepEqual(measured, expected)
    }))
})

describe('a lock whose response is delayed', () => {
  function delayedLock(signal?: AbortSignal) {
    const calm = startCluster(1)
    const [client, other] = [calm.client('a'), calm.client('b')]
    calm.waitFor(client.put('session', ''))
    calm.world.network.block('n1', 'a')
    const lock = new Outcome(client.lock('work', { ttlMs: 500, signal }))
    const waiters = (): number => calm.waitFor(other.count({ prefix: 'work/' }))
    calm.advance(10)
    assert.equal(waiters(), 1)
    return { calm, client, other, lock, waiters }
  }

  it('is not granted after its lease has expired', () =>
    outsidePromises(() => {
      const { calm, other, lock } = delayedLock()
      calm.waitFor(other.lock('work'))
      calm.world.network.unblock('n1', 'a')
      calm.advance(3000)
      assert.equal(lock.settled, false)
    }))

  for (const way of ['abort', 'close'])
    it(`leaves the queue on ${way}`, () =>
      outsidePromises(() => {
        const wait = new AbortController()
        const { calm, client, waiters } = delayedLock(wait.signal)
        if (way === 'abort') wait.abort()
        else void client.close()
        calm.advance(10)
        assert.equal(waiters(), 0)
      }))
})

describe('a job', () => {
  it('is refused before it starts at the lease limit, but skipped if it is done', () =>
    outsidePromises(() => {
      const calm = startCluster(1, { ...KV_LIMITS, maxLeases: 3, reservedLeases: 0, lockLeases: 0 })
      const client = calm.client('a')
      const useLease = (key: string) => client.put(key, '', { ttlMs: 600_000 })
      assert.equal(
        calm.waitFor(client.runOnce('last', () => useLease('a'), { rememberMs: DAY_MS })).ran,
        true,
      )
      calm.waitFor(useLease('b'))
      assert.throws(() => calm.waitFor(client.runOnce('next', () => assert.fail(), { rememberMs: DAY_MS })), {
        code: 'RESOURCE_EXHAUSTED',
      })
      assert.equal(
        calm.waitFor(client.runOnce('last', () => assert.fail(), { rememberMs: DAY_MS })).ran,
        false,
      )
    }))

  for (const taskMs of [900, 3000])
    it(`is remembered from the end of a task of ${taskMs} ms`, () =>
      outsidePromises(() => {
        const calm = startCluster(1)
        const client = calm.client('a')
        const task = () => new Promise<void>((resolve) => void calm.world.events.after(taskMs, resolve))
        calm.waitFor(client.runOnce('job', task, { rememberMs: 200_000 }))
        const [lease] = calm.waitFor(client.leases())
        assert.ok(lease!.leftMs >= 200_000, `${lease!.leftMs} ms left`)
      }))
})
