import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { JsonSplitter, parseJson } from '../../src/common/json.ts'
import { TextError, decodeText, TextReader } from '../../src/common/text.ts'

const TEXT = 'café\r\n日本 ©\n\u{1f600}\ufffd\n'

function utf16(text: string, order: 'le' | 'be'): Buffer {
  const bytes = Buffer.from(text, 'utf16le')
  return order === 'le' ? bytes : bytes.swap16()
}

/** Decodes bytes that arrive in chunks of `size`. */
function decodeInChunks(bytes: Uint8Array, size: number): string {
  const reader = new TextReader()
  let text = ''
  for (let at = 0; at < bytes.length; at += size) text += reader.read(bytes.subarray(at, at + size))
  return text + reader.end()
}

describe('text', () => {
  const saved: Record<string, Buffer> = {
    'in UTF-8': Buffer.from(TEXT),
    'with a byte order mark': Buffer.from(`\ufeff${TEXT}`),
    'in UTF-16, as PowerShell saves it': utf16(`\ufeff${TEXT}`, 'le'),
    'in UTF-16 the other way round': utf16(`\ufeff${TEXT}`, 'be'),
    'in UTF-16 without a mark': utf16(TEXT, 'le'),
    'in UTF-16 the other way round, without a mark': utf16(TEXT, 'be'),
  }
  for (const [how, bytes] of Object.entries(saved)) {
    it(`is read ${how}, whatever the chunk size`, () => {
      assert.equal(decodeText(bytes), TEXT)
      for (let size = 1; size < 8; size++) assert.equal(decodeInChunks(bytes, size), TEXT, `${size}`)
    })
  }

  it('may be empty, or a single character', () => {
    for (const text of ['', 'a', '©']) assert.equal(decodeText(Buffer.from(text)), text)
  })

  it('does not hold back a short line', () => {
    assert.equal(new TextReader().read(Buffer.from('ls\n')), 'ls\n')
  })

  it('in any other encoding is rejected with the line number', () => {
    const latin = Buffer.from('one\ntwo\ncaf\u00e9\nfour', 'latin1')
    const cutOff = Buffer.from('one\ncafé').subarray(0, -1)
    const half = Buffer.concat([utf16('\ufeffa\n', 'le'), Buffer.from([0x3d, 0xd8, 0x20, 0])])
    const cases: [Buffer, RegExp][] = [
      [latin, /^line 3 is not UTF-8/],
      [cutOff, /^line 2 is not UTF-8/],
      [half, /^line \d or later contains invalid UTF-16/],
      [Buffer.from('fffe00007b000000', 'hex'), /UTF-32/],
      [Buffer.from('7b0000007d000000', 'hex'), /UTF-32/],
      [Buffer.from('0000feff0000007b', 'hex'), /UTF-32/],
    ]
    for (const [bytes, message] of cases) {
      assert.throws(() => decodeText(bytes), { name: 'TextError', message })
      for (let size = 1; size < 8; size++) assert.throws(() => decodeInChunks(bytes, size), { message })
    }
  })
})

describe('JSON', () => {
  it('with a lone surrogate is rejected with the line number', () => {
    for (const text of ['"\\ud83d"', '"a\\uDE00b"', '"\\ud83d\\ud83d\\ude00"', '"\\\\\\ud83d"']) {
      assert.throws(() => parseJson(`{\n"a":\n${text}}`, 7), {
        name: 'TextError',
        message: /^line 9 contains \\u[dD]\w{3}, an unpaired surrogate/,
      })
    }
    assert.throws(() => parseJson('{'), SyntaxError)
    assert.ok(new TextError('') instanceof Error)
  })

  it('may have complete surrogate pairs, and escaped backslashes that only look like a lone surrogate', () => {
    const values = ['\u{1f600}', '\\ud83d', '\\\\ud83d', '\u00e9', '\ufffd']
    const escaped = JSON.stringify(values).replace('\u{1f600}', '\\ud83d\\ude00')
    assert.deepEqual(parseJson(escaped), values)
  })
})

describe('JSON objects', () => {
  const objects = [{ a: 1 }, { b: '}{][",\\', c: [{ d: {} }, []] }, {}, { e: '\u2028' }]

  /** Returns the objects in text that arrives in chunks, each with its line number. */
  function found(text: string, size = text.length): [unknown, number][] {
    const splitter = new JsonSplitter()
    const parts = []
    for (let at = 0; at < text.length; at += size) parts.push(...splitter.split(text.slice(at, at + size)))
    return [...parts, ...splitter.end()].map((part) => {
      try {
        return [JSON.parse(part.text), part.line]
      } catch {
        return ['no JSON', part.line]
      }
    })
  }

  const lines = objects.map((each) => JSON.stringify(each))
  const forms: Record<string, [text: string, lines: number[]]> = {
    'one a line': [`${lines.join('\n')}\n`, [1, 2, 3, 4]],
    'with the line ends of Windows, and empty lines': [`\r\n${lines.join('\r\n\r\n')}`, [2, 4, 6, 8]],
    'with those of old Macs': [lines.join('\r'), [1, 1, 1, 1]],
    'as jq writes them': [
      objects.map((each) => JSON.stringify(each, undefined, 2)).join('\n'),
      [1, 4, 13, 14],
    ],
    'in one array, as jq -s writes it': [JSON.stringify(objects, undefined, 2), [2, 5, 14, 15]],
    'in one array on one line': [JSON.stringify(objects), [1, 1, 1, 1]],
    'in files with byte order marks that were joined': [`\ufeff${lines.join('\n\ufeff')}`, [1, 2, 3, 4]],
  }
  for (const [how, [text, at]] of Object.entries(forms)) {
    it(`are found ${how}`, () => {
      const wanted = objects.map((each, index) => [each, at[index]])
      for (const size of [text.length, 1, 2, 3, 7]) assert.deepEqual(found(text, size), wanted, `${size}`)
    })
  }

  it('are found after one that lacks its end or a quote, which is reported by line number', () => {
    for (const broken of ['{"a":{"b":1}', '{"a":"b}', '{"a":"b', '{"a"']) {
      const text = `{"x":1}\n${broken}\n{"x":2}\n`
      for (const size of [text.length, 1, 5]) {
        const wanted = [
          [{ x: 1 }, 1],
          ['no JSON', 2],
          [{ x: 2 }, 3],
        ]
        assert.deepEqual(found(text, size), wanted, `${broken} ${size}`)
      }
    }
  })

  it('are not parsed from other input', () => {
    assert.deepEqual(found('x\n{}\n"a"\n5'), [
      ['no JSON', 1],
      [{}, 2],
      ['a', 3],
      [5, 4],
    ])
    assert.deepEqual(
      found('[{},\n{}'),
      [
        [{}, 1],
        [{}, 2],
        ['no JSON', 2],
      ],
      'an array that was cut off',
    )
    assert.deepEqual(found('[{},{"a":'), [
      [{}, 1],
      ['no JSON', 1],
    ])
    assert.deepEqual(found(''), [])
    assert.deepEqual(found('[]'), [])
  })

  // If the line were rescanned from its start for each chunk, this would take minutes.
  it('are found in one long line that arrives in many chunks', () => {
    const many = Array.from({ length: 10_000 }, (_, index) => ({ key: `${index}`, value: 'x'.repeat(1000) }))
    assert.equal(found(JSON.stringify(many), 1000).length, many.length)
  })
})
