import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { unpooled } from '../../src/common/unpooled.ts'

describe('unpooled', () => {
  it('copies a view into a buffer of its own size', () => {
    const whole = Buffer.alloc(100_000, 'abc')
    for (const length of [0, 1, 64, 65, 4096, 99_999]) {
      const copy = unpooled(whole.subarray(1, 1 + length))
      assert.deepEqual(copy, whole.subarray(1, 1 + length))
      assert.equal(copy.buffer.byteLength, length)
    }
  })

  it('does not copy large bytes that fill their buffer', () => {
    const whole = Buffer.alloc(100_000)
    assert.equal(unpooled(whole), whole)
  })
})
