import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Comparison } from '../../../src/replica/speed/comparison.ts'
import { RoundTrips, SyncTimes } from '../../../src/replica/speed/estimates.ts'
import type { Estimate } from '../../../src/wire/peers/ping.ts'
import { Survey } from '../../../src/replica/speed/survey.ts'

/** Pings for ten seconds. The result is rounded to 10 ms. */
function surveyed(msOf: (i: number) => number, busyMs: [number, number] = [0, 0]): number[] {
  const trips = new RoundTrips()
  let now = 0
  for (let i = 0; now < 10_000; i++) trips.add((now += msOf(i) + 5), msOf(i), busyMs, 5)
  const { lowMs, highMs } = trips.estimate(now)!
  assert.equal(trips.estimate(now + 4000), undefined)
  return [lowMs, highMs].map((ms) => 10 * Math.round(ms / 10))
}

describe('the estimate of a link', () => {
  it('shows a stall in every 30th round trip', () => {
    assert.deepEqual(
      surveyed((i) => (i % 30 === 0 ? 200 : 1)),
      [200, 200],
    )
  })

  it('ignores a single outage', () => {
    assert.deepEqual(
      surveyed((i) => (i === 1000 ? 3000 : 1)),
      [0, 0],
    )
  })

  it('does not blame the link for a saturated event loop at either end', () => {
    assert.deepEqual(
      surveyed(() => 50, [49, 0]),
      [0, 50],
    )
    assert.deepEqual(
      surveyed(() => 50, [0, 49]),
      [0, 50],
    )
  })

  it('shows a delay between nodes that are half busy', () => {
    assert.deepEqual(
      surveyed(() => 50, [25, 25]),
      [50, 50],
    )
  })
})

describe('the estimate of a disk', () => {
  function synced(periods: number, busyMs = 0): SyncTimes {
    const times = new SyncTimes()
    for (let i = 0; i < periods; i++) times.add(0, 5, 500, busyMs)
    return times
  }

  it('needs several slow periods', () => {
    assert.deepEqual(
      [5, 6].map((periods) => synced(periods).estimate(0, 0).lowMs),
      [0, 100],
    )
  })

  it('is neither slow nor fast if the event loop was busy, or the log has been idle', () => {
    assert.deepEqual(synced(6, 500).estimate(0, 0), { lowMs: 0, highMs: 100 })
    assert.deepEqual(synced(6).estimate(60_000, 0), { lowMs: 0, highMs: 100 })
  })

  it('is slow on a busy node whose pings are prompt', () => {
    const times = new SyncTimes()
    for (let i = 0; i < 6; i++) times.add(0, 5, 500, 500, 10)
    assert.deepEqual(times.estimate(0, 0), { lowMs: 90, highMs: 100 })
  })

  it('includes a write that hangs', () => {
    assert.equal(synced(6).estimate(0, 4000).highMs, 4000)
  })
})

describe('a voter is clearly faster', () => {
  const exactly = (ms: number): Estimate => ({ lowMs: ms, highMs: ms })

  /** Compares b with a, whose links to b, c, … have these round trips. All other links have `restMs`. */
  function isFaster(ownMs: readonly number[], restMs: number, silent = ''): boolean {
    const ids = ['a', 'b', 'c', 'd', 'e'].slice(0, ownMs.length + 1)
    const reports = ids.map((id, i) => {
      const links = ids.slice(i + 1).map((peer, j) => ({ peer, ...exactly(i === 0 ? ownMs[j]! : restMs) }))
      return [id, { sync: exactly(0), links, isSurveying: false }] as const
    })
    return new Comparison(ids, new Map(reports.filter(([id]) => id !== silent))).isClearlyFaster('b', 'a')
  }

  it('only if it is both twice as fast and 20 ms sooner', () => {
    assert.deepEqual([isFaster([21, 21], 1), isFaster([20, 20], 1)], [true, false])
    assert.deepEqual([isFaster([60, 80], 30), isFaster([59, 80], 30)], [true, false])
  })

  it("only if the leader's majority needs a slow link", () => {
    assert.deepEqual([isFaster([1, 90, 90, 90], 1), isFaster([1, 1, 90, 90], 1)], [true, false])
  })

  it('never because a report is missing', () => {
    for (const silent of ['a', 'b', 'c']) assert.equal(isFaster([90, 90], 1, silent), false)
  })
})

describe('a survey', () => {
  it('starts despite an outlier on the faster link, but only once a minute', () => {
    const link = (peer: string, highMs: number) => ({ peer, lowMs: 1, highMs })
    const fast = { lowMs: 0, highMs: 5 }
    const reports = new Map([
      ['a', { sync: { lowMs: 40, highMs: 60 }, links: [link('b', 5), link('c', 5)], isSurveying: false }],
      ['b', { sync: fast, links: [link('c', 37)], isSurveying: false }],
      ['c', { sync: fast, links: [], isSurveying: false }],
    ])
    const survey = new Survey('a')
    const running = [0, 7000, 9000, 59_000, 60_000].map((now) => {
      survey.update(now, new Comparison([...reports.keys()], reports), ['b', 'c'])
      assert.deepEqual(survey.faster, [])
      return survey.isRunning
    })
    assert.deepEqual(running, [true, true, false, false, true])
  })
})
