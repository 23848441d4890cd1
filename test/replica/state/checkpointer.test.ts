import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { systemClock } from '../../../src/common/clock.ts'
import { BrokenInvariantError, DiskError, UnavailableError } from '../../../src/common/errors.ts'
import { KvStateMachine } from '../../../src/kv/state-machine.ts'
import type { Checkpoint } from '../../../src/kv/types.ts'
import { Checkpointer } from '../../../src/replica/state/checkpointer.ts'
import { MemoryStateStore } from '../../../src/storage/memory-stores.ts'
import { verifySnapshot } from '../../../src/storage/snapshot/builder.ts'
import { LogMaker, put } from '../../kv/support.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'

/** A store whose writes complete when the test says so. */
class GatedStore extends MemoryStateStore {
  readonly waiting: { done(): void; fail(error: Error): void }[] = []

  override async writeCheckpoint(checkpoint: Checkpoint): Promise<void> {
    await new Promise<void>((done, fail) => this.waiting.push({ done, fail }))
    await super.writeCheckpoint(checkpoint)
  }
}

async function setUp() {
  const store = new GatedStore()
  await store.open()
  const machine = await KvStateMachine.restore(store)
  const log = new LogMaker()
  const settings = { checkpointIntervalMs: 0, checkpointBytes: 0 }
  const checkpointer = new Checkpointer({ machine }, store, new Scheduler(systemClock()), settings)
  return { store, machine, checkpointer, apply: (key: string) => machine.apply(log.command(put(key, '1'))) }
}

/** Resolves once all pending work has run. */
const settled = () => new Promise<void>((resolve) => setImmediate(resolve))

describe('a checkpoint up to an entry', () => {
  it('waits for the checkpoint in progress, then writes the rest', async () => {
    const { store, checkpointer, apply } = await setUp()
    apply('a')
    const due = checkpointer.writeIfDue()
    apply('b')
    const wanted = checkpointer.writeUpTo(2)
    store.waiting.shift()!.done()
    await due
    assert.equal(checkpointer.index, 1)
    await settled()
    store.waiting.shift()!.done()
    await wanted
    assert.equal(checkpointer.index, 2)
    await checkpointer.writeUpTo(1)
    assert.equal(store.waiting.length, 0)
  })

  it('waits for a checkpoint that only frees space', async (t) => {
    const { store, machine, checkpointer, apply } = await setUp()
    const cleanup = { isComplete: true, upTo: machine.applied, early: [], final: [], bytes: 0 }
    t.mock.method(machine, 'freeze', () => cleanup, { times: 1 })
    t.mock.method(machine, 'checkpointWritten', () => true, { times: 1 })
    const due = checkpointer.writeIfDue()
    apply('a')
    const wanted = checkpointer.writeUpTo(1)
    store.waiting.shift()!.done()
    await due
    await settled()
    store.waiting.shift()!.done()
    await wanted
    assert.equal(checkpointer.index, 1)
  })

  it('is safely refused while the store is being replaced', async () => {
    const { store, checkpointer, apply } = await setUp()
    apply('a')
    const wanted = checkpointer.writeUpTo(1)
    apply('b')
    const more = assert.rejects(checkpointer.writeUpTo(2), UnavailableError)
    const paused = checkpointer.pause()
    store.waiting.shift()!.done()
    await Promise.all([wanted, more, paused])
    await assert.rejects(checkpointer.writeUpTo(2), UnavailableError)
  })

  it('fails if the write fails, and does not loop forever afterward', async () => {
    const { store, checkpointer, apply } = await setUp()
    apply('a')
    const failing = assert.rejects(checkpointer.writeUpTo(1), DiskError)
    store.waiting.shift()!.fail(new DiskError('the disk fails'))
    await failing
    await assert.rejects(checkpointer.writeUpTo(1), BrokenInvariantError)
  })
})

describe('cleanup', () => {
  it('waits for the rows that it will move, while checkpoints continue', async (t) => {
    const { store, machine, checkpointer, apply } = await setUp()
    let finishRead!: () => void
    const read = new Promise<void>((resolve) => (finishRead = resolve))
    t.mock.method(machine, 'prefetchCleanup', () => read, { times: 1 })
    const steps = t.mock.method(machine, 'tidy').mock
    apply('a')
    const due = checkpointer.writeIfDue()
    store.waiting.shift()!.done()
    await due
    checkpointer.cleanUp()
    assert.deepEqual([checkpointer.index, steps.callCount()], [1, 0])
    finishRead()
    await settled()
    checkpointer.cleanUp()
    assert.ok(steps.callCount() > 0)
  })
})

describe('a snapshot', () => {
  it("requested during a checkpoint has that checkpoint's rows and marks", async () => {
    const { store, checkpointer, apply } = await setUp()
    apply('a')
    const first = checkpointer.writeIfDue()
    store.waiting.shift()!.done()
    await first
    apply('a')
    const second = checkpointer.writeIfDue()
    apply('a')
    const wanted = checkpointer.snapshot()
    await settled()
    store.waiting.shift()!.done()
    await second
    const snapshot = await wanted
    assert.equal(snapshot!.meta.position.index, 2)
    await verifySnapshot(snapshot!, 'here', async () => {})
  })
})

describe('the space used by deleted rows', () => {
  async function reclaiming(settings: { maxUnwrittenBytes?: number; isLow?: () => boolean } = {}) {
    const steps: { allowedBytes: number; end(more: boolean): void }[] = []
    const store = Object.assign(new MemoryStateStore(), {
      reclaim: (_: unknown, allowedBytes: number) =>
        new Promise<boolean>((end) => steps.push({ allowedBytes, end })),
    })
    await store.open()
    const machine = await KvStateMachine.restore(store)
    const log = new LogMaker()
    const due = { checkpointIntervalMs: 3_600_000, checkpointBytes: 10_000, ...settings }
    const checkpointer = new Checkpointer({ machine }, store, new Scheduler(systemClock()), due)
    const put10K = async (key: string): Promise<void> => {
      machine.apply(log.command(put(key, 'x'.repeat(10_000))))
      await checkpointer.writeIfDue()
    }
    return { steps, checkpointer, put10K }
  }

  it('is reclaimed in alternation with checkpoints, and continuously while none is due', async () => {
    const { steps, checkpointer, put10K } = await reclaiming()
    await put10K('a')
    assert.equal(steps.length, 1)
    await put10K('b')
    assert.equal(checkpointer.index, 1, 'it waits for the step')
    steps.at(-1)!.end(true)
    await settled()
    await checkpointer.writeIfDue()
    assert.deepEqual([checkpointer.index, steps.length], [2, 2])
    steps.at(-1)!.end(true)
    await settled()
    await checkpointer.writeIfDue()
    assert.equal(steps.length, 3, 'there is more to free, and no checkpoint is due')
    steps.at(-1)!.end(false)
    await settled()
    await checkpointer.writeIfDue()
    assert.equal(steps.length, 3, 'there is nothing more to free')
  })

  it('does not delay a checkpoint once changes use a quarter of their memory budget', async () => {
    const { checkpointer, put10K } = await reclaiming({ maxUnwrittenBytes: 100_000 })
    for (const key of ['a', 'b', 'c']) await put10K(key)
    assert.equal(checkpointer.index, 1)
    await put10K('d')
    assert.equal(checkpointer.index, 4)
  })

  it('is fully reclaimed when the disk is nearly full', async () => {
    let isLow = false
    const { steps, put10K } = await reclaiming({ isLow: () => isLow })
    await put10K('a')
    steps.at(-1)!.end(false)
    await settled()
    isLow = true
    await put10K('b')
    const [usual, low] = steps.map(({ allowedBytes }) => allowedBytes)
    assert.ok(usual! > 5_000_000)
    assert.equal(low, 0)
  })

  it('is not reclaimed while the store is being replaced', async () => {
    const { steps, checkpointer, put10K } = await reclaiming()
    await put10K('a')
    let paused = false
    const pausing = checkpointer.pause().then(() => (paused = true))
    await settled()
    assert.equal(paused, false, 'a step is under way')
    steps.at(-1)!.end(true)
    await pausing
    await checkpointer.writeIfDue()
    assert.equal(steps.length, 1)
  })
})

describe('checkpoints on nodes that apply the same entries', () => {
  /**
   * Makes `writes` equal puts, `everyMs` apart, and returns those after which a node with this head start
   * checkpointed.
   */
  async function rhythm(headStart: number, writes: number, everyMs: number): Promise<number[]> {
    const store = new MemoryStateStore()
    await store.open()
    const machine = await KvStateMachine.restore(store)
    const log = new LogMaker()
    let now = 0
    const clock = { ...systemClock(), now: () => now }
    const settings = { checkpointIntervalMs: 1000, checkpointBytes: 30_000, headStart }
    const checkpointer = new Checkpointer({ machine }, store, new Scheduler(clock), settings)
    const written: number[] = []
    for (let i = 1; i <= writes; i++, now += everyMs) {
      machine.apply(log.command(put(`key${i}`, 'x'.repeat(1000))))
      const before = checkpointer.index
      await checkpointer.writeIfDue()
      if (checkpointer.index > before) written.push(i)
    }
    return written
  }

  it('are evenly spaced when triggered by size', async () => {
    const [first, second, third] = await Promise.all([0, 1 / 3, 2 / 3].map((start) => rhythm(start, 100, 1)))
    const period = first![1]! - first![0]!
    assert.ok(period > 25 && period < 35, `${period} puts a period`)
    for (const [nodes, parts] of [
      [second!, 2],
      [third!, 1],
    ] as const) {
      const expected = [0, 1, 2].map((n) => Math.round((parts * period) / 3) + n * period)
      for (const [n, at] of expected.entries())
        assert.ok(Math.abs(nodes[n]! - at) <= 2, `${nodes.join()}; ${expected.join()}`)
    }
  })

  it('are written in a fixed number of batches, even with a large backlog', async () => {
    const pieces: number[] = []
    const store = Object.assign(new MemoryStateStore(), {
      async writeCheckpoint(_: Checkpoint, pieceBytes: number): Promise<void> {
        pieces.push(pieceBytes)
      },
    })
    await store.open()
    const machine = await KvStateMachine.restore(store)
    const log = new LogMaker()
    const settings = { checkpointIntervalMs: 1000, checkpointBytes: 32_000 }
    const checkpointer = new Checkpointer({ machine }, store, new Scheduler(systemClock()), settings)
    machine.apply(log.command(put('key', 'x'.repeat(1000))))
    await checkpointer.flush()
    assert.deepEqual(pieces, [4000])
    for (let i = 0; i < 640; i++) machine.apply(log.command(put(`key${i}`, 'x'.repeat(1000))))
    await checkpointer.flush()
    assert.ok(pieces[1]! > 80_000 && pieces[1]! < 85_000, `${pieces[1]}`)
  })

  it('are evenly spaced when triggered by time', async () => {
    assert.deepEqual(await rhythm(0, 30, 100), [11, 21])
    assert.deepEqual(await rhythm(0.3, 30, 100), [8, 18, 28])
    assert.deepEqual(await rhythm(0.6, 30, 100), [5, 15, 25])
  })

  it('are due when pending changes use half of their memory budget', async () => {
    const store = new MemoryStateStore()
    await store.open()
    const machine = await KvStateMachine.restore(store)
    const log = new LogMaker()
    const settings = { checkpointIntervalMs: 3_600_000, checkpointBytes: 300_000, maxUnwrittenBytes: 300_000 }
    const checkpointer = new Checkpointer({ machine }, store, new Scheduler(systemClock()), settings)
    let most = 0
    for (let key = 0; key < 10_000; key++) {
      machine.apply(log.command(put(`key${key}`, '')))
      most = Math.max(most, machine.unwrittenMemoryBytes)
      await checkpointer.writeIfDue()
    }
    assert.ok(most > 150_000 && most < 152_000, `${most}`)
  })

  it('restart with the head start after an idle period that triggered a timed checkpoint', async () => {
    const store = new MemoryStateStore()
    await store.open()
    const machine = await KvStateMachine.restore(store)
    const log = new LogMaker()
    let now = 0
    const settings = { checkpointIntervalMs: 1000, checkpointBytes: 30_000, headStart: 0.5 }
    const checkpointer = new Checkpointer(
      { machine },
      store,
      new Scheduler({ ...systemClock(), now: () => now }),
      settings,
    )
    const bytesWritten: number[] = []
    const write = async (): Promise<void> => {
      machine.apply(log.command(put(`key${now}`, 'x'.repeat(1000))))
      const bytes = machine.unwrittenBytes
      const before = checkpointer.index
      await checkpointer.writeIfDue()
      if (checkpointer.index > before) bytesWritten.push(bytes)
    }
    for (let i = 0; i < 50; i++) await write()
    now += 5000
    await write()
    for (let i = 0; i < 50; i++) await write()
    const [half, full, late, again, fullAgain] = bytesWritten
    assert.ok(half! >= 15_000 && half! < 17_000, bytesWritten.join())
    assert.ok(full! >= 30_000 && full! < 32_000, bytesWritten.join())
    assert.ok(late! < 15_000, bytesWritten.join())
    assert.ok(again! >= 15_000 && again! < 17_000, bytesWritten.join())
    assert.ok(fullAgain! >= 30_000 && fullAgain! < 32_000, bytesWritten.join())
  })
})
