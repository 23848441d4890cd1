import assert from 'node:assert/strict'
import { cpSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import type { Login } from '../../../src/client/access/credentials.ts'
import { BalsaClient, type BalsaError } from '../../../src/index.ts'
import { contentsOf, type Contents } from '../../recorded/installation.ts'
import { allFeatures, LiveCluster, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsa, balsaIn, balsaOk, realWorld } from '../support/balsa.ts'

const OLD = { user: 'root', password: 'lost' }
const NEW = { user: 'root', password: 'new' }

const optionsOf = ({ addresses }: LiveCluster, login: Login) => ({
  endpoints: addresses,
  timeoutMs: 20_000,
  login,
})
const commandsOf =
  ({ addresses }: LiveCluster) =>
  (...args: string[]) =>
    balsa(...args, '--endpoints', addresses.join(), '--timeout', '20s')

describe('locking out all administrators', () => {
  it('is refused by every API on every node, until it is forced', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'lockout')
    await allFeatures(cluster.nodes)
    const run = commandsOf(cluster)
    assert.equal((await run('user', 'add', 'root')).exitCode, 0)
    const refused = await run('auth', 'enable')
    assert.equal(refused.exitCode, 2)
    assert.match(refused.errors, /no administrator could log in.*balsa user password root.*--force/s)
    for (const address of cluster.addresses) {
      const response = await fetch(`http://${address}/v3/auth/enable`, { method: 'POST', body: '{}' })
      assert.equal(response.status, 400)
      assert.match(await response.text(), /no administrator could log in/)
    }
    assert.equal((await run('auth', 'enable', '--force')).exitCode, 0)
    await assert.rejects(cluster.client.get('a'), { code: 'UNAUTHENTICATED' })
  })

  it('is not suspected if root can log in with a certificate', async () => {
    const dir = temporaryDirectory()
    await balsaOk('certs', 'init', '--dir', dir, '--node', 'n1=127.0.0.1', '--client', 'root')
    const tlsCa = join(dir, 'ca.crt')
    await using node = await startLiveNode({
      tlsCa,
      tlsCert: join(dir, 'n1.crt'),
      tlsKey: join(dir, 'n1.key'),
    })
    const certificate = [
      '--tls-cert',
      join(dir, 'client-root.crt'),
      '--tls-key',
      join(dir, 'client-root.key'),
    ]
    const connection = [
      '--endpoints',
      node.clientAddress,
      '--timeout',
      '20s',
      '--tls-ca',
      tlsCa,
      ...certificate,
    ]
    for (const line of ['user add root --no-password', 'auth enable', 'auth disable']) {
      const { exitCode, errors } = await balsa(...line.split(' '), ...connection)
      assert.deepEqual([exitCode, errors], [0, ''], line)
    }
  })

  it('takes --force for the last administrator, even if two are removed concurrently', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'lockout')
    await allFeatures(cluster.nodes)
    await cluster.client.changeAccessControl({ action: 'addUser', user: 'root' })
    const users = ['ann', 'bob']
    for (const user of users) {
      await cluster.client.changeAccessControl({ action: 'addUser', user, password: user })
      await cluster.client.changeAccessControl({ action: 'grantRole', user, role: 'root' })
    }
    await cluster.client.changeAccessControl({ action: 'enable' })
    const outcomes = await Promise.all(
      users.map(async (user) => {
        await using client = new BalsaClient(optionsOf(cluster, { user, password: user }))
        return await client.changeAccessControl({ action: 'revokeRole', user, role: 'root' }).then(
          () => 'ok',
          (error: BalsaError) => error.code,
        )
      }),
    )
    assert.deepEqual(outcomes.toSorted(), ['INVALID_ARGUMENT', 'ok'])
    const last = users[outcomes.indexOf('INVALID_ARGUMENT')]!
    const remove = (...flags: string[]) =>
      commandsOf(cluster)('user', 'delete', last, '--user', `${last}:${last}`, ...flags)
    assert.deepEqual([(await remove()).exitCode, (await remove('--force')).exitCode], [2, 0])
  })
})

describe("resetting root's password", () => {
  const [old, scratch] = [temporaryDirectory(), temporaryDirectory()]
  const [backup, archive] = [join(scratch, 'backup'), join(scratch, 'archive')]
  let expected: Contents
  let token: string
  let firstRevision: number

  const reset = (password: string, ...args: string[]) =>
    balsaIn(realWorld({ stdin: `${password}\n` }), ...args, '--root-password', '-')

  async function contents(cluster: LiveCluster, login: Login): Promise<Contents> {
    const operator = optionsOf(cluster, login)
    await using client = new BalsaClient(operator)
    assert.equal((await client.get('app/a', { revision: firstRevision }))?.text(), 'first')
    return await contentsOf({ client, operator })
  }

  async function assertReset(cluster: LiveCluster, login: Login, ...invalid: Login[]): Promise<void> {
    assert.deepEqual(await contents(cluster, login), expected)
    for (const each of [{ token }, ...invalid])
      await assert.rejects(contents(cluster, each), { code: 'UNAUTHENTICATED' })
    await using ann = new BalsaClient(optionsOf(cluster, { user: 'ann', password: 'kept' }))
    assert.equal((await ann.get('app/a'))?.text(), 'second')
  }

  function copyOfNode(): string {
    const parent = temporaryDirectory()
    cpSync(old, parent, { recursive: true })
    return parent
  }

  before(async () => {
    await using cluster = await LiveCluster.start(old, 1, 'old')
    await allFeatures(cluster.nodes)
    const run = commandsOf(cluster)
    firstRevision = (await cluster.client.put('app/a', 'first')).revision
    for (const line of [
      'put app/a second',
      'put app/leased 1 --ttl 1h',
      'role add app',
      'role grant app read app/ --prefix',
      'user add ann kept',
      'user grant ann app',
      'user add root lost',
      'quota set app/ --keys 5',
      'rate-limit set ann --requests 100',
      'auth enable',
    ])
      assert.equal((await run(...line.split(' '))).exitCode, 0, line)
    await using root = new BalsaClient(optionsOf(cluster, OLD))
    token = (await root.issueToken()).token
    expected = await contents(cluster, { token })
    assert.equal((await run('backup', backup, '--token', token)).exitCode, 0)
    assert.equal((await run('archive', 'start', archive, '--token', token)).exitCode, 0)
    await until('a base', async () => (await balsa('archive', 'verify', '--from', archive)).exitCode === 0)
    // Otherwise each copy of the node would add its own history to the archive.
    assert.equal((await run('archive', 'stop', '--token', token)).exitCode, 0)
  })

  it('keeps all data of a directory, and ends the old password and tokens', async () => {
    const parent = copyOfNode()
    const { exitCode, text } = await reset(
      'new',
      'recover',
      '--data',
      join(parent, 'n1'),
      '--force-new-cluster',
      '--yes',
    )
    assert.deepEqual([exitCode, /Root has the new password/.test(text)], [0, true])
    await using cluster = await LiveCluster.start(parent, 1, 'old')
    await assertReset(cluster, NEW, OLD)
  })

  it('restores equal members from a backup', async () => {
    const dir = temporaryDirectory()
    assert.equal((await reset('new', 'restore', backup, '--dir', dir, '--cluster-name', 'new')).exitCode, 0)
    await using cluster = await LiveCluster.start(dir, 3, 'new')
    await assertReset(cluster, NEW, OLD)
    await until('equal states', async () => {
      const { nodes } = await cluster.client.status()
      return new Set(nodes.map(({ stateHash }) => stateHash)).size === 1
    })
  })

  it('restores one member from an archive, and ends tokens even if the password is the same', async () => {
    const dir = temporaryDirectory()
    const member = ['--node', 'n1', '--members', 'n1', '--data', join(dir, 'n1'), '--cluster-name', 'new']
    const { exitCode, errors } = await reset(OLD.password, 'restore', archive, ...member)
    assert.equal(exitCode, 0, errors)
    await using cluster = await LiveCluster.start(dir, 1, 'new')
    await assertReset(cluster, OLD)
  })

  it('changes nothing if members could differ, the password is unusable, or --yes is missing', async () => {
    const [parent, target] = [copyOfNode(), join(temporaryDirectory(), 'new')]
    const recover = ['recover', '--data', join(parent, 'n1')]
    const member = ['--node', 'n1', '--members', 'n1,n2,n3', '--data', target, '--cluster-name', 'new']
    for (const [password, args, message] of [
      ['new', ['restore', backup, ...member], /Restore a single member/],
      ['new', [...recover, '--yes'], /requires --force-new-cluster/],
      ['', [...recover, '--force-new-cluster', '--yes'], /must not be empty/],
      ['x'.repeat(20_000), [...recover, '--force-new-cluster', '--yes'], /too long/],
    ] as const) {
      const { exitCode, errors } = await reset(password, ...args)
      assert.match(errors, message)
      assert.equal(exitCode, 2)
    }
    assert.ok(!existsSync(target))
    assert.match((await reset('new', ...recover, '--force-new-cluster')).text, /--yes --root-password -/)
    await using cluster = await LiveCluster.start(parent, 1, 'old')
    assert.deepEqual(await contents(cluster, OLD), expected)
  })
})
