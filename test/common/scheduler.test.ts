import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { describe, it } from 'node:test'
import { ManualClock } from '../support/manual-clock.ts'
import { Scheduler, Priority, TURN_LIMITS_MS } from '../../src/common/scheduler.ts'
import { socketReader } from '../../src/rpc/socket-reader.ts'
import { systemClock } from '../../src/common/clock.ts'

describe('the scheduler', () => {
  it('runs work immediately while there is time, then yields to the event loop and light connections', async () => {
    const clock = new ManualClock()
    const scheduler = new Scheduler(clock)
    const log: string[] = []
    const work = (name: string, ms: number) => () => {
      clock.spend(ms)
      log.push(name)
    }
    clock.soon(() => log.push('heartbeat'))
    for (let i = 1; i <= 6; i++) scheduler.run(Priority.Input, 'heavy', work(`h${i}`, 2))
    scheduler.run(Priority.Input, 'light', work('light', 0.1))
    assert.deepEqual(log, ['h1', 'h2'])
    await clock.settle()
    assert.deepEqual(log.splice(0), ['h1', 'h2', 'heartbeat', 'h3', 'light', 'h4', 'h5', 'h6'])
    scheduler.run(Priority.Input, 'heavy', work('later', 0))
    assert.deepEqual(log, ['later'])
  })

  it('keeps a turn within one budget, and starves no priority, when all have more work than fits', async () => {
    const clock = new ManualClock()
    const scheduler = new Scheduler(clock)
    const turns: number[][] = [[]]
    for (const priority of Object.values(Priority)) {
      for (let i = 0; i < 40; i++) {
        scheduler.later(priority, 'busy', () => {
          clock.spend(1)
          turns.at(-1)!.push(priority)
        })
      }
    }
    const endTurn = (): void => void (turns.push([]) < 5 && clock.soon(endTurn))
    clock.soon(endTurn)
    await clock.settle()
    for (const turn of turns.slice(0, 4)) assert.deepEqual(turn, [0, 1, 2, 3, 3, 4, 4, 4])
    assert.equal(turns[0]!.length, TURN_LIMITS_MS.at(-1))
  })

  it('lets urgent work use what the rest leaves, and keeps its share after a long background step', () => {
    const clock = new ManualClock()
    const stepsOf = (scheduler: Scheduler): number => {
      const startedAt = clock.now()
      let steps = 1
      for (clock.spend(1); scheduler.spend(Priority.Apply, startedAt); clock.spend(1)) steps++
      return steps
    }
    assert.equal(stepsOf(new Scheduler(clock)), 8)
    const scheduler = new Scheduler(clock)
    scheduler.run(Priority.Background, 'job', () => clock.spend(50))
    assert.equal(stepsOf(scheduler), 7)
  })

  it('neither delays nor schedules anything for a lone request', () => {
    const clock = new ManualClock()
    const scheduler = new Scheduler({
      now: () => clock.now(),
      after: () => assert.fail(),
      soon: () => assert.fail(),
    })
    let steps = 0
    for (const priority of Object.values(Priority))
      scheduler.run(priority, 'client', () => (steps++, clock.spend(0.15)))
    assert.equal(steps, 5)
  })

  it('pauses an asynchronous job until the next turn once its share is spent', async () => {
    const clock = new ManualClock()
    const scheduler = new Scheduler(clock)
    const log: string[] = []
    clock.soon(() => log.push('heartbeat'))
    const job = async (): Promise<void> => {
      for (let step = 1, resumedAt = clock.now(); step <= 3; step++) {
        clock.spend(0.5)
        log.push(`step ${step}`)
        resumedAt = await scheduler.pause(resumedAt)
      }
    }
    const done = job()
    await new Promise(setImmediate)
    await clock.settle()
    await done
    assert.deepEqual(log, ['step 1', 'step 2', 'heartbeat', 'step 3'])
  })

  it('does not let an asynchronous job starve other background work', async () => {
    const clock = systemClock()
    const scheduler = new Scheduler(clock)
    let hasRun = false
    scheduler.later(Priority.Background, 'read', () =>
      scheduler.later(Priority.Background, 'read', () => (hasRun = true)),
    )
    // Each step claims to have taken a whole turn.
    for (let turn = 0; turn < 5; turn++) await scheduler.pause(clock.now() - 10)
    assert.ok(hasRun)
  })

  it("delivers a socket's bytes in order, and pauses it while many are queued", async () => {
    const clock = new ManualClock()
    const socket = new PassThrough().resume()
    const received: Buffer[] = []
    const read = socketReader(new Scheduler(clock), socket, (piece) => {
      clock.spend(5)
      received.push(piece)
    })
    const sent = [0, 1].map((n) => Buffer.from(Array.from({ length: 60_000 }, (_, i) => (i + n) % 251)))
    for (const bytes of sent) read(bytes)
    assert.deepEqual([received.length, socket.isPaused()], [1, true])
    await clock.settle()
    assert.equal(Buffer.compare(Buffer.concat(received), Buffer.concat(sent)), 0)
    assert.equal(socket.isPaused(), false)
  })

  it("lets other sockets overtake new ones and those in a burst, and keeps each socket's order", async () => {
    const clock = new ManualClock()
    const scheduler = new Scheduler(clock)
    const received: string[] = []
    let isInBurst = true
    const receive = (bytes: Buffer): void => {
      clock.spend(0.5)
      received.push(String(bytes))
    }
    const open = (burst: () => boolean) => socketReader(scheduler, new PassThrough(), receive, {}, burst)
    const [bulk, other] = [Array.from({ length: 100 }, () => open(() => isInBurst)), open(() => false)]
    for (const read of [...bulk, other]) for (let i = 0; i < 3; i++) read(Buffer.from('handshake'))
    await clock.settle()
    received.length = 0
    for (const [i, read] of bulk.entries()) read(Buffer.from(`first ${i}`))
    for (let i = 0; i < 100; i++) open(() => false)(Buffer.from('handshake'))
    other(Buffer.from('put'))
    isInBurst = false
    bulk[99]!(Buffer.from('second 99'))
    await clock.settle()
    assert.ok(received.indexOf('put') < 10, `after ${received.indexOf('put')} others`)
    assert.deepEqual(
      received.filter((text) => text.endsWith('99')),
      ['first 99', 'second 99'],
    )
  })

  it('passes on large chunks only once they are processed quickly', async () => {
    const clock = new ManualClock()
    let msPerKiB = 0
    let largest = 0
    const read = socketReader(new Scheduler(clock), new PassThrough().resume(), ({ length }) => {
      clock.spend((msPerKiB * length) / 1024)
      largest = Math.max(largest, length)
    })
    const sizes: number[] = []
    for (msPerKiB of [1, 0.25, 0.01]) {
      largest = 0
      read(Buffer.alloc(60_000))
      await clock.settle()
      sizes.push(largest / 1024)
    }
    assert.deepEqual(sizes, [2, 4, 16])
  })
})
