import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { longestGap } from '../../bench/availability/prober.ts'
import { count, resultOf, type CallTimer } from '../../bench/load.ts'

/** A clock that advances by one millisecond on every read. */
function ticking(): () => number {
  let time = 1000
  return () => time++
}

describe('a closed loop', () => {
  it('counts responses and errors separately, and sums multiple results', async () => {
    let turn = 0
    const run = () => (turn++ % 2 === 0 ? Promise.resolve() : Promise.reject(new Error('no')))
    const options = { op: 'put', inFlight: 1, warmUpMs: 0, measureMs: 20, run, now: ticking() }
    const counted = await count(options)
    // A response reads the clock twice, an error once.
    assert.deepEqual([counted.acknowledged, counted.errors, counted.firstError], [7, 6, 'Error: no'])
    assert.equal(turn, 13)
    assert.deepEqual(resultOf(options, [counted, counted]), {
      ...{ op: 'put', inFlight: 1, opsPerSecond: 700, acknowledged: 14, errors: 12 },
      ...{ p50: 1, p95: 1, p99: 1, p999: 1 },
    })
  })

  it('counts the calls within an operation separately', async () => {
    const run = (timed: CallTimer) => timed('read', () => timed('write', () => Promise.resolve()))
    const options = { op: 'both', inFlight: 1, warmUpMs: 0, measureMs: 20, run, now: ticking() }
    const counted = await count(options)
    const { p50, calls } = resultOf(options, [counted, counted])
    // Each clock read takes a millisecond.
    assert.deepEqual([p50, calls!.read!.p50, calls!.write!.p50].map(Math.round), [5, 3, 1])
  })

  it('ignores operations that start during warm-up or finish after the deadline', async () => {
    let turn = 0
    const run = () => Promise.resolve(turn++)
    const counted = await count({ op: 'get', inFlight: 2, warmUpMs: 10, measureMs: 10, run, now: ticking() })
    assert.ok(counted.acknowledged > 0)
    assert.ok(counted.acknowledged < turn - 1, `${counted.acknowledged} of ${turn}`)
  })
})

describe('downtime', () => {
  it('is the longest gap between acknowledgments after the fault', () => {
    assert.equal(longestGap([10, 400, 420, 1700, 1710], 425), 1275)
  })

  it('is not shortened by responses in flight at the fault', () => {
    assert.equal(longestGap([420, 426, 1700], 425), 1274)
  })
})
