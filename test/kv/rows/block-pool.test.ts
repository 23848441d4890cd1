import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { KIB, MIB } from '../../../src/common/units.ts'
import { KV_TUNING } from '../../../src/kv/limits.ts'
import { BlockPool } from '../../../src/kv/rows/block-pool.ts'

describe('the block pool', () => {
  it('poisons a released block, and hands it out once, for a similar size', () => {
    const pool = new BlockPool({ ...KV_TUNING, poisonsFreedMemory: true })
    const block = pool.take(500 * KIB).fill(1)
    pool.release(block)
    assert.ok(!block.includes(1))
    const isReused = [1, 600, 440, 440].map((size) => pool.take(size * KIB) === block)
    assert.deepEqual(isReused, [false, false, true, false])
    assert.equal(pool.spareBytes, 0)
  })

  it('keeps up to its limit while busy, and little when idle', () => {
    const pool = new BlockPool({ ...KV_TUNING, spareRowBytes: 6 * MIB })
    for (const block of Array.from({ length: 10 }, () => pool.take(MIB))) pool.release(block)
    pool.maintain(10_000)
    pool.maintain(19_999)
    assert.equal(pool.spareBytes, 6 * MIB)
    pool.maintain(20_000)
    assert.equal(pool.spareBytes, 2 * MIB)
  })
})
