import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { Lock } from '../../src/client/locks/locks.ts'
import { startCluster } from '../support/calm-cluster.ts'
import { DAY_MS } from '../../src/common/units.ts'

type Task = (work: () => Promise<void>) => (lock: Lock) => unknown

const UNAWARE: Record<string, Task> = {
  'has no parameter': (work) => () => work(),
  // oxlint-disable-next-line no-unused-vars -- That is the case under test.
  'ignores its parameter': (work) => (_lock) => work(),
  'passes its argument through a promise': (work) => (lock) => Promise.resolve(lock).then(work),
}

const AWARE: Record<string, Task> = {
  'reads its signal at the end': (work) => (lock) => work().then(() => lock.signal.aborted),
  'takes its token': (work) => (lock) => (assert.ok(lock instanceof Lock && lock.token > 0), work()),
  'copies a rest parameter':
    (work) =>
    (...args) => (assert.ok({ ...args[0] }.signal), work()),
}

/** Starts a job, and cuts its client off until the lock is lost. */
function loseLock(task: Task, lock?: string) {
  const calm = startCluster(1)
  const client = calm.client('a')
  const stop = new AbortController()
  let finish!: () => void
  const work = () => new Promise<void>((resolve) => (finish = resolve))
  const call = client.runOnce('job', task(work), {
    rememberMs: DAY_MS,
    ttlMs: 1000,
    lock,
    stopSignal: stop.signal,
  })
  const failure = call.catch(({ name }: Error) => name)
  calm.advance(100)
  calm.world.network.block('a', 'n1')
  calm.advance(2000)
  return {
    calm,
    stop: (way: string) => (way === 'close' ? void client.close() : stop.abort()),
    reconnect: () => calm.world.network.unblock('a', 'n1'),
    finish: () => (finish(), calm.waitFor(failure)),
    runsAgain: () =>
      calm.waitFor(calm.client('b').runOnce('job', () => {}, { rememberMs: DAY_MS, lock })).ran,
  }
}

for (const lock of [undefined, 'named'])
  describe(`a job that loses its ${lock ?? 'only'} lock`, () => {
    for (const [name, task] of Object.entries({ ...UNAWARE, ...AWARE }))
      it(`${name in AWARE ? 'runs again' : 'is recorded'} if its task ${name}`, () =>
        outsidePromises(() => {
          const job = loseLock(task, lock)
          job.reconnect()
          assert.equal(job.finish(), 'LockLostError')
          assert.equal(job.runsAgain(), name in AWARE)
        }))

    for (const way of ['close', 'stopSignal'])
      it(`runs again after ${way}`, () =>
        outsidePromises(() => {
          const job = loseLock((work) => work, lock)
          job.reconnect()
          job.stop(way)
          assert.equal(job.finish(), 'LockLostError')
          assert.equal(job.runsAgain(), true)
        }))

    it('is recorded after an outage that outlasts the call', () =>
      outsidePromises(() => {
        const job = loseLock((work) => work, lock)
        assert.equal(job.finish(), 'JobNotRecordedError')
        job.calm.advance(30_000)
        job.reconnect()
        job.calm.advance(10_000)
        assert.equal(job.runsAgain(), false)
      }))
  })
