import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { lastingEntryOf } from '../../src/kv/rows/change.ts'
import { WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import { bytes, readAt, Replica } from './support.ts'

function page({ machine }: Replica, maxBytes: number, limit = 0) {
  const query = { ...WHOLE_RANGE, from: bytes(''), to: undefined, limit }
  const found = machine.readRange(query, 0, maxBytes).advance(Infinity)
  assert.ok(found !== undefined && !('code' in found))
  return found
}

describe('reads and watch events', () => {
  for (const size of [10, 9000, 250_000, 500_000]) {
    it(`keep a value of ${size} bytes after its block is released`, async () => {
      const replica = await Replica.create()
      const { machine } = replica
      const value = 'a'.repeat(size)
      replica.put('k', value)
      const { revision } = machine
      const kept = [machine.get(bytes('k'))!.value]
      machine
        .changesFrom(revision)!
        .advance(Infinity, (change) => void kept.push(lastingEntryOf(change).value))
      replica.put('k', 'b'.repeat(500_000))
      const past = readAt(machine, ['k'], revision)
      assert.ok(!('code' in past))
      kept.push(past[0]!.value)
      replica.checkpoint()
      assert.ok(machine.spareRowBytes > 0)
      assert.deepEqual(
        kept.map((each) => bytes(value).equals(each)),
        [true, true, true],
      )
    })
  }
})

describe('a range read', () => {
  it('caches only the current values among the neighbors in a row', async () => {
    const replica = await Replica.create()
    for (const key of 'abcd') replica.put(key, key.repeat(1500))
    replica.put('c', 'new')
    replica.delete('d')
    replica.checkpoint()
    page(replica, Infinity, 1)
    assert.deepEqual(
      ['b', 'c', 'd'].map((key) => replica.value(key)),
      ['b'.repeat(1500), 'new', undefined],
    )
    assert.equal(replica.machine.cacheUsage.misses, 1)
  })

  it('ends a page at the same entry whether or not it knows the sizes in advance', async () => {
    const [current, replaced] = [await Replica.create(), await Replica.create()]
    for (const replica of [current, replaced])
      for (const size of [0, 1, 130, 20, 200]) replica.put(`${size}`, 'v'.repeat(size))
    const { revision } = replaced.machine
    for (const key of ['0', '1', '130', '20', '200']) replaced.put(key, '')
    for (let maxBytes = 0; maxBytes < 600; maxBytes++) {
      const query = { ...WHOLE_RANGE, from: bytes(''), to: undefined }
      const expected = replaced.machine.readRange(query, revision, maxBytes).advance(Infinity)
      assert.ok(expected !== undefined && !('code' in expected))
      const { entries, rest } = page(current, maxBytes)
      assert.deepEqual([entries.chunks, rest], [expected.entries.chunks, expected.rest])
    }
  })
})
