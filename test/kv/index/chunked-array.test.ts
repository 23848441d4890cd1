import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ChunkedArray } from '../../../src/kv/index/chunked-array.ts'

describe('a chunked array', () => {
  it('keeps elements across chunks, and has 0 everywhere else', () => {
    const array = new ChunkedArray(Float64Array)
    const isSet = (i: number): boolean => i % 3 === 0 && i >= 10_000 && i < 30_000
    for (let i = 0; i < 40_000; i++) if (isSet(i)) array.set(i, 2 ** 50 + i)
    for (let i = 0; i < 40_000; i++) assert.equal(array.get(i), isSet(i) ? 2 ** 50 + i : 0)
  })
})
