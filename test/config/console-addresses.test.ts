import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { resolveConfig } from '../../src/config/config.ts'

const resolve = (consoleAddresses: string | Record<string, string>) =>
  resolveConfig({ flags: { consoleAddresses }, env: {} })

describe('--console-addresses', () => {
  it('takes a list or an object', () => {
    const expected = { n1: 'localhost:1', n2: '[::1]:2' }
    for (const given of ['n1=localhost:1,\n n2=[::1]:2', expected])
      assert.deepEqual(Object.fromEntries(resolve(given).config.consoleAddresses!), expected)
  })

  it('rejects what a browser cannot open', () => {
    for (const given of ['localhost:1', 'n1=0.0.0.0:1', 'n1=localhost', 'n1=a:1,n2=a:1'])
      assert.throws(() => resolve(given), /--console-addresses: /)
  })

  it('warns if it omits this node', () => {
    assert.match(resolve('n2=localhost:2').warnings.join(), /add n1=host:port/)
  })
})
