import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { describe, it } from 'node:test'
import { BalsaClient, KeyvBalsa } from '../../src/index.ts'

/** What the constructor of Keyv 5 does with its store. test/packages runs the real one. */
function attach(store: KeyvBalsa, namespace: string | undefined): void {
  store.on().namespace = namespace
}

describe('a Keyv adapter', () => {
  const adapter = () => new KeyvBalsa(new BalsaClient({ endpoints: ['127.0.0.1:1'] }))

  it('refuses a second cache with another namespace', () => {
    for (const [first, second] of [
      ['a', 'b'],
      ['a', undefined],
      [undefined, 'b'],
    ]) {
      const store = adapter()
      attach(store, first)
      assert.throws(() => attach(store, second), /new KeyvBalsa\(client\) for each Keyv/)
      assert.equal(store.namespace, first)
    }
  })

  it('lets one cache rename its namespace, and two caches share one', () => {
    const store = adapter()
    attach(store, 'a')
    store.namespace = 'b'
    attach(store, 'b')
    assert.equal(store.namespace, 'b')
  })

  it('fails fast behind a proxy that resets connections', async (t) => {
    const proxy = createServer((socket) => socket.resetAndDestroy())
    t.after(() => proxy.close())
    await once(proxy.listen(0, '127.0.0.1'), 'listening')
    const endpoints = [`127.0.0.1:${(proxy.address() as AddressInfo).port}`]
    await using client = new BalsaClient({ endpoints })
    await assert.rejects(new KeyvBalsa(client).get('a'), {
      code: 'UNAVAILABLE',
      message: /refuse connections/,
    })
  })
})
