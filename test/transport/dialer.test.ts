import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Dialer } from '../../src/transport/stream-transport.ts'
import type { PeerStream } from '../../src/transport/peer-streams.ts'
import { ManualClock } from '../support/manual-clock.ts'

interface Bench {
  readonly dialer: Dialer
  /** The number of attempts so far. */
  readonly attempts: () => number
  /** The pending timers, in milliseconds from now. */
  readonly timers: () => number[]
  /** Fails the current attempt `lasted` milliseconds after it started. */
  readonly fail: (lasted: number, refused?: boolean) => void
  /** Fires the timer. */
  readonly fire: () => void
}

/** A dialer on a manual clock, with no backoff jitter. */
function bench(): Bench {
  const clock = new ManualClock()
  const streams: PeerStream[] = []
  const dialer = new Dialer({
    clock,
    random: () => 1,
    maxBackoffMs: 1000,
    refusedBackoffMs: 5000,
    dial() {
      streams.push({} as PeerStream)
      return streams.at(-1)!
    },
  })
  return {
    dialer,
    attempts: () => streams.length,
    timers: () => clock.timers,
    fail(lasted, refused = false) {
      clock.pass(lasted)
      dialer.ended(streams.at(-1)!, refused)
    },
    fire: () => clock.pass(clock.timers[0]!),
  }
}

describe('a dialer', () => {
  it('doubles its backoff up to the maximum, with one timer at a time', () => {
    const { dialer, fail, fire, timers } = bench()
    dialer.dial()
    const pauses: number[] = []
    for (let i = 0; i < 9; i++) {
      fail(0)
      assert.equal(timers().length, 1)
      pauses.push(timers()[0]!)
      fire()
      assert.deepEqual(timers(), [])
    }
    assert.deepEqual(pauses, [20, 40, 80, 160, 320, 640, 1000, 1000, 1000])
  })

  it('redials immediately after an attempt that hung for the whole backoff', () => {
    const { dialer, fail, timers } = bench()
    dialer.dial()
    fail(1000)
    assert.deepEqual(timers(), [5])
  })

  it('resets its backoff after a stable stream, but not after one that broke immediately', () => {
    const { dialer, fail, fire, timers } = bench()
    dialer.dial()
    for (let i = 0; i < 8; i++) {
      fail(1)
      fire()
    }
    fail(1)
    assert.deepEqual(timers(), [999])
    fire()
    fail(2000)
    assert.deepEqual(timers(), [5])
  })

  it('waits a long time after a refusal', () => {
    const { dialer, fail, timers } = bench()
    dialer.dial()
    fail(1, true)
    assert.deepEqual(timers(), [5000])
  })

  it('dials immediately when woken, and cancels its timer', () => {
    const { dialer, fail, attempts, timers } = bench()
    dialer.dial()
    fail(1, true)
    dialer.wake()
    assert.equal(attempts(), 2)
    assert.deepEqual(timers(), [])
  })

  it('retries immediately if it was woken during an attempt that then fails', () => {
    const { dialer, fail, attempts, timers } = bench()
    dialer.dial()
    dialer.wake()
    assert.equal(attempts(), 1)
    fail(1)
    assert.deepEqual(timers(), [0])
  })

  it('does nothing once it is closed', () => {
    const { dialer, fail, attempts, timers } = bench()
    dialer.dial()
    fail(1)
    dialer.close()
    dialer.wake()
    dialer.dial()
    assert.equal(attempts(), 1)
    assert.deepEqual(timers(), [])
  })

  it('ignores the end of a stream that it has replaced', () => {
    const { dialer, timers } = bench()
    dialer.dial()
    dialer.ended({} as PeerStream, false)
    assert.deepEqual(timers(), [])
  })
})
