import assert from 'node:assert/strict'
import { it } from 'node:test'
import { bytesOf, unescapeKey, escapeKey } from '../../src/console/ui/keys/bytes.ts'
import { draftOf, notationsOf, valueOf } from '../../src/console/ui/keys/draft.ts'
import { formatOf, formatValue } from '../../src/console/ui/keys/formats.ts'
import { kubernetesPod } from '../support/kubernetes-object.ts'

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

/** The value that is saved after a replacement in the editor. */
function edited(value: string, from: string, to: string): string | undefined {
  const draft = draftOf(value)
  return valueOf({ ...draft, text: draft.text.replace(from, to) })
}

it('saves an untouched value byte for byte, in every notation', () => {
  const json = [
    '{"a":1}',
    ' { "a" :[ ],"b":{ } }\r\n',
    '{\n\t"a": 1\n}',
    bytesOf('["é\u00a0\u2028 \\u00e9"]'),
  ]
  for (const value of [...json, '', '{', 'a\r\nb', 'a\r\nb\n', 'a\r', '\xff', bytesOf('\ufeff{}')])
    for (const notation of ['JSON', 'Text', 'Hex'] as const)
      assert.equal(valueOf(draftOf(value, notation)), value)
  assert.deepEqual(notationsOf('a\r\nb\n'), ['Hex'])
})

it('edits JSON indented, and saves it in the style in which it was stored', () => {
  assert.equal(draftOf('{"a":[1]}').text, '{\n  "a": [\n    1\n  ]\n}')
  for (const value of [
    '{"z":12345678901234567890,"2":1.10,"1":"a, b: \\" c","z":true}',
    '{"a": true, "b": [1e3, {}]}\n',
    '{\r\n\t"a":   true\r\n}',
  ])
    assert.equal(edited(value, 'true', 'null'), value.replace('true', 'null'))
})

it('saves JSON as typed if it is invalid, or if the user chooses to', () => {
  assert.equal(edited('{"a":"b c"}', '"b', 'b'), '{\n  "a": b c"\n}')
  const draft = draftOf('[1]')
  assert.equal(draft.notation, 'JSON')
  assert.equal(valueOf({ ...draft, savesOneLine: false }), '[\n  1\n]')
})

it('shows the kind, metadata and strings of a Kubernetes object', () => {
  assert.equal(formatOf(kubernetesPod()), 'Kubernetes')
  assert.deepEqual(formatValue(kubernetesPod(), 'Kubernetes'), {
    text: [
      'kind: Pod',
      'apiVersion: v1',
      'name: web-0',
      'namespace: shop',
      'created: 1970-01-01T00:01:40Z',
      'labels:',
      '  app: checkout',
      'strings:',
      '  web',
      '  nginx:1.27',
      '  MODE: prod',
      '  Always',
    ].join('\n'),
  })
})

it('shows a truncated or encrypted Kubernetes object as bytes', () => {
  for (const value of [kubernetesPod().slice(0, -1), 'k8s\0', 'k8s\0\x0a\xff', 'k8s:enc:aescbc:v1:key:\xff'])
    assert.equal(formatOf(value), 'Bytes')
})
