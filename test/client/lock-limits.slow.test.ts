import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { Process } from '../../campaigns/sim/engine/process.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { createClient } from '../../campaigns/sim/workload/library.ts'
import type { BalsaClient, BalsaError, Lock, LockOptions } from '../../src/index.ts'
import { KV_LIMITS } from '../../src/kv/limits.ts'
import { startCluster } from '../support/calm-cluster.ts'
import { Outcome } from '../support/manual-clock.ts'
import { DAY_MS } from '../../src/common/units.ts'

type Call = (client: BalsaClient, task: (lock: Lock) => unknown, options?: LockOptions) => Promise<unknown>

const CALLS: Record<string, Call> = {
  'a lock': (client, task, options) => client.lock('work', task, options),
  'a reader': (client, task, options) => client.lock('work', task, { ...options, mode: 'shared' }),
  'a job': (client, task, options) => client.runOnce('work', task, { rememberMs: DAY_MS, ...options }),
  'a job with a named lock': (client, task, options) =>
    client.runOnce('job', task, { rememberMs: DAY_MS, ...options, lock: 'work' }),
}

const LIMITED = { ttlMs: 3000, maxHoldMs: 10_000 }

function setUp() {
  const calm = startCluster(1)
  const sleep = (ms: number) => new Promise<void>((resolve) => void calm.world.events.after(ms, resolve))
  return { calm, sleep, client: calm.client('a'), other: calm.client('b') }
}

const test = (name: string, body: () => void) => void it(name, () => outsidePromises(body))

for (const [name, call] of Object.entries(CALLS)) {
  describe(`${name} with maxHoldMs`, () => {
    test('abandons a task that hangs once its lease has expired, and not before', () => {
      const { calm, client, other } = setUp()
      let signal!: AbortSignal
      const held = new Outcome(call(client, (lock) => new Promise(() => (signal = lock.signal)), LIMITED))
      calm.advance(100)
      const next = new Outcome(other.lock('work'))
      calm.advance(9800)
      assert.equal(signal.aborted, false)
      calm.advance(200)
      assert.equal((signal.reason as BalsaError).reason, 'MAX_HOLD_EXCEEDED')
      calm.advance(1500)
      assert.deepEqual([held.settled, next.settled], [false, false])
      calm.advance(1600)
      assert.deepEqual(
        [held.error?.name, (held.error as BalsaError).reason],
        ['LockLostError', 'MAX_HOLD_EXCEEDED'],
      )
      assert.ok(next.value)
      const closedFrom = calm.world.events.now
      assert.ok(calm.waitFor(client.close().then(() => calm.world.events.now)) < closedFrom + 100)
    })

    test('is released as soon as the task stops', () => {
      const { calm, client, other } = setUp()
      const task = ({ signal }: Lock) => new Promise((resolve) => signal.addEventListener('abort', resolve))
      const held = new Outcome(call(client, task, LIMITED))
      calm.advance(10_100)
      assert.equal(held.error?.name, 'TaskStoppedError')
      assert.equal(calm.waitFor(other.count({ prefix: 'work/' })), 0)
    })

    test('succeeds only if the task finishes in time', () => {
      for (const taskMs of [9000, 10_500]) {
        const { calm, client, sleep } = setUp()
        const held = new Outcome(call(client, (lock) => sleep(taskMs).then(lock.markFinished), LIMITED))
        calm.advance(taskMs + 100)
        const reason = taskMs > LIMITED.maxHoldMs ? 'MAX_HOLD_EXCEEDED' : undefined
        assert.deepEqual([held.settled, held.error && (held.error as BalsaError).reason], [true, reason])
      }
    })
  })

  describe(`${name} whose cluster dies`, () => {
    const dieDuring = (end: () => void, waitMs: number) => {
      const { calm, client, sleep } = setUp()
      const task = () => {
        calm.world.nodes[0]!.crash(false)
        return sleep(50).then(end)
      }
      const held = new Outcome(call(client, task))
      calm.advance(waitMs)
      return held.error
    }

    test("passes on its task's error soon", () => {
      const failure = new Error('failed')
      const fail = () => {
        throw failure
      }
      assert.equal(dieDuring(fail, name.startsWith('a job') ? 4500 : 2500), failure)
    })

    test('is released by the end of `close`, if the cluster is back within the timeout', () => {
      const { calm, client, other } = setUp()
      const node = calm.world.nodes[0]!
      const task = () => {
        node.crash(false)
        calm.world.events.after(name.startsWith('a job') ? 4300 : 2300, () => node.start())
        throw new Error('failed')
      }
      const closed = new Outcome(call(client, task, { ttlMs: 600_000 }).finally(() => client.close()))
      while (!closed.settled) calm.advance(100)
      assert.equal(calm.waitFor(other.count({ prefix: 'work/' })), 0)
    })

    test('does not hold up `close` for the whole of a long timeout', () => {
      const { calm } = setUp()
      const { world } = calm
      const patient = { network: world.network, plan: { timeoutMs: 60_000 } }
      const client = createClient(new Process('c', world.events), patient, world.ids, Rng.of(1, 'c'))
      const task = () => {
        world.nodes[0]!.crash(false)
        throw new Error('failed')
      }
      const closed = new Outcome(call(client, task).finally(() => client.close()))
      calm.advance(7500)
      assert.ok(closed.settled)
    })

    if (!name.startsWith('a job'))
      test('fails as soon as it has given up its lease', () => {
        assert.equal(dieDuring(() => {}, 9500)?.name, 'LockLostError')
      })
  })

  test(`${name} is free when its task's error arrives`, () => {
    const { calm, client, other } = setUp()
    calm.waitFor(other.count({ prefix: 'work/' }))
    const count = call(client, () => Promise.reject(new Error())).catch(() =>
      other.count({ prefix: 'work/' }),
    )
    assert.equal(calm.waitFor(count), 0)
  })
}

describe('maxHoldMs', () => {
  test('ends a lock without a task', () => {
    const { calm, client, other } = setUp()
    const lock = calm.waitFor(client.lock('work', LIMITED))
    const next = new Outcome(other.lock('work'))
    calm.advance(10_100)
    assert.deepEqual([lock.signal.aborted, next.settled], [true, false])
    calm.advance(3000)
    assert.ok(next.value)
  })

  test('leaves a task alone that has released its lock', () => {
    const { calm, client, sleep } = setUp()
    const task = (lock: Lock) => lock.release().then(() => sleep(20_000).then(() => 'done'))
    const held = new Outcome(client.lock('work', task, LIMITED))
    calm.advance(20_100)
    assert.equal(held.value, 'done')
  })

  test('records a late job that never looked at its signal', () => {
    const { calm, client, sleep } = setUp()
    const held = new Outcome(client.runOnce('work', () => sleep(10_500), { rememberMs: DAY_MS, ...LIMITED }))
    calm.advance(10_600)
    assert.equal((held.error as BalsaError).reason, 'MAX_HOLD_EXCEEDED')
    assert.equal(calm.waitFor(client.runOnce('work', () => assert.fail(), { rememberMs: DAY_MS })).ran, false)
  })

  test('must be a duration, and is not an option of elections', () => {
    const { calm, client } = setUp()
    const invalid = { code: 'INVALID_ARGUMENT' }
    for (const maxHoldMs of [0, -1, NaN, '5' as never])
      for (const call of Object.values(CALLS))
        assert.throws(() => calm.waitFor(call(client, () => assert.fail(), { maxHoldMs })), invalid)
    assert.throws(() => calm.waitFor(client.elect('work', { maxHoldMs: 5 } as never)), invalid)
  })
})

describe('at the lease limit', () => {
  const fullCluster = () => {
    const calm = startCluster(1, { ...KV_LIMITS, maxLeases: 2, reservedLeases: 0, lockLeases: 0 })
    const client = calm.client('a')
    return { calm, client, useLease: (key: string) => client.put(key, '', { ttlMs: 3000 }) }
  }

  test('writes fail at once', () => {
    const { calm, client, useLease } = fullCluster()
    for (const key of ['a', 'b']) calm.waitFor(useLease(key))
    const outcomes = [useLease('c'), client.lease({ ttlMs: 1000 })].map((each) => new Outcome<unknown>(each))
    calm.advance(50)
    for (const { error } of outcomes) assert.equal((error as BalsaError).code, 'RESOURCE_EXHAUSTED')
  })

  test('a job that has run waits for the lease of its record', () => {
    const { calm, client, useLease } = fullCluster()
    const job = new Outcome(
      client.runOnce('work', () => useLease('a'), { rememberMs: DAY_MS, details: false }),
    )
    calm.advance(4000)
    assert.equal(job.value?.ran, true)
  })

  test('that wait is bounded', () => {
    const { calm, client } = fullCluster()
    const task = () => client.put('a', '', { ttlMs: 600_000 })
    const job = new Outcome(client.runOnce('work', task, { rememberMs: DAY_MS, details: false }))
    calm.advance(11_000)
    assert.equal(job.error?.name, 'JobNotRecordedError')
  })
})

describe('the reserve of leases', () => {
  test('runs locks, elections and jobs when data has the rest, and keeps half of it from records', () => {
    const calm = startCluster(1, { ...KV_LIMITS, maxLeases: 2, reservedLeases: 1, lockLeases: 8 })
    const client = calm.client('a')
    const grant = () => calm.waitFor(client.lease({ ttlMs: 600_000 }))
    const run = (id: number, task = () => {}) => {
      calm.advance(100)
      return calm.waitFor(client.runOnce(`job/${id}`, task, { rememberMs: DAY_MS, details: id % 2 === 0 }))
        .ran
    }
    for (let i = 0; i < 3; i++) grant()
    assert.throws(grant, { code: 'RESOURCE_EXHAUSTED' })
    for (let id = 0; id < 4; id++) assert.deepEqual([run(id), run(id, assert.fail)], [true, false])
    for (const id of [4, 5]) assert.throws(() => run(id, assert.fail), { code: 'RESOURCE_EXHAUSTED' })
    for (const name of ['a', 'b', 'c']) calm.waitFor(client.lock(name))
    calm.waitFor(client.elect('leader'))
    assert.throws(() => calm.waitFor(client.lock('d')), { code: 'RESOURCE_EXHAUSTED' })
  })
})

describe('when expiring keys have used up their leases', () => {
  for (const lockLeases of [0, 8])
    test(`jobs leave the other grants their room, with a reserve of ${lockLeases}`, () => {
      const calm = startCluster(1, { ...KV_LIMITS, maxLeases: 2, reservedLeases: 3, lockLeases })
      const client = calm.client('a')
      const ttlMs = 600_000
      for (const key of ['a', 'b']) calm.waitFor(client.put(key, '', { ttlMs }))
      const jobs = Array.from({ length: 10 }, (_, id) => {
        const job = new Outcome(client.runOnce(`job/${id}`, () => {}, { rememberMs: DAY_MS }))
        calm.advance(200)
        return job.value?.ran ?? (job.error as BalsaError).code
      })
      const ran = Math.max(0, lockLeases / 2 - 1)
      assert.deepEqual(
        jobs,
        Array.from(jobs, (_, id) => id < ran || 'RESOURCE_EXHAUSTED'),
      )
      const node = calm.world.nodes[0]!
      calm.advance(60_000)
      if (node.crash(false)) node.start()
      for (let i = 0; i < 3; i++) calm.waitFor(client.lease({ ttlMs }))
      assert.throws(() => calm.waitFor(client.lease({ ttlMs })), { code: 'RESOURCE_EXHAUSTED' })
    })
})
