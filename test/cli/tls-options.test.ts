import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { entry, fakeWorld } from './support/fake-context.ts'

describe('the certificate options', () => {
  it('turn TLS on, as https:// does, and can be set in the environment', async () => {
    const methods = { read: () => Promise.resolve({ revision: 9, entries: [entry('k', 'v')] }) }
    const file = fileURLToPath(new URL('../support/tls/cert.pem', import.meta.url))
    const connected = async (env: Record<string, string>, ...args: string[]) => {
      const world = fakeWorld({ methods, env })
      assert.equal(await world.run('get', 'k', ...args), 0, world.stderr.text)
      return world.connections[0]
    }
    const [timeoutMs, login, name] = [5000, undefined, 'balsa get']
    assert.deepEqual(await connected({}, '--endpoints', 'https://a:1,https://b:2'), {
      ...{ endpoints: ['a:1', 'b:2'], timeoutMs, login, name },
      tls: {},
    })
    const expected = {
      endpoints: ['a:1'],
      timeoutMs,
      login,
      name,
      tls: { ca: file, cert: undefined, key: undefined },
    }
    assert.deepEqual(await connected({}, '--endpoints', 'a:1', '--tls-ca', file), expected)
    assert.deepEqual(await connected({ BALSA_CLIENT_TLS_CA: file, BALSA_ENDPOINTS: 'a:1' }), expected)
    assert.deepEqual(await connected({ BALSA_TLS_CA: file, BALSA_ENDPOINTS: 'a:1' }), expected)
    // The older variable names belong to a node that shares this command's environment.
    const node = { BALSA_TLS_CERT: 'n1.crt', BALSA_TLS_KEY: 'n1.key', BALSA_TLS_CA: 'other.crt' }
    const mixed = { ...node, BALSA_CLIENT_TLS_CA: file, BALSA_ENDPOINTS: 'a:1' }
    assert.deepEqual(await connected(mixed), expected)
    const missing = fakeWorld()
    assert.equal(await missing.run('get', 'k', '--tls-ca', 'none.pem'), 2)
    assert.match(
      missing.stderr.text,
      /^balsa: --tls-ca .*none\.pem cannot be read: no such file or directory/,
    )
    const wrong = fakeWorld()
    assert.equal(await wrong.run('health', '--tls-ca', fileURLToPath(import.meta.url)), 2)
    assert.match(
      wrong.stderr.text,
      /^balsa: --tls-ca .*tls-options\.test\.ts cannot be used: it has no -----BEGIN/,
    )
  })
})
