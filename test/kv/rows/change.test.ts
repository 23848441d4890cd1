import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { SEAL_SIZE, sealedRecord } from '../../../src/kv/layout.ts'
import { changeSize, checksumBefore, RowReader, writeChange } from '../../../src/kv/rows/change.ts'
import { bytesFieldSize, WireError, Writer } from '../../../src/wire/encoding/protobuf.ts'

const uint = fc.oneof(
  fc.maxSafeNat(),
  fc.nat(300),
  fc.constantFrom(127, 128, 2 ** 31 - 1, 2 ** 31, 2 ** 32, 2 ** 53 - 1),
)
const bytes = (maxLength: number) => fc.uint8Array({ maxLength }).map((each) => Buffer.from(each))
const change = fc.oneof(
  fc.record({
    key: bytes(200),
    value: fc.oneof(
      bytes(300),
      fc.nat(40_000).map((size) => Buffer.alloc(size, size)),
    ),
    revision: uint,
    createRevision: uint,
    version: uint,
    lease: fc.constantFrom(0n, 1n, 2n ** 63n - 1n),
  }),
  fc.record({
    key: bytes(200),
    value: fc.constant(undefined),
    revision: uint,
    createRevision: fc.constant(0),
    version: fc.constant(0),
    lease: fc.constant(0n),
  }),
)

describe('the changes in a row', () => {
  it('round-trip, in exactly the predicted number of bytes', async () => {
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 16 }), fc.nat(20), (changes, start) => {
        const sizes = changes.map((each) => changeSize(each.key, each.value, each))
        const row = Buffer.alloc(start + sizes.reduce((sum, size) => sum + size, 0) + SEAL_SIZE, 0xff)
        let end = start
        for (const [i, each] of changes.entries()) {
          const next = writeChange(row, end, each.key, each.value, each)
          assert.equal(next - end, sizes[i])
          end = next
        }
        assert.ok(
          row.subarray(end).every((byte) => byte === 0xff),
          'nothing was written behind it',
        )
        const reader = new RowReader(row.subarray(start))
        for (const [i, each] of changes.entries()) {
          assert.ok(reader.next())
          assert.equal(reader.position, i)
          const { key, value, revision, createRevision, version, lease } = reader
          assert.deepEqual({ key, value, revision, createRevision, version, lease }, { ...each })
          assert.equal(reader.isDeletion, each.value === undefined)
          assert.equal(reader.valueLength, each.value?.length ?? 0)
          if (each.value === undefined) continue
          const pair = new Writer(16)
          pair.bytes(5, each.key)
          pair.bytes(6, each.value)
          assert.equal(reader.checksum, crc32(pair.finish()), 'it covers key and value, nothing else')
        }
        assert.ok(!reader.next())
      }),
      { seed: 1, numRuns: 300 },
    )
  })

  it('have checksums that depend on the boundary between key and value', () => {
    const checksum = (key: string, value: string): number => {
      const numbers = { revision: 2, createRevision: 2, version: 1, lease: 0n }
      const row = Buffer.alloc(100)
      const end = writeChange(row, 0, Buffer.from(key), Buffer.from(value), numbers)
      assert.equal(end, changeSize(Buffer.from(key), Buffer.from(value), numbers))
      assert.ok(end > bytesFieldSize(key.length) + bytesFieldSize(value.length))
      return checksumBefore(row, end, Buffer.from(key), Buffer.from(value))
    }
    const pairs = [
      ['ab', 'c'],
      ['a', 'bc'],
      ['', 'abc'],
      ['abc', ''],
    ] as const
    assert.equal(new Set(pairs.map(([key, value]) => checksum(key, value))).size, 4)
  })

  it('are rejected if malformed or of the wrong length', () => {
    for (const body of [
      // A value, a key or a change that is longer than its row; a change that ends before its value does.
      [0x0a, 6, 0x08, 2, 0x2a, 0, 0x32, 2],
      [0x0a, 6, 0x08, 2, 0x2a, 9, 1, 1],
      [0x0a, 99, 0x08, 2, 0x2a, 0, 0x32, 0],
      [0x0a, 6, 0x08, 2, 0x2a, 0, 0x32, 1, 1, 1, 1, 1, 1],
      [0x12, 6, 0x08, 2, 0x2a, 0, 0x32, 0],
    ]) {
      const row = sealedRecord(Buffer.from('r'), Buffer.from(body))
      const reader = new RowReader(row)
      assert.throws(() => {
        while (reader.next());
      }, WireError)
    }
  })
})
