import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { openBackup } from '../../../src/client/admin/backup.ts'
import { type Login, loginHeaders } from '../../../src/client/access/credentials.ts'
import { BalsaClient, type BalsaError } from '../../../src/index.ts'
import { Channel } from '../../../src/rpc/channel.ts'
import { transferRequest } from '../../../src/wire/admin/cluster.ts'
import { decodeErrorDetail, ERROR_TRAILER } from '../../../src/wire/errors/error-detail.ts'
import { membersRequest } from '../../../src/wire/admin/members.ts'
import { Writer } from '../../../src/wire/encoding/protobuf.ts'
import { kvMethods, membersMethod, transferMethod } from '../../../src/wire/services.ts'
import { grantLeaseRequest } from '../../../src/wire/commands/grant-lease.ts'
import * as reads from '../../../src/wire/unary/reads.ts'
import { balsa } from '../../cli/support/balsa.ts'
import { LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { LEASE, type Need, REQUESTS } from '../../requests/support/requests.ts'

/** The test users, and their permissions on the keys `a/…`. */
const USERS: Readonly<Record<string, readonly Need[]>> = {
  nobody: ['user'],
  reader: ['user', 'read'],
  writer: ['user', 'write'],
  editor: ['user', 'read', 'write', 'read and write'],
  root: ['user', 'read', 'write', 'read and write', 'root'],
}

const bytes = (text: string): Uint8Array => Buffer.from(text)
const key = bytes('a/1')
const now = { consistency: 'linearizable', revision: 0 } as const

const loginOf = (user: string) => ({ user, password: `secret of ${user}` })

describe('user permissions', () => {
  let directory: string
  let cluster: LiveCluster
  let root: BalsaClient
  const clients: BalsaClient[] = []
  const log: string[] = []
  const clientOf = (login: Login | undefined): BalsaClient => {
    const client = new BalsaClient({ endpoints: cluster.addresses, timeoutMs: 20_000, login })
    clients.push(client)
    return client
  }

  before(async () => {
    directory = temporaryDirectory()
    const audit = { write: (line: string) => void log.push(line) }
    cluster = await LiveCluster.start(directory, 3, 'rights', { audit: 'on' }, audit)
    const { client } = cluster
    await client.put('b', 'secret')
    const command = grantLeaseRequest.encode({
      ...{ session: 0, sequence: 0, firstUnacked: 0 },
      operation: { type: 'grantLease', lease: LEASE, ttlMs: 600_000 },
    })
    assert.equal(await callUnary(cluster.addresses[0]!, kvMethods.GrantLease.path, command), 'ok')
    await client.put('b/leased', 'v', { leaseId: `${LEASE}` })
    for (const user of Object.keys(USERS))
      await client.changeAccessControl({ action: 'addUser', ...loginOf(user) })
    const range = { prefix: 'a/' }
    for (const [role, may] of [
      ['reader', { read: true }],
      ['writer', { write: true }],
    ] as const) {
      await client.changeAccessControl({ action: 'addRole', role })
      await client.changeAccessControl({ action: 'grantPermission', role, range, ...may })
      for (const user of [role, 'editor'])
        await client.changeAccessControl({ action: 'grantRole', user, role })
    }
    await client.changeAccessControl({ action: 'enable' })
    root = clientOf(loginOf('root'))
  })

  after(async () => {
    await Promise.all(clients.map((client) => client.close()))
    await cluster[Symbol.asyncDispose]()
  })

  /** Makes a unary call. Resolves to `ok` or to the error's code and message. */
  function callUnary(address: string, path: string, request: Uint8Array, login?: Login): Promise<string> {
    const channel = new Channel(address, { headers: loginHeaders(login) })
    return new Promise((resolve, reject) => {
      channel.call(path, request, 20_000, {
        succeeded: () => resolve('ok'),
        failed(why, trailers) {
          const own = trailers?.get(ERROR_TRAILER)
          if (own === undefined) return reject(new Error(why.details))
          const { code, message } = decodeErrorDetail(Buffer.from(own, 'base64'))
          resolve(`${code}: ${message}`)
        },
      })
    }).finally(() => channel.close()) as Promise<string>
  }

  it('govern every store method, on any node', async () => {
    let turn = 0
    for (const [method, requests] of Object.entries(REQUESTS)) {
      const { path } = kvMethods[method as keyof typeof kvMethods]
      for (const [need, request] of requests) {
        for (const [user, may] of Object.entries(USERS)) {
          const address = cluster.addresses[turn++ % 3]!
          const answer = await callUnary(address, path, request, loginOf(user))
          const what = `${method} by ${user}, which needs ${need}: ${answer}`
          if (may.includes(need)) assert.equal(answer, 'ok', what)
          else
            assert.match(
              answer,
              new RegExp(`^PERMISSION_DENIED: permission denied: ${user} (?:cannot |needs the root role)`),
              what,
            )
        }
        const wrong = { user: 'root', password: 'guessed' }
        assert.match(
          await callUnary(cluster.addresses[turn % 3]!, path, request),
          /^UNAUTHENTICATED: .*authentication required/,
        )
        assert.match(
          await callUnary(cluster.addresses[turn % 3]!, path, request, wrong),
          /^UNAUTHENTICATED: .*invalid user name or password/,
        )
      }
    }
  })

  it('govern cluster changes', async () => {
    const change = {
      id: 'n9',
      action: 'remove',
      peerAddress: '',
      clientAddress: '',
      incarnation: 0,
      featureLevel: 0,
    }
    for (const address of cluster.addresses) {
      for (const [path, request] of [
        [membersMethod.path, membersRequest.encode({ changes: [change], force: false })],
        [transferMethod.path, transferRequest.encode({ to: 'n9' })],
      ] as const) {
        assert.match(await callUnary(address, path, request, loginOf('editor')), /^PERMISSION_DENIED/)
        assert.match(await callUnary(address, path, request), /^UNAUTHENTICATED/)
        assert.doesNotMatch(
          await callUnary(address, path, request, loginOf('root')),
          /DENIED|UNAUTHENTICATED/,
        )
      }
    }
    // The list holds neither keys nor values.
    for (const login of [undefined, loginOf('nobody')])
      assert.equal((await clientOf(login).members()).length, 3)
    const backup = async (login?: Login): Promise<number> => {
      let bytes = 0
      const { chunks } = await openBackup(cluster.addresses, { login })
      for await (const chunk of chunks) bytes += chunk.length
      return bytes
    }
    await assert.rejects(backup(), /authentication required/)
    await assert.rejects(backup(loginOf('editor')), /needs the root role/)
    assert.ok((await backup(loginOf('root'))) > 0)
  })

  it('apply to the client library, whose sessions continue', async () => {
    const editor = clientOf(loginOf('editor'))
    await editor.put('a/1', 'one')
    assert.equal((await editor.get('a/1'))?.text(), 'one')
    await assert.rejects(editor.get('b'), { code: 'PERMISSION_DENIED' })
    await assert.rejects(editor.put('b', 'x'), { code: 'PERMISSION_DENIED', outcomeUnknown: false })
    await assert.rejects(clientOf(undefined).get('a/1'), { code: 'UNAUTHENTICATED' })
    await assert.rejects(clientOf({ user: 'editor', password: 'wrong' }).put('a/1', ''), {
      code: 'UNAUTHENTICATED',
    })
    await editor.put('a/1', 'two')
  })

  it('allow a watch only if they cover its range', async () => {
    const login = loginOf('reader')
    const watch = clientOf(login).watch({ prefix: 'a/' })
    await watch.begun
    const { revision } = await root.put('a/w', 'seen')
    for await (const { entry } of watch) {
      assert.equal(entry?.text(), 'seen')
      break
    }
    const command = ['watch', 'a/', '--from-revision', `${revision}`, '--exec', 'exit 7']
    const { user, password } = login
    const at = ['--endpoints', cluster.addresses.join(','), '--user', `${user}:${password}`]
    const { exitCode, errors } = await balsa(...at, ...command)
    assert.equal(exitCode, 7, errors)
  })

  it('allow historical reads through the etcd API, on any node', async () => {
    const { revision } = await root.put('a/1', 'now')
    const request = new Writer(32)
    request.bytes(1, key)
    request.uint(4, revision)
    const bytesOfIt = request.finish()
    for (const address of cluster.addresses)
      assert.equal(await callUnary(address, '/etcdserverpb.KV/Range', bytesOfIt, loginOf('reader')), 'ok')
  })

  it('end a watch when revoked, before it receives any later event', async () => {
    await root.changeAccessControl({ action: 'addUser', ...loginOf('guest') })
    await root.changeAccessControl({ action: 'grantRole', user: 'guest', role: 'reader' })
    const guest = clientOf(loginOf('guest'))
    const heard: string[] = []
    const { revision } = await root.put('a/w', 'before')
    const watching = (async () => {
      for await (const { entry } of guest.watch({ prefix: 'a/w' }, { fromRevision: revision })) {
        heard.push(entry?.text() ?? '')
        if (heard.length > 1) break
        if (heard.length === 1) {
          await root.changeAccessControl({ action: 'revokeRole', user: 'guest', role: 'reader' })
          await root.put('a/w', 'after')
        }
      }
    })()
    await assert.rejects(watching, (error: BalsaError) => error.code === 'PERMISSION_DENIED')
    assert.deepEqual(heard, ['before'])
    await assert.rejects(guest.get('a/w'), { code: 'PERMISSION_DENIED' })
  })

  it("let users set their own password, but no one else's", async () => {
    const misspelt = { action: 'addUser', user: 'x', pasword: 'secret' } as const
    await assert.rejects(root.changeAccessControl(misspelt), { code: 'INVALID_ARGUMENT', message: /pasword/ })
    const reader = clientOf(loginOf('reader'))
    await assert.rejects(
      reader.changeAccessControl({ action: 'setPassword', user: 'root', password: 'mine' }),
      {
        code: 'PERMISSION_DENIED',
      },
    )
    await reader.changeAccessControl({ action: 'setPassword', user: 'reader', password: 'new' })
    await assert.rejects(clientOf(loginOf('reader')).get('a/1'), { code: 'UNAUTHENTICATED' })
    assert.ok(await clientOf({ user: 'reader', password: 'new' }).get('a/1'))
  })

  it('apply to a token, which any node accepts until the password changes', async () => {
    await root.changeAccessControl({ action: 'addUser', ...loginOf('tom') })
    await root.changeAccessControl({ action: 'grantRole', user: 'tom', role: 'reader' })
    const { token, expiresAtMs } = await clientOf(loginOf('tom')).issueToken({ ttlMs: 60_000 })
    assert.ok(Math.abs(expiresAtMs - Date.now() - 60_000) < 30_000)
    for (const address of cluster.addresses) {
      const { path } = kvMethods.Get
      assert.equal(await callUnary(address, path, reads.getRequest.encode({ key, ...now }), { token }), 'ok')
      const denied = await callUnary(address, path, reads.getRequest.encode({ key: bytes('b'), ...now }), {
        token,
      })
      assert.match(denied, /^PERMISSION_DENIED: permission denied: tom cannot read/)
    }
    const holder = clientOf({ token })
    assert.ok(await holder.get('a/1'))
    assert.ok(
      (await holder.issueToken()).expiresAtMs <= expiresAtMs,
      'a token cannot make itself last longer',
    )
    await assert.rejects(root.issueToken({ ttlMs: 31 * 86_400_000 }), { code: 'INVALID_ARGUMENT' })
    const change = { action: 'setPassword', user: 'tom', password: 'other' } as const
    await assert.rejects(holder.changeAccessControl(change), /cannot change your password with a token/)
    await root.changeAccessControl(change)
    await assert.rejects(holder.get('a/1'), { code: 'UNAUTHENTICATED', message: /request a new token/ })
    await assert.rejects(holder.issueToken(), { code: 'UNAUTHENTICATED' })
    await root.changeAccessControl({ action: 'deleteUser', user: 'tom' })
  })

  it('can be changed and viewed from the command line', async () => {
    const asRoot = ['--endpoints', cluster.addresses.join(','), '--user', 'root:secret of root']
    const done = async (...args: string[]): Promise<string> => {
      const { exitCode, text, errors } = await balsa(...asRoot, ...args)
      assert.equal(exitCode, 0, errors)
      return text
    }
    await done('role', 'add', 'ops')
    await done('role', 'grant', 'ops', 'readwrite', 'jobs/', '--prefix')
    await done('role', 'grant', 'ops', 'read', 'one key')
    await done('user', 'add', 'olga', 'pass word')
    await done('user', 'grant', 'olga', 'ops')
    assert.match(await done('user'), /olga .* ops/)
    const roles = await done('role')
    assert.match(roles, /ops .* read and write .* jobs\/ --prefix/)
    assert.match(roles, /ops .* read .* one key/)
    const olga = ['--endpoints', cluster.addresses.join(','), '--user', 'olga:pass word']
    assert.equal((await balsa(...olga, 'put', 'jobs/1', 'x')).exitCode, 0)
    const token = (await balsa(...olga, 'user', 'token', '--ttl', '1h')).text.trimEnd()
    const byToken = ['--endpoints', cluster.addresses.join(','), '--token', token]
    assert.equal((await balsa(...byToken, 'get', 'jobs/1')).text, 'x\n')
    const refused = await balsa(...olga, 'put', 'one key', 'x')
    assert.equal(refused.exitCode, 3)
    assert.match(refused.errors, /permission denied: olga cannot write key "one key"/)
    await done('role', 'revoke', 'ops', 'one key')
    await done('role', 'delete', 'ops')
    await done('user', 'delete', 'olga')
  })

  it('leave an audit trail: each node logs who did what', async () => {
    await clientOf(loginOf('editor')).put('a/last', 'v')
    const traces = [/"user":"editor".*"a.last"/, /"user":"olga".*"one key".*PERMISSION_DENIED/]
    const has = (id: string) => traces.every((trace) => log.some((at) => at.includes(id) && trace.test(at)))
    await until('all traces', () => ['"n1"', '"n2"', '"n3"'].every(has))
  })

  it('are shown without passwords, and only root can turn them off', async () => {
    const { enabled, users, roles } = await root.accessControl()
    assert.equal(enabled, true)
    assert.deepEqual(
      users.find(({ name }) => name === 'editor'),
      { name: 'editor', roles: ['reader', 'writer'] },
    )
    assert.deepEqual(
      roles.map(({ name }) => name),
      ['reader', 'writer'],
    )
    await assert.rejects(
      root.changeAccessControl({ action: 'deleteUser', user: 'root' }),
      /cannot delete the root user/,
    )
    await root.changeAccessControl({ action: 'disable' })
    assert.ok(await clientOf(undefined).get('b'))
  })
})
