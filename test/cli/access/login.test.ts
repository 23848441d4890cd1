import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { callManager, startManager } from '../../../src/cli/cluster/manager.ts'
import type { NodeLayout } from '../../../src/cli/cluster/layout.ts'
import { fakeWorld } from '../support/fake-context.ts'

const methods = { read: () => Promise.resolve({ revision: 9, entries: [undefined] }) }

describe('the user of a command', () => {
  it('comes from --user or BALSA_USER', async () => {
    const given = fakeWorld({ methods })
    await given.run('--user', 'ann:a:b', 'get', 'k')
    const fromEnv = fakeWorld({ methods, env: { BALSA_USER: 'ann:a:b' } })
    await fromEnv.run('get', 'k')
    for (const { connections } of [given, fromEnv])
      assert.deepEqual(connections[0]!.login, { user: 'ann', password: 'a:b' })
  })

  it('can also come from --token or BALSA_TOKEN', async () => {
    const given = fakeWorld({ methods, env: { BALSA_USER: 'ann:b' } })
    await given.run('get', 'k', '--token', 'a.1.b')
    const fromEnv = fakeWorld({ methods, env: { BALSA_TOKEN: 'a.1.b' } })
    await fromEnv.run('get', 'k')
    for (const { connections } of [given, fromEnv])
      assert.deepEqual(connections[0]!.login, { token: 'a.1.b' })
  })

  it('cannot be given in two ways', async () => {
    const given = fakeWorld({ methods })
    assert.equal(await given.run('--user', 'ann:b', '--token', 'a.1.b', 'get', 'k'), 2)
    const fromEnv = fakeWorld({ env: { BALSA_USER: 'ann:b', BALSA_TOKEN: 'a.1.b' } })
    assert.equal(await fromEnv.run('get', 'k'), 2)
    assert.match(fromEnv.stderr.text, /are both set/)
  })

  it('can request a token, and only the token is printed', async () => {
    const issueToken = () => Promise.resolve({ token: 'a.1.b', expiresAtMs: 1000 })
    const world = fakeWorld({ methods: { ...methods, issueToken } })
    assert.equal(await world.run('user', 'token', '--ttl', '30d'), 0, world.stderr.text)
    assert.equal(world.stdout.text, 'a.1.b\n')
    assert.deepEqual(world.calls.at(-1), ['issueToken', { ttlMs: 30 * 86_400_000, timeoutMs: 5000 }])
    assert.equal(await world.run('user', 'token', '--ttl', '31d'), 2)
  })

  it('is passed to a node started by `cluster add`', async () => {
    const logins: object[] = []
    await using manager = await startManager({
      add: (login) => Promise.resolve(logins.push(login)).then(() => ({}) as NodeLayout),
      remove: () => assert.fail('nothing is removed'),
      control: () => assert.fail('nothing is stopped'),
    })
    for (const login of [undefined, { user: 'ann', password: 'a:b' }, { token: 'a.1.b' }])
      await callManager(manager.url, 'PUT', 'nodes', login)
    assert.deepEqual(logins, [{}, { BALSA_USER: 'ann:a:b' }, { BALSA_TOKEN: 'a.1.b' }])
  })

  it('needs a name and a password', async () => {
    const world = fakeWorld({ env: { BALSA_USER: 'ann' } })
    assert.equal(await world.run('get', 'k'), 2)
    assert.match(world.stderr.text, /BALSA_USER: expected name:password/)
  })

  it('must not have quotes left over from an env file', async () => {
    const quoted = { BALSA_USER: '"ann:secret"', BALSA_TOKEN: "'a.1.b'", BALSA_ENDPOINTS: '"127.0.0.1:1"' }
    for (const [name, value] of Object.entries(quoted)) {
      const world = fakeWorld({ methods, env: { [name]: value } })
      assert.equal(await world.run('get', 'k'), 2)
      assert.match(world.stderr.text, new RegExp(`^balsa: ${name}: .*The quotes are treated as part`))
      assert.doesNotMatch(world.stderr.text, /secret/)
    }
    const world = fakeWorld({ methods, env: { BALSA_USER: 'ann:"secret"' } })
    await world.run('get', 'k')
    assert.deepEqual(world.connections[0]!.login, { user: 'ann', password: '"secret"' })
  })
})
