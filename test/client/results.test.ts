import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { inspect } from 'node:util'
import { Entry } from '../../src/client/calls/results.ts'

function entry(key: string, value: string): Entry {
  const numbers = { createRevision: 1, modRevision: 1, version: 1, lease: 0n }
  return new Entry({ key: Buffer.from(key), value: Buffer.from(value), ...numbers })
}

describe('an entry', () => {
  it('exposes its key and value as text', () => {
    const { keyText } = entry('Zürich', '')
    assert.equal(keyText, 'Zürich')
    assert.equal(entry('a', 'ü').text(), 'ü')
  })

  it('is logged as text, or as bytes if it is binary', () => {
    assert.match(
      inspect(entry('city', 'Zürich')),
      /^Entry {\s+key: 'city',\s+value: 'Zürich',\s+createRevision: 1/,
    )
    const binary = entry('city', '?')
    binary.value.fill(0xff)
    assert.match(inspect(binary), /key: 'city',\s+value: Uint8Array\(1\) \[ 255 \]/)
  })

  it('parses its value as JSON, or names the key whose value is invalid', () => {
    assert.deepEqual(entry('a', '{"n":[1]}').json<{ n: number[] }>().n, [1])
    assert.throws(
      () => entry('config/a', '{').json(),
      /^SyntaxError: the value of "config\/a" is not valid JSON/,
    )
  })
})
