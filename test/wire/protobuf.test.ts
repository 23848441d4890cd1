import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import {
  NO_BYTES,
  Reader,
  varintSize,
  WireError,
  WireType,
  Writer,
} from '../../src/wire/encoding/protobuf.ts'
import { RUNS, text, uint } from './oracle.ts'

const hex = (text: string): Reader => new Reader(Buffer.from(text, 'hex'))

describe('varints', () => {
  it('have the specified length at every boundary', () => {
    for (let bits = 7; bits <= 49; bits += 7) {
      for (const value of [2 ** bits - 1, 2 ** bits]) {
        const writer = new Writer(0)
        writer.varint(value)
        assert.equal(writer.length, value < 2 ** bits ? bits / 7 : bits / 7 + 1)
        assert.equal(writer.length, varintSize(value))
        assert.equal(new Reader(writer.finish()).uint(), value)
      }
    }
  })

  it('round-trip', async () => {
    await fc.assert(
      fc.property(uint, (value) => {
        const writer = new Writer(0)
        writer.varint(value)
        assert.equal(new Reader(writer.finish()).uint(), value)
      }),
      RUNS,
    )
  })

  it('accept 2^53 − 1 and reject 2^53', () => {
    assert.equal(hex('ffffffffffffff0f').uint(), 2 ** 53 - 1)
    assert.throws(() => hex('8080808080808010').uint(), /does not fit in 53 bits/)
    assert.throws(() => hex('ffffffffffffffffff01').uint(), /does not fit in 53 bits/)
  })

  it('may be longer than necessary, up to ten bytes', () => {
    assert.equal(hex('8100').uint(), 1)
    assert.equal(hex('81808080808080808000').uint(), 1)
    assert.throws(() => hex('8180808080808080808000').uint(), /longer than ten bytes/)
    assert.throws(() => hex('80').uint(), /truncated number/)
    assert.throws(() => hex('').uint(), /truncated number/)
  })

  it('encode only integers from 0 to 2^53 − 1', () => {
    for (const value of [-1, 0.5, 1000.5, NaN, Infinity, 2 ** 53]) {
      assert.throws(() => new Writer().varint(value), WireError, String(value))
    }
    for (const value of [-1, 2 ** 32, NaN]) {
      assert.throws(() => new Writer().fixed32(1, value), WireError, String(value))
    }
  })

  it('read as 32 bits reject larger values', () => {
    assert.equal(hex('ffffffff0f').uint32(), 2 ** 32 - 1)
    assert.throws(() => hex('8080808010').uint32(), /does not fit in 32 bits/)
  })
})

describe('the writer', () => {
  it('reuses the given buffer if it is exactly large enough', () => {
    const buffer = Buffer.alloc(13)
    const writer = new Writer(buffer)
    writer.bytes(2, Buffer.from('abc'))
    writer.bool(3, true)
    writer.raw(Buffer.from('xyz'))
    writer.uint(1, 300)
    assert.equal(writer.length, buffer.length)
    assert.equal(writer.finish().buffer, buffer.buffer)
    assert.equal(writer.finish().byteOffset, buffer.byteOffset)
  })

  it('writes a field as its tag and its number, however little room is left', () => {
    for (const field of [1, 15, 16, 300])
      for (const value of [0, 127, 128, 2 ** 28, 2 ** 31 - 1, 2 ** 31, 2 ** 32 + 1, 2 ** 53 - 1])
        for (let room = 0; room <= 12; room++) {
          const writer = new Writer(room)
          writer.uint(field, value)
          const reader = new Reader(writer.finish())
          assert.deepEqual([reader.tag(), reader.uint(), reader.tag()], [field << 3, value, 0])
          assert.equal(writer.length, varintSize(field << 3) + varintSize(value))
        }
    for (const value of [-1, 0.5, NaN, Infinity, 2 ** 53])
      assert.throws(() => new Writer().uint(1, value), WireError, String(value))
  })

  it('moves a nested message whose length takes more than a byte', () => {
    for (const length of [0, 1, 124, 125, 126, 127, 128, 16_379, 16_380, 16_381, 16_384, 3_000_000]) {
      const content = Buffer.alloc(length, 'n')
      const writer = new Writer(0)
      const outer = writer.begin(1)
      const inner = writer.begin(2)
      writer.raw(content)
      writer.end(inner)
      writer.uint(3, 5)
      writer.end(outer)
      writer.uint(4, 6)
      const reader = new Reader(writer.finish())
      assert.equal(reader.tag(), (1 << 3) | WireType.Bytes)
      const nested = reader.nested()
      assert.equal(nested.tag(), (2 << 3) | WireType.Bytes)
      assert.ok(nested.bytes().equals(content))
      assert.equal(nested.tag(), 3 << 3)
      assert.equal(nested.uint(), 5)
      assert.equal(nested.tag(), 0)
      assert.equal(reader.tag(), 4 << 3)
      assert.equal(reader.uint(), 6)
      assert.equal(reader.tag(), 0)
    }
  })
})

describe('the reader', () => {
  it('round-trips strings', async () => {
    await fc.assert(
      fc.property(text, (value) => {
        const writer = new Writer(0)
        writer.string(1, value)
        const reader = new Reader(writer.finish())
        reader.tag()
        assert.equal(reader.string(), value)
      }),
      RUNS,
    )
  })

  it('reads the actual string, whichever one was expected', () => {
    for (const likely of ['n1', 'n2', 'n', 'n12', '']) assert.equal(hex('026e31').string(likely), 'n1')
    assert.equal(hex('01e9').string('\u00e9'), '\ufffd')
  })

  it('rejects a length beyond the end, however large, without allocating', () => {
    for (const length of ['04', '7f', 'ffffffff0f', 'ffffffffffffff0f']) {
      assert.throws(() => hex(`${length}010203`).bytes(), WireError)
      assert.throws(() => hex(`${length}010203`).string(), WireError)
      assert.throws(() => hex(`${length}010203`).nested(), WireError)
      assert.throws(() => hex(`${length}010203`).skip(WireType.Bytes), WireError)
    }
  })

  it('keeps a nested message within its bounds', () => {
    // Field 1 with two bytes: a nested field 1 that claims three bytes when only one is left. The outer buffer has
    // enough.
    const reader = hex('0a020a03616263')
    reader.tag()
    const nested = reader.nested()
    nested.tag()
    assert.throws(() => nested.bytes(), /truncated field/)
  })

  it('rejects invalid tags and wire types', () => {
    assert.throws(() => hex('00').tag(), /invalid tag 0/)
    assert.throws(() => hex('07').tag(), /invalid tag 7/)
    assert.throws(() => hex('ffffffffff01').tag(), /invalid tag/)
    for (const wireType of [3, 4, 6, 7])
      assert.throws(() => hex('0000').skip(8 | wireType), /unknown wire type/)
    assert.throws(() => hex('000000').skip(WireType.Fixed32), /truncated field/)
    assert.throws(() => hex('00000000000000').skip(WireType.Fixed64), /truncated field/)
  })

  it('returns views, except for empty values', () => {
    const bytes = Buffer.from('0361626300', 'hex')
    const reader = new Reader(bytes)
    assert.equal(reader.bytes().buffer, bytes.buffer)
    assert.equal(reader.bytes(), NO_BYTES)
  })

  it("reads a view of a larger buffer from the view's own offset", () => {
    const view = new Uint8Array(Uint8Array.from([9, 9, 2, 7, 8, 9]).buffer, 2, 3)
    assert.deepEqual([...new Reader(view).bytes()], [7, 8])
  })
})

describe('the error for malformed bytes', () => {
  it('captures no stack trace, and does not affect those of other errors', () => {
    assert.equal(new WireError('it is cut off').stack, 'WireError: it is cut off')
    assert.match(new Error('another').stack!, /protobuf\.test/)
  })
})
