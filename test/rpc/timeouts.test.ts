import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseTimeout, formatTimeout, startTimer } from '../../src/rpc/timeouts.ts'

it('every timeout that a client can send can be forwarded without being shortened', () => {
  for (const unit of 'numSMH') {
    for (const count of ['1', '12345', '99999999']) {
      const given = parseTimeout(count + unit)!
      const passed = formatTimeout(given)
      assert.ok(parseTimeout(passed)! >= given, `${count}${unit} became ${passed}`)
    }
  }
  assert.equal(formatTimeout(1e15), '99999999H', 'also if it was rounded up')
})

it("the timer of a deadline never fires early, which would make etcd's Go client repeat a write", async () => {
  for (let tenths = 10; tenths < 60; tenths++) {
    const startedAt = performance.now()
    await new Promise<void>((resolve) => startTimer(tenths / 10, resolve))
    const elapsedMs = performance.now() - startedAt
    assert.ok(elapsedMs >= tenths / 10, `a timer of ${tenths / 10} ms fired after ${elapsedMs} ms`)
  }
})
