import assert from 'node:assert/strict'
import { syncBuiltinESMExports } from 'node:module'
import { it } from 'node:test'
import timers from 'node:timers'
import { systemClock, waitAtMost } from '../../src/common/clock.ts'
import { startTimer } from '../../src/rpc/timeouts.ts'
import { ManualClock } from '../support/manual-clock.ts'

it('a limited wait returns the result, or undefined once the time is up', async () => {
  const clock = new ManualClock()
  assert.equal(await waitAtMost(clock, 10, Promise.resolve('result')), 'result')
  assert.equal(clock.timerCount, 0)
  const late = waitAtMost(clock, 10, new Promise<string>(() => {}))
  clock.pass(10)
  assert.equal(await late, undefined)
})

it('timers get only delays that Node.js accepts without a warning', (t) => {
  const spies = [t.mock.method(timers, 'setTimeout'), t.mock.method(globalThis, 'setTimeout')]
  syncBuiltinESMExports()
  const never = () => assert.fail('the timer was canceled')
  for (const delay of [-5, NaN, 7, 2 ** 31]) {
    systemClock().after(delay, never).cancel()
    clearTimeout(startTimer(delay, never))
  }
  const delays = spies.map(({ mock }) => mock.calls.map((call) => call.arguments[1]))
  t.mock.restoreAll()
  syncBuiltinESMExports()
  // A deadline's timer has a margin.
  assert.deepEqual(delays, [
    [0, 0, 7, 2 ** 31 - 1],
    [0, 0, 13, 2 ** 31 - 1],
  ])
})
