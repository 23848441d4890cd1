import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { needs } from '../support/needs.ts'
import { balsaIn, realWorld } from './support/balsa.ts'

describe('commands with unusual input', () => {
  let node: LiveNode
  let client: BalsaClient
  const runIn = (world: ReturnType<typeof realWorld>, ...args: string[]) =>
    balsaIn(world, '--endpoints', node.clientAddress, '--timeout', '1m30s', ...args)
  const run = (...args: string[]) => runIn(realWorld(), ...args)

  before(async () => {
    node = await startLiveNode()
    await allFeatures([node])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
  })

  after(async () => {
    await client.close()
    await node.stop()
  })

  it('report the number of keys in a put with several pairs', async () => {
    for (const flags of [[], ['--fast']]) {
      const { text, errors } = await run('put', 'session:1', 'abc', 'EX', '60', ...flags)
      assert.match(text, /^OK( \(revision \d+\))?\n$/)
      assert.equal(errors, 'balsa: wrote 2 keys\n')
    }
    assert.equal((await run('put', 'a', '1')).errors, '')
  })

  it('accept a TTL in the format that `lease ls` prints', async () => {
    assert.equal((await run('put', 'long', '1', '--ttl', '2d1h')).exitCode, 0)
    assert.match((await run('get', 'long', '--long')).text, / of 2d1h left/)
    assert.equal((await run('put', 'long', '1', '--ttl', '3M')).exitCode, 2)
  })

  it('distinguish binary keys', async () => {
    assert.equal((await run('put', '--hex', '62e8', '', '62e9', '')).exitCode, 0)
    assert.equal((await run('ls', 'b')).bytes.toString('hex'), '62e80a62e90a')
    assert.match(
      (await run('ls', 'b', '--json')).text,
      /^{"key":"Yug=","encoding":"base64","isFolder":false}\n/,
    )
    const terminal = realWorld()
    terminal.stdout.isTTY = true
    assert.equal((await runIn(terminal, 'ls', 'b')).text, '0x62e8\n0x62e9\n')

    await client.changeAccessControl({ action: 'addRole', role: 'r' })
    for (const range of [{ key: Buffer.of(0xe8) }, { from: 'a', to: 'b\0' }])
      await client.changeAccessControl({ action: 'grantPermission', role: 'r', range, read: true })
    const { text } = await run('role', '--json')
    assert.match(text, /"0xe8"/)
    assert.match(text, /"from a to b/)
  })

  it('refuse a key that does not fit into the environment', needs('linux'), async () => {
    const { revision } = await client.put(Buffer.alloc(65_536, 0xff), '')
    const watch = ['watch', '--from-revision', `${revision}`, '--exec', 'exit 9']
    const { exitCode, errors } = await run(...watch)
    assert.equal(exitCode, 2)
    assert.match(errors, /too long for BALSA_KEY; retry with --base64/)
    assert.equal((await run(...watch, '--base64')).exitCode, 9)
  })

  it('refuse a transaction that is nested too deeply', async () => {
    const nested = (levels: number) =>
      run('transaction', `${'{"then":[{"transaction":'.repeat(levels - 1)}{}${'}]}'.repeat(levels - 1)}`)
    assert.equal((await nested(8)).exitCode, 0)
    for (const levels of [9, 5000]) {
      const { exitCode, errors } = await nested(levels)
      assert.equal(exitCode, 2)
      assert.match(errors, /nested at most 8 levels/)
    }
  })

  it('warn about whitespace around a password', async () => {
    const add = (user: string, stdin: string) => runIn(realWorld({ stdin }), 'user', 'add', user, '-')
    assert.match((await add('padded', 'a password\n\n')).errors, /begins or ends with whitespace/)
    assert.equal((await add('plain', 'a password\r\n')).errors, '')
  })

  it('accept only passwords that fit into a login', async () => {
    const password = 'a'.repeat(10 * 1024)
    assert.match((await run('user', 'add', 'root', `${password}a`)).errors, /password too long/)
    assert.equal((await run('user', 'add', 'root', password)).exitCode, 0)
    assert.equal((await run('auth', 'enable')).exitCode, 0)
    assert.equal((await run('--user', `root:${password}`, 'auth', 'disable')).exitCode, 0)
  })
})
