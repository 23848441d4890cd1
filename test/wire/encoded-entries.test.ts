import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { EncodedEntries } from '../../src/wire/keys/reads.ts'
import { rangeResponse } from '../../src/wire/unary/reads.ts'
import { keyEntry } from './values.ts'

describe('incrementally encoded entries', () => {
  it('match an encoded list on the wire, and can be decoded', async () => {
    await fc.assert(
      fc.property(fc.array(keyEntry, { maxLength: 20 }), (entries) => {
        const encoded = new EncodedEntries(Infinity)
        for (const { key, value, createRevision, modRevision, version, lease } of entries)
          assert.ok(encoded.add(value, createRevision, modRevision, version, lease, key))
        assert.equal(encoded.length, entries.length)
        const rest = { more: true, count: 3 }
        assert.deepEqual(
          rangeResponse.encode({ revision: 7, entries: encoded, rest }),
          rangeResponse.encode({ revision: 7, entries, rest }),
        )
        const plain = rangeResponse.decode(rangeResponse.encode({ revision: 7, entries, rest }))
        assert.deepEqual([...encoded], plain.entries)
      }),
      { seed: 1 },
    )
  })

  it('stay within the byte limit, but always include at least one', () => {
    const one = new EncodedEntries(Infinity)
    one.add(Buffer.alloc(100), 1, 300, 2, 0n, Buffer.from('key'))
    const size = one.size
    const few = new EncodedEntries(2 * size)
    const add = () => few.add(Buffer.alloc(100), 1, 300, 2, 0n, Buffer.from('key'))
    assert.deepEqual([add(), add(), add(), add()], [true, true, false, false])
    assert.equal(few.length, 2)
    assert.equal(few.size, 2 * size)
    assert.equal(new EncodedEntries(10).add(Buffer.alloc(100), 1, 1, 1, 0n, Buffer.from('key')), true)
  })
})
