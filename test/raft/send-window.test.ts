import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MARK_BYTES, MIN_WINDOW_BYTES, SendWindow } from '../../src/raft/send-window.ts'

const TARGET_MS = 1000

/** Keeps the window full over a link, and returns how long the last message took. */
function saturate(window: SendWindow, bytesPerMs: number, latencyMs: number) {
  let [now, tookMs] = [0, 0]
  for (let round = 1; round <= 12; round++) {
    const bytes = Math.min(window.room, 8_000_000)
    tookMs = latencyMs + bytes / bytesPerMs
    window.arrived(window.sent(bytes, now)!, (now += tookMs))
  }
  return { now, tookMs }
}

describe('a send window', () => {
  for (const megabits of [5, 10, 50])
    it(`holds about the target time of a link with ${megabits} Mbit/s`, () => {
      const { tookMs } = saturate(new SendWindow(TARGET_MS), megabits * 125, 30)
      assert.ok(Math.abs(tookMs - TARGET_MS) < 50, `${tookMs} ms`)
    })

  for (const latencyMs of [0, 30, 300, 700])
    it(`opens fully on a wide link with a round trip of ${latencyMs} ms`, () => {
      const window = new SendWindow(TARGET_MS)
      saturate(window, Infinity, latencyMs)
      assert.ok(window.room >= 8_000_000)
    })

  it('keeps its minimum on a link that is too slow for that', () => {
    const window = new SendWindow(TARGET_MS)
    saturate(window, 10, 30)
    assert.equal(window.room, MIN_WINDOW_BYTES)
  })

  it('grows no faster than it is allowed to', () => {
    const window = new SendWindow(TARGET_MS)
    window.arrived(window.sent(MIN_WINDOW_BYTES, 0)!, 0, 2)
    assert.equal(window.room, 2 * MIN_WINDOW_BYTES)
  })

  it('starts small again after a long pause, but not after a short one', () => {
    for (const [pauseMs, hasRoom] of [
      [500, true],
      [5000, false],
    ] as const) {
      const window = new SendWindow(TARGET_MS)
      const { now } = saturate(window, Infinity, 30)
      window.sent(MIN_WINDOW_BYTES, now + pauseMs)
      assert.equal(window.room > 0, hasRoom)
    }
  })

  it('ignores an acknowledgment that comes long after the ping', () => {
    const window = new SendWindow(TARGET_MS)
    const mark = window.sent(MIN_WINDOW_BYTES, 0)!
    window.arrived(mark, 99)
    window.arrived(mark, 1500)
    assert.equal(window.room, 10 * MIN_WINDOW_BYTES)
  })

  it('asks for no ping while little is in transit, and for one before it is full', () => {
    const window = new SendWindow(TARGET_MS)
    assert.equal(window.sent(100, 0), undefined)
    const marks = Array.from({ length: 4 }, () => window.sent(MARK_BYTES, 0)!.needsPing)
    assert.deepEqual(marks, [false, true, true, true])
    assert.ok(window.room <= 0)
    window.reset()
    assert.equal(window.room, MIN_WINDOW_BYTES)
  })
})
