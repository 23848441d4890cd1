import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MIN_WINDOW_BYTES, SendWindow } from '../../src/raft/send-window.ts'

const TARGET_MS = 1000
const MAX_BYTES = 8_000_000

/** Keeps the window full over a link, and returns how long the last message took. */
function saturate(window: SendWindow, bytesPerMs: number, latencyMs: number, startMs = 0) {
  let [now, tookMs] = [startMs, 0]
  for (let id = 1; id <= 12; id++) {
    tookMs = latencyMs + window.bytes / bytesPerMs
    window.sent(id, window.bytes, now)
    window.measure((now += tookMs))
  }
  return { now, tookMs }
}

describe('a send window', () => {
  for (const megabits of [5, 10, 50])
    it(`holds about the target time of a link with ${megabits} Mbit/s`, () => {
      const { tookMs } = saturate(new SendWindow(TARGET_MS, MAX_BYTES), megabits * 125, 30)
      assert.ok(Math.abs(tookMs - TARGET_MS) < 50, `${tookMs} ms`)
    })

  for (const latencyMs of [0, 30, 300, 700])
    it(`opens fully on a wide link with a round trip of ${latencyMs} ms`, () => {
      const window = new SendWindow(TARGET_MS, MAX_BYTES)
      saturate(window, Infinity, latencyMs)
      assert.equal(window.bytes, MAX_BYTES)
    })

  it('keeps its minimum on a link that is too slow for that, unless the maximum is lower', () => {
    for (const maxBytes of [MAX_BYTES, 1000]) {
      const window = new SendWindow(TARGET_MS, maxBytes)
      saturate(window, 10, 30)
      assert.equal(window.bytes, Math.min(maxBytes, MIN_WINDOW_BYTES))
    }
  })

  it('starts small again after a long pause, but not after a short one', () => {
    for (const [pauseMs, expected] of [
      [500, MAX_BYTES],
      [5000, MIN_WINDOW_BYTES],
    ] as const) {
      const window = new SendWindow(TARGET_MS, MAX_BYTES)
      const { now } = saturate(window, Infinity, 30)
      window.sent(100, MIN_WINDOW_BYTES, now + pauseMs)
      assert.equal(window.bytes, expected)
    }
  })
})
