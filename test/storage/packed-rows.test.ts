import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { PackedRows } from '../../src/storage/leveldb/packed-rows.ts'

const change = fc.record({
  key: fc.uint8Array({ maxLength: 3, max: 2 }),
  valueBytes: fc.constantFrom(undefined, 0, 5, 5, 8000, 70_000),
  rank: fc.nat(1000),
})

describe('packed rows', () => {
  it('are the newest versions in the order of their keys, however the changes arrive', async () =>
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 60, size: 'max' }), (arrivals) => {
        const changes = arrivals.map(({ key, valueBytes, rank }, i) => ({
          key: Buffer.from(key),
          value: valueBytes === undefined ? undefined : Buffer.alloc(valueBytes, i),
          sequence: 2 ** 40 + 100 * rank + i,
        }))
        const rows = new PackedRows()
        for (const { key, value, sequence } of changes) {
          const [lentKey, lentValue] = [Buffer.from(key), value && Buffer.from(value)]
          rows.add(lentKey, lentValue, sequence)
          for (const lent of [lentKey, lentValue]) lent?.fill(255)
        }
        rows.dropDeleted()
        const inOrder = changes.toSorted((a, b) => a.sequence - b.sequence)
        const expected = [...new Map(inOrder.map((each) => [each.key.toString('hex'), each])).values()]
          .filter(({ value }) => value !== undefined)
          .sort((a, b) => Buffer.compare(a.key, b.key))
          .map(({ key, value }) => [key, value])
        assert.deepEqual(rows.slice(), expected)
        assert.deepEqual([rows.length, rows.at(-1)], [expected.length, expected.at(-1)])
      }),
      { seed: 1, numRuns: 200 },
    ))
})
