import assert from 'node:assert/strict'
import { it } from 'node:test'
import { decode } from '../../src/cli/input/values.ts'

it('decodes hexadecimal, and base64 in either alphabet, with any whitespace', () => {
  for (const text of ['fbff', 'FB Ff\n']) assert.deepEqual(decode(text, 'hex'), Buffer.of(0xfb, 0xff))
  for (const text of ['+/8=', '-_8', '+_ 8==\n'])
    assert.deepEqual(decode(text, 'base64'), Buffer.of(0xfb, 0xff))
})

it('refuses a value of which Buffer.from would drop a part', () => {
  for (const text of ['f', 'fg', '0xff']) assert.throws(() => decode(text, 'hex'), /not valid hex/)
  for (const text of ['a', 'abcde=', 'ab=c', 'abc===', 'ab!'])
    assert.throws(() => decode(text, 'base64'), /not valid base64/)
})
