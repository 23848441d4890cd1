import assert from 'node:assert/strict'
import { it } from 'node:test'
import { suppressX25519Warning } from '../../src/workarounds/x25519-warning.ts'

it('hides the warning about X25519 only on the versions of Node.js that have it, and no other warning', (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const use = t.mock.method(crypto.subtle, 'importKey', async () => process.emitWarning('experimental'))
  for (const version of ['20.19.3', '20.20.0', '22.13.0', '23.5.0', '24.0.0', '26.0.0'])
    suppressX25519Warning(version)
  assert.equal(use.mock.callCount(), 0)
  for (const version of ['20.19.2', '21.7.3', '22.12.0', '23.4.0']) suppressX25519Warning(version)
  assert.deepEqual([use.mock.callCount(), warn.mock.callCount()], [4, 0])
  process.emitWarning('another')
  assert.equal(warn.mock.callCount(), 1)
})
