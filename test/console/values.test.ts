import assert from 'node:assert/strict'
import { it } from 'node:test'
import { bytesOf, unescapeKey, escapeKey } from '../../src/console/ui/keys/bytes.ts'
import { formatOf, formatValue } from '../../src/console/ui/keys/formats.ts'

it('gives each key a printable name that maps back to it', () => {
  assert.equal(escapeKey(`${bytesOf('é🙂\u202e')}\n\xff\\a`), 'é🙂\\xe2\\x80\\xae\\x0a\\xff\\a')
  const parts = [' ', '/', '\\', 'x', 'ff', 'x5c', '\xff', '\xc3', '\xa9', '\0', bytesOf('\ufeff')]
  for (const a of parts)
    for (const b of parts) for (const c of parts) assert.equal(unescapeKey(escapeKey(a + b + c)), a + b + c)
})

it('shows the spaces that would make two keys look the same', () => {
  assert.equal(escapeKey(bytesOf(' my app / /a\u00a0')), '\\x20my app\\x20/\\x20/a\\xc2\\xa0')
})

it('guesses the format of a value', () => {
  assert.deepEqual(['[1]', 'a: 1\nb: 2', 'note: hello', '{', '\xff', 'a\0'].map(formatOf), [
    'JSON',
    'YAML',
    'Text',
    'Text',
    'Bytes',
    'Bytes',
  ])
})

it('formats without changing numbers, strings or comments', () => {
  assert.deepEqual(formatValue('{"a":12345678901234567890,"a":["\\", {",{}]}', 'JSON'), {
    text: '{\n  "a": 12345678901234567890,\n  "a": [\n    "\\", {",\n    {}\n  ]\n}',
  })
  assert.deepEqual(formatValue('# why\na:   [1.10, 007]', 'YAML'), { text: '# why\na:\n  - 1.10\n  - 007\n' })
  assert.ok('problem' in formatValue('a: [', 'YAML'))
})
