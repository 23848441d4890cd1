import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { Operation } from '../../src/kv/types.ts'
import { Checkpointer } from '../../src/replica/state/checkpointer.ts'
import { MemoryStateStore } from '../../src/storage/memory-stores.ts'
import { verifySnapshot } from '../../src/storage/snapshot/builder.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { bytes, LogMaker } from '../kv/support.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { DriverFixture, RecordedRead, RecordedWrite } from './support/driven.ts'
import { Scheduler } from '../../src/common/scheduler.ts'

/** Each turn deletes about 1000 keys. */
const KEYS = 5000

function putMany(prefix: string, count = KEYS): Operation {
  const puts = Array.from({ length: count }, (_, i) => ({ key: bytes(`${prefix}${i}`), value: bytes('v') }))
  return { type: 'putMany', puts }
}

function deletion(prefix: string): Operation {
  const range = { from: bytes(prefix), to: bytes(`${prefix}~`) }
  return {
    ...{ type: 'transaction', conditions: [], otherwise: [], maxAnswerBytes: 1000 },
    then: [{ type: 'delete', ...range, previous: false }],
  }
}

function write(operation: Operation): RecordedWrite {
  const data = encodeCommand({ session: 0, sequence: 0, firstUnacked: 0, operation })
  return Object.assign(new RecordedWrite(''), { data })
}

describe('a deletion of many keys', () => {
  it('yields to other work, and blocks writes but not stale reads until it completes', async () => {
    const driven = await DriverFixture.leading()
    const { clock, driver, machine } = driven
    driver.write(write(putMany('k')))
    await clock.settle()
    const { revision } = machine
    const [deleting, later] = [write(deletion('k')), new RecordedWrite('later')]
    const stale = new RecordedRead('k0')
    let turns = 0
    const look = (): void => {
      if (machine.isBusy) {
        if (++turns === 1) {
          driver.readApplied(stale)
          driver.write(later)
        }
        assert.deepEqual([machine.revision, stale.responses, later.responses], [revision, ['v'], []])
      }
      if (!deleting.succeeded) clock.soon(look)
    }
    driver.write(deleting)
    look()
    await clock.settle()
    assert.ok(turns > 1, `${turns} turns`)
    assert.deepEqual([stale.responses, later.succeeded], [['v'], true])
    assert.deepEqual([machine.revision, driven.failures], [revision + 2, []])
  })

  it('lets a small write overtake other deletions, which keep their order', async () => {
    const { clock, driver, machine } = await DriverFixture.leading()
    for (const prefix of 'abcd') {
      driver.write(write(putMany(prefix)))
      await clock.settle()
    }
    const order: string[] = []
    const send = (name: string, operation: Operation, session: number): void => {
      const request = { succeed: () => void order.push(name), fail: assert.fail.bind(undefined, name) }
      driver.write({ ...write(operation), operation, request, session })
    }
    for (const prefix of 'abcd') send(prefix, deletion(prefix), 1)
    send('own', putMany('x', 1), 1)
    send('other', putMany('y', 1), 2)
    await clock.settle()
    assert.deepEqual(order, ['a', 'other', 'b', 'c', 'd', 'own'])
    assert.equal(machine.keysFrom(bytes(''), 10).length, 2)
  })

  it('delays only the renewals whose result may depend on the entries in the log', async () => {
    const { clock, driver, machine } = await DriverFixture.leading()
    driver.write(write(putMany('k')))
    for (const lease of [1n, 2n]) driver.write(write({ type: 'grantLease', lease, ttlMs: 5000 }))
    driver.write(write({ type: 'put', key: bytes('k~own'), value: bytes('v'), ttlMs: 5000 }))
    await clock.settle()
    const own = machine.get(bytes('k~own'))!.lease
    const later: Operation[] = [
      { type: 'revokeLease', lease: 2n },
      { type: 'delete', key: bytes('k~own') },
    ]
    for (const operation of [deletion('k'), ...later]) {
      const pending = write(operation)
      driver.write(Object.assign(pending, operation.type !== 'transaction' && { operation }))
    }
    const responses: [ttlMs: number | undefined, isBusy: boolean][] = []
    const renewOnceBusy = (): void => {
      if (!machine.isBusy) return clock.soon(renewOnceBusy)
      for (const lease of [2n, own, 1n]) {
        driver.read({
          body: {
            ...new RecordedRead('').body,
            keys: [],
            leases: { leases: [lease], renew: true, keys: false },
          },
          succeed: ({ rest }) => void responses.push([rest?.leases?.[0]?.ttlMs, machine.isBusy]),
          fail: ({ message }) => assert.fail(message),
        })
      }
    }
    renewOnceBusy()
    await clock.settle()
    assert.deepEqual(responses, [
      [5000, true],
      [0, false],
      [0, false],
    ])
  })

  it('does no more work per turn as it goes on, however often timers fire', async (t) => {
    const { clock, driver, machine } = await DriverFixture.leading()
    for (const prefix of 'abc') {
      driver.write(write(putMany(`k${prefix}`)))
      await clock.settle()
    }
    const { mock } = t.mock.method(machine, 'applyPart')
    const deleting = write(deletion('k'))
    const stepsPerTurn: number[] = []
    const onTurn = (): void => {
      stepsPerTurn.push(mock.callCount())
      mock.resetCalls()
      clock.pass(200)
      if (stepsPerTurn.length < 40) clock.soon(onTurn)
    }
    driver.write(deleting)
    onTurn()
    await clock.settle()
    assert.ok(deleting.succeeded)
    // One step each for the timer, a completed log write and the scheduled cycle.
    assert.ok(Math.max(...stepsPerTurn) <= 3, stepsPerTurn.join())
  })

  it('waits for checkpoints when its changes would take too much memory', async () => {
    const maxUnwrittenBytes = 200_000
    const { driver, clock, machine } = await DriverFixture.leading(['n1'], { maxUnwrittenBytes })
    for (const prefix of ['a', 'b', 'c']) {
      driver.write(write(putMany(`k${prefix}`)))
      await clock.advance(1100)
    }
    const deleting = write(deletion('k'))
    driver.write(deleting)
    let most = 0
    for (let waited = 0; waited < 100 && !deleting.succeeded; waited++) {
      await clock.advance(100)
      most = Math.max(most, machine.unwrittenMemoryBytes)
    }
    assert.ok(deleting.succeeded)
    assert.ok(most > maxUnwrittenBytes && most < 1.5 * maxUnwrittenBytes, `${most} bytes`)
  })

  it('is not in any snapshot until it completes, although its rows are in the store', async () => {
    const store = new MemoryStateStore()
    await store.open()
    const machine = await KvStateMachine.restore(store)
    const settings = { checkpointIntervalMs: 0, checkpointBytes: 0 }
    const checkpointer = new Checkpointer({ machine }, store, new Scheduler(new ManualClock()), settings)
    const log = new LogMaker()
    machine.apply(log.command(putMany('k')))
    await checkpointer.writeIfDue()
    const entry = log.command(deletion('k'))
    while (machine.applyPart(entry) === undefined) {
      const before = machine.unwrittenBytes
      await checkpointer.writeIfDue()
      assert.ok(machine.unwrittenBytes < before, 'the rows are written')
      await checkpointer.writeUpTo(2)
      const snapshot = (await checkpointer.snapshot())!
      assert.equal(snapshot.meta.position.index, 1)
      await verifySnapshot(snapshot, 'here', async () => {})
    }
    await checkpointer.writeUpTo(2)
    assert.equal(checkpointer.index, 2)
    await verifySnapshot((await checkpointer.snapshot())!, 'here', async () => {})
  })

  it('is followed by the checkpoint that was due during it, without waiting for a tick', async (t) => {
    const { clock, driver, events, machine } = await DriverFixture.leading()
    driver.write(write(putMany('k')))
    await clock.settle()
    const { mock } = t.mock.method(machine, 'freeze')
    const unsubscribe = events.applying.subscribe(() => {
      unsubscribe()
      clock.spend(1000)
    })
    driver.write(write(deletion('k')))
    await clock.settle()
    assert.deepEqual(
      mock.calls.map(({ result }) => result?.isComplete),
      [false, true],
    )
  })
})

describe('a long cleanup', () => {
  it('yields after a slow step', async (t) => {
    const [store, clock] = [new MemoryStateStore(), new ManualClock()]
    await store.open()
    const machine = await KvStateMachine.restore(store)
    const settings = { checkpointIntervalMs: 0, checkpointBytes: 0 }
    const { mock } = t.mock.method(machine, 'tidy', () => {
      clock.spend(10)
      return true
    })
    assert.equal(new Checkpointer({ machine }, store, new Scheduler(clock), settings).cleanUp(), true)
    assert.equal(mock.callCount(), 1)
  })

  it('continues between heartbeats on a quiet node', async (t) => {
    const driven = await DriverFixture.leading()
    let steps = 0
    t.mock.method(driven.machine, 'tidy', () => ++steps < 600)
    // Cleanup resumes after the next checkpoint.
    driven.driver.write(write(putMany('k', 1)))
    for (let elapsed = 0; elapsed < 2000; elapsed++) await driven.clock.advance(1)
    assert.ok(steps >= 600, `${steps} steps in two seconds`)
  })
})
