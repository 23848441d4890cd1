import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from 'fast-check'
import { Interests, isWithin } from '../../src/watch/watches.ts'
import { keyAfter, prefixEnd } from '../../src/wire/range.ts'

const bytes = fc.uint8Array({ maxLength: 3, min: 0xfe })
const range = fc.oneof(
  bytes.map((from) => ({ from, to: keyAfter(from) })),
  bytes.map((from) => ({ from, to: prefixEnd(from) })),
  fc.record({ from: bytes, to: fc.option(bytes, { nil: undefined }) }),
)

describe('interests', () => {
  it('are found for exactly the keys in their ranges', () => {
    fc.assert(
      fc.property(fc.array(range), fc.array(fc.nat(20)), fc.array(bytes), (ranges, removed, keys) => {
        const interests = new Interests<{ range: (typeof ranges)[number] }>()
        const all = new Set(ranges.map((each) => ({ range: each })))
        for (const each of all) interests.add(each)
        for (const number of removed) {
          const each = [...all][number]
          if (each === undefined) continue
          interests.remove(each)
          all.delete(each)
        }
        for (const key of keys) {
          const found = new Set<unknown>()
          interests.find(key, (each) => {
            assert.ok(!found.has(each), 'each once')
            found.add(each)
          })
          assert.deepEqual(found, new Set([...all].filter((each) => isWithin(key, each.range))))
        }
      }),
    )
  })
})
