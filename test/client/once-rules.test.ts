import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { Process } from '../../campaigns/sim/engine/process.ts'
import { ClonedMachine } from '../../campaigns/sim/swarm/cloned-client.ts'
import type { Lock, OnceOptions } from '../../src/index.ts'
import { startCluster } from '../support/calm-cluster.ts'
import { Outcome } from '../support/manual-clock.ts'

const FOREVER = { rememberMs: Infinity }

function start() {
  const calm = startCluster(1)
  const client = calm.client('a')
  const failureOf = (id: string) => calm.waitFor(client.jobs(id).toArray())[0]?.attempt?.lastFailure?.message
  return { calm, client, failureOf }
}

describe('starting a job', () => {
  it('needs a retention, and an id that does not end in a slash', () =>
    outsidePromises(() => {
      const { calm, client } = start()
      for (const [id, options] of [
        ['job', undefined],
        ['job', {}],
        ['job', { rememberMs: 0 }],
        ['job/', FOREVER],
      ] as const) {
        const call = client.runOnce(id, () => assert.fail(), options as OnceOptions)
        assert.throws(() => calm.waitFor(call), { code: 'INVALID_ARGUMENT' })
      }
    }))

  it('is not needed to list and forget one with such an id', () =>
    outsidePromises(() => {
      const { calm, client } = start()
      calm.waitFor(client.put('old//done', '7'))
      assert.equal(calm.waitFor(client.jobs('old/').toArray())[0]?.id, 'old/')
      assert.deepEqual(calm.waitFor(client.forgetJob('old/')), { forgotten: true })
    }))
})

describe('a job that is due in an outage', () => {
  function callInOutage(options: Partial<OnceOptions>, hasReached = true) {
    const { calm, client } = start()
    if (hasReached) calm.waitFor(client.get('a'))
    calm.world.node('n1').crash(false)
    const outcome = new Outcome(client.runOnce('job', () => 'done', { ...FOREVER, ...options }))
    return { calm, outcome }
  }

  it('runs afterward', () =>
    outsidePromises(() => {
      const { calm, outcome } = callInOutage({})
      calm.advance(60_000)
      calm.world.node('n1').start()
      calm.advance(10_000)
      assert.deepEqual(outcome.value, { ran: true, result: 'done' })
    }))

  for (const [name, options, hasReached, endsAtMs] of [
    ['if its client has never reached the cluster', {}, false, 5000],
    ['with timeoutMs', { timeoutMs: 12_000 }, true, 12_000],
    ['with waitMs', { waitMs: 12_000 }, true, 12_000],
    ['once a run of another replica may be forgotten', { rememberMs: 12_000 }, true, 12_000],
    ['with a waitMs of 0', { waitMs: 0 }, true, 5000],
    ['with failFast', { failFast: true }, true, 3500],
  ] as const)
    it(`fails ${name}`, () =>
      outsidePromises(() => {
        const { calm, outcome } = callInOutage(options, hasReached)
        calm.advance(endsAtMs - 1000)
        assert.equal(outcome.settled, false)
        calm.advance(2000)
        assert.ok(outcome.error)
      }))

  for (const option of ['signal', 'stopSignal'])
    it(`stops waiting for ${option}`, () =>
      outsidePromises(() => {
        const stop = new AbortController()
        const { calm, outcome } = callInOutage({ [option]: stop.signal })
        calm.advance(12_000)
        stop.abort()
        calm.advance(10)
        assert.equal(outcome.error?.name, 'AbortedError')
      }))
})

describe("a job's failure", () => {
  const secret = 'postgres://app:hunter2@db'
  for (const [thrown, options, stored] of [
    [new TypeError(secret), {}, 'TypeError'],
    [Object.assign(new Error(secret), { code: 'ENOENT' }), {}, 'Error (ENOENT)'],
    [secret, {}, 'a thrown string'],
    [{ url: secret }, {}, 'a thrown object'],
    [new Error(secret), { storeErrorMessage: true }, secret],
  ] as const)
    it(`is stored as "${stored}"`, () =>
      outsidePromises(() => {
        const { calm, client, failureOf } = start()
        const call = client.runOnce('job', () => Promise.reject(thrown), { ...FOREVER, ...options })
        assert.equal(calm.waitFor(call.catch((error: unknown) => error)), thrown)
        assert.equal(failureOf('job'), stored)
      }))
})

describe('a task that outlasts maxHoldMs', () => {
  type Task = (lock: Lock, late: Promise<void>) => Promise<unknown>
  const TASKS: Record<string, [task: Task, state: string]> = {
    'throws its own error': [(_, late) => late.then(() => Promise.reject(new Error('own'))), 'failed'],
    "throws the signal's reason": [({ signal }, late) => late.then(() => signal.throwIfAborted()), 'failed'],
    'returns early': [({ signal }, late) => late.then(() => signal.aborted), 'failed'],
    'ignores its lock, and finishes': [(_, late) => late, 'done'],
    'says that it has finished': [({ markFinished }, late) => late.then(markFinished), 'done'],
    'never ends': [() => new Promise(() => {}), 'failed'],
  }
  for (const [name, [task, state]] of Object.entries(TASKS))
    it(`rejects with that reason if it ${name}`, () =>
      outsidePromises(() => {
        const { calm, client, failureOf } = start()
        const limit = { maxHoldMs: 1000, ttlMs: 3000 }
        const run = (lock: Lock) =>
          task(lock, new Promise((resolve) => calm.world.events.after(1200, resolve)))
        const expected = { reason: 'MAX_HOLD_EXCEEDED', ran: true }
        assert.throws(() => calm.waitFor(client.lock('lock', run, limit)), expected)
        assert.throws(() => calm.waitFor(client.runOnce('job', run, { ...FOREVER, ...limit })), expected)
        assert.equal(calm.waitFor(client.jobs('job').toArray())[0]!.state, state)
        assert.ok(failureOf('job')!.startsWith('MAX_HOLD_EXCEEDED'))
      }))
})

describe('two copies of a machine', () => {
  it('count separately, and take turns at a lock', () =>
    outsidePromises(() => {
      const calm = startCluster(3)
      const machine = new ClonedMachine(calm.world, new Process('vm', calm.world.events))
      const [one, other] = machine.copies
      assert.deepEqual(calm.waitFor(Promise.all([one.increment('n'), other.increment('n')])), [1, 1])
      machine.resumeTwice()
      assert.deepEqual([calm.waitFor(one.increment('n')), calm.waitFor(other.increment('n'))], [2, 3])
      const held = calm.waitFor(one.lock('payout'))
      const waiting = new Outcome(other.lock('payout'))
      calm.advance(1000)
      assert.equal(waiting.settled, false)
      calm.waitFor(held.release())
      calm.advance(100)
      assert.ok(waiting.value!.token > held.token && waiting.value!.key !== held.key)
    }))
})
