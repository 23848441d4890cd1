import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseTimeout, formatTimeout } from '../../src/rpc/timeouts.ts'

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
