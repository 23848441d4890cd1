import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { IntervalTree, keyOf } from '../../src/watch/interval-tree.ts'
import { keyAfter, type KeyRange, prefixEnd } from '../../src/wire/keys/range.ts'

const bytes = fc.uint8Array({ maxLength: 3, min: 0xfe })
const range = fc.oneof(
  bytes.map((from) => ({ from, to: keyAfter(from) })),
  bytes.map((from) => ({ from, to: prefixEnd(from) })),
  fc.record({ from: bytes, to: fc.option(bytes, { nil: undefined }) }),
)

function isWithin(key: Uint8Array, { from, to }: KeyRange): boolean {
  return Buffer.compare(key, from) >= 0 && (to === undefined || Buffer.compare(key, to) < 0)
}

describe('interests', () => {
  it('are found for exactly the keys in their ranges', async () => {
    await fc.assert(
      fc.property(fc.array(range), fc.array(fc.nat(20)), fc.array(bytes), (ranges, removed, keys) => {
        const interests = new IntervalTree<{ range: (typeof ranges)[number] }>()
        const all = new Set(ranges.map((each) => ({ range: each })))
        const handles = new Map([...all].map((each) => [each, interests.add(each)]))
        for (const number of removed) {
          const each = [...all][number]
          if (each === undefined) continue
          interests.remove(each, handles.get(each)!)
          all.delete(each)
        }
        for (const key of keys) {
          const found = new Set<unknown>()
          interests.find(keyOf(key), (each) => {
            assert.ok(!found.has(each), 'each once')
            found.add(each)
          })
          assert.deepEqual(found, new Set([...all].filter((each) => isWithin(key, each.range))))
          assert.equal(interests.has(keyOf(key)), found.size > 0)
        }
      }),
      { seed: 52, numRuns: 300 },
    )
  })

  it('stay balanced with sorted ranges and with equal starts', () => {
    // A tree that has become a list overflows the stack.
    const interests = new IntervalTree<{ range: KeyRange }>()
    for (let i = 10_000; i < 30_000; i++) {
      interests.add({ range: { from: Buffer.from(`w${i}`), to: Buffer.from(`w${i}!`) } })
      interests.add({ range: { from: Buffer.from('a'), to: Buffer.from(`a${i}`) } })
    }
    let count = 0
    for (const key of ['w20000', 'a29989']) interests.find(key, () => count++)
    assert.equal(count, 11)
  })
})
