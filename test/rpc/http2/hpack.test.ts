import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ConnectionError, ErrorCode } from '../../../src/rpc/http2/frames.ts'
import { encodeHeaders, HeaderDecoder, type Field, decodeHuffman } from '../../../src/rpc/http2/hpack.ts'
import { countSurvivors } from '../../support/garbage.ts'

/** Decodes a block, written in hexadecimal, as `name: value` lines. */
function decoded(decoder: HeaderDecoder, hex: string, maxBytes = 16_384): string[] {
  const bytes = Buffer.from(hex.replaceAll(' ', ''), 'hex')
  return decoder.decode(bytes, 0, bytes.length, maxBytes).fields.map(([name, value]) => `${name}: ${value}`)
}

function failsWith(code: number, words: RegExp) {
  return (error: unknown): boolean => {
    assert.ok(error instanceof ConnectionError)
    assert.equal(error.code, code)
    assert.match(error.message, words)
    return true
  }
}

const requests = [
  [':method: GET', ':scheme: http', ':path: /', ':authority: www.example.com'],
  [':method: GET', ':scheme: http', ':path: /', ':authority: www.example.com', 'cache-control: no-cache'],
  [
    ...[':method: GET', ':scheme: https', ':path: /index.html', ':authority: www.example.com'],
    'custom-key: custom-value',
  ],
]

const early = 'date: Mon, 21 Oct 2013 20:13:21 GMT'
const late = 'date: Mon, 21 Oct 2013 20:13:22 GMT'
const location = 'location: https://www.example.com'
const cookie = 'set-cookie: foo=ASDJKHQKBZXOQWEOPIUAXQWEOIU; max-age=3600; version=1'
const responses = [
  [':status: 302', 'cache-control: private', early, location],
  [':status: 307', 'cache-control: private', early, location],
  [':status: 200', 'cache-control: private', late, location, 'content-encoding: gzip', cookie],
]

/** Makes the dynamic table 256 bytes, as in C.5 and C.6. */
const SMALL_TABLE = '3fe101'

/** The examples of RFC 7541, appendix C, each with the blocks that one connection sends. */
const examples: Record<string, [blocks: string[], fields: string[][]]> = {
  'C.2.1': [
    ['400a 6375 7374 6f6d 2d6b 6579 0d63 7573 746f 6d2d 6865 6164 6572'],
    [['custom-key: custom-header']],
  ],
  'C.2.2': [['040c 2f73 616d 706c 652f 7061 7468'], [[':path: /sample/path']]],
  'C.2.3': [['1008 7061 7373 776f 7264 0673 6563 7265 74'], [['password: secret']]],
  'C.2.4': [['82'], [[':method: GET']]],
  'C.3': [
    [
      '8286 8441 0f77 7777 2e65 7861 6d70 6c65 2e63 6f6d',
      '8286 84be 5808 6e6f 2d63 6163 6865',
      '8287 85bf 400a 6375 7374 6f6d 2d6b 6579 0c63 7573 746f 6d2d 7661 6c75 65',
    ],
    requests,
  ],
  'C.4': [
    [
      '8286 8441 8cf1 e3c2 e5f2 3a6b a0ab 90f4 ff',
      '8286 84be 5886 a8eb 1064 9cbf',
      '8287 85bf 4088 25a8 49e9 5ba9 7d7f 8925 a849 e95b b8e8 b4bf',
    ],
    requests,
  ],
  'C.5': [
    [
      SMALL_TABLE +
        '4803 3330 3258 0770 7269 7661 7465 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133' +
        '2032 303a 3133 3a32 3120 474d 546e 1768 7474 7073 3a2f 2f77 7777 2e65 7861 6d70 6c65 2e63 6f6d',
      '4803 3330 37c1 c0bf',
      '88c1 611d 4d6f 6e2c 2032 3120 4f63 7420 3230 3133 2032 303a 3133 3a32 3220 474d 54c0 5a04 677a 6970' +
        '7738 666f 6f3d 4153 444a 4b48 514b 425a 584f 5157 454f 5049 5541 5851 5745 4f49 553b 206d 6178 2d61' +
        '6765 3d33 3630 303b 2076 6572 7369 6f6e 3d31',
    ],
    responses,
  ],
  'C.6': [
    [
      SMALL_TABLE +
        '4882 6402 5885 aec3 771a 4b61 96d0 7abe 9410 54d4 44a8 2005 9504 0b81 66e0 82a6 2d1b ff6e 919d' +
        '29ad 1718 63c7 8f0b 97c8 e9ae 82ae 43d3',
      '4883 640e ffc1 c0bf',
      '88c1 6196 d07a be94 1054 d444 a820 0595 040b 8166 e084 a62d 1bff c05a 839b d9ab 77ad 94e7 821d d7f2' +
        'e6c7 b335 dfdf cd5b 3960 d5af 2708 7f36 72c1 ab27 0fb5 291f 9587 3160 65c0 03ed 4ee5 b106 3d50 07',
    ],
    responses,
  ],
}

describe('HPACK', () => {
  for (const [name, [blocks, fields]] of Object.entries(examples)) {
    it(`decodes example ${name} of RFC 7541`, () => {
      const decoder = new HeaderDecoder()
      assert.deepEqual(
        blocks.map((block) => decoded(decoder, block)),
        fields,
      )
    })
  }

  it('decodes what it encodes without changing any table', () => {
    const fields: Field[] = [
      [':method', 'POST'],
      [':path', '/a'],
      ['x', ''],
      ['long', 'é'.repeat(5000)],
      ...[126, 127, 128, 254, 255, 256].map((length): Field => [`of-${length}`, 'x'.repeat(length)]),
    ]
    const decoder = new HeaderDecoder()
    const block = encodeHeaders(fields)
    assert.deepEqual(decoder.decode(block, 0, block.length, 16_384), { fields, isTruncated: false })
    assert.equal(decoder.changes, 0)
  })

  it('rejects invalid header blocks', () => {
    const cases: [block: string, words: RegExp][] = [
      ['80', /invalid field index 0/],
      ['be', /invalid field index 62/],
      ['ff', /unexpected end of block/],
      ['40', /unexpected end of block/],
      ['4001', /unexpected end of block/],
      ['400161', /unexpected end of block/],
      ['4001610561', /unexpected end of block/],
      ['823fe101', /size update after a field/],
      ['3fe21f', /exceeds the limit/],
      [`3f${'ff'.repeat(5)}00`, /integer overflow/],
      // After 146 bytes of zeros, the next digit's weight would be infinite.
      [`3f${'80'.repeat(200)}00`, /integer overflow/],
      [`ff${'80'.repeat(200)}00`, /integer overflow/],
      [`007f${'80'.repeat(200)}00`, /integer overflow/],
      // Huffman: the end-of-string symbol as a character, eight bits of padding, and zero padding.
      ['000161 84ffffffff', /invalid Huffman encoding/],
      ['000161 821fff', /invalid Huffman encoding/],
      ['000161 8118', /invalid Huffman encoding/],
    ]
    for (const [block, words] of cases) {
      assert.throws(
        () => decoded(new HeaderDecoder(), block),
        failsWith(ErrorCode.CompressionError, words),
        block,
      )
    }
  })

  it('limits the size of fields, including those encoded as a single byte', () => {
    const decoder = new HeaderDecoder()
    decoded(decoder, `4001610a${'62'.repeat(10)}`)
    assert.equal(decoded(decoder, 'bebe', 2 * (11 + 32)).length, 2)
    const three = Buffer.from('bebebe', 'hex')
    const { fields, isTruncated } = decoder.decode(three, 0, three.length, 2 * (11 + 32))
    assert.deepEqual([fields.length, isTruncated], [2, true])
  })

  it('knows the Huffman code of every byte', () => {
    // In the order of their codes, by RFC 7541, appendix B: some of each length.
    const codes: [code: number, length: number, byte: number][] = [
      ...([
        [0x0, 5, 48],
        [0x9, 5, 116],
        [0x14, 6, 32],
        [0x2d, 6, 117],
        [0x5c, 7, 58],
        [0x7b, 7, 122],
      ] as const),
      ...([
        [0xf8, 8, 38],
        [0xfd, 8, 90],
        [0x3f8, 10, 33],
        [0x3fc, 10, 63],
        [0x7fa, 11, 39],
        [0x7fc, 11, 124],
      ] as const),
      ...([
        [0xffa, 12, 35],
        [0x1ff8, 13, 0],
        [0x3ffd, 14, 125],
        [0x7ffc, 15, 60],
        [0x7fff0, 19, 92],
      ] as const),
      ...([
        [0xfffe6, 20, 128],
        [0x1fffdc, 21, 153],
        [0x3fffd2, 22, 129],
        [0x7fffd8, 23, 1],
      ] as const),
      ...([
        [0xffffea, 24, 9],
        [0x1ffffec, 25, 199],
        [0x3ffffe0, 26, 192],
        [0x7ffffde, 27, 203],
      ] as const),
      ...([
        [0xfffffe2, 28, 2],
        [0x3ffffffc, 30, 10],
        [0x3ffffffe, 30, 22],
      ] as const),
    ].map(([code, length, byte]) => [code, length, byte])
    for (const [code, length, byte] of codes) {
      const bits = code.toString(2).padStart(length, '0')
      const padded = bits.padEnd(8 * Math.ceil(length / 8), '1')
      const bytes = Uint8Array.from(padded.match(/.{8}/g)!, (each) => parseInt(each, 2))
      assert.equal(decodeHuffman(bytes, 0, bytes.length), String.fromCharCode(byte), `byte ${byte}`)
    }
  })
})

describe('a header decoder', () => {
  it("does not keep the socket's chunk that held its last block", async () => {
    const decoder = new HeaderDecoder()
    const decodeChunk = (): WeakRef<object> => {
      const chunk = Buffer.alloc(65_536, 0x82)
      decoder.decode(chunk, 0, 1, Infinity)
      return new WeakRef(chunk.buffer)
    }
    assert.equal(await countSurvivors([decodeChunk()]), 0)
    assert.deepEqual(decoded(decoder, '82'), [':method: GET'])
  })
})
