import assert from 'node:assert/strict'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { after, before, beforeEach, describe, it } from 'node:test'
import { splitWords } from '../../../src/cli/input/shell-words.ts'
import { BalsaClient, TimeoutError, type TransactionBody } from '../../../src/index.ts'
import { callConsole } from '../../support/console.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsaIn, realWorld } from '../support/balsa.ts'
import type { FakeOptions } from '../support/fake-context.ts'

const HOUR_MS = 3_600_000
const stdin = '{"key":"a/ttl","value":"new"}\n{"key":"z","value":"new"}\n'

describe('a command that copies or rewrites an expiring key', () => {
  let node: LiveNode
  let client: BalsaClient
  let lease: string
  const leaseOf = async (key: string) => (await client.get(key))!.lease
  async function run(line: string, options: FakeOptions = {}, exitCode = 0) {
    const flags = ['--endpoints', node.clientAddress, '--timeout', '30s']
    const result = await balsaIn(realWorld(options), ...flags, ...splitWords(line))
    assert.equal(result.exitCode, exitCode, result.errors)
    return result
  }
  /** Lets another client act between the command's read and its first transaction. */
  const racing = (interfere: () => Promise<unknown>): FakeOptions => ({
    async connect(options) {
      const own = new BalsaClient(options)
      const send = own.transaction.bind(own)
      let done: Promise<unknown> | undefined
      const transaction = (body: TransactionBody) => (done ??= interfere()).then(() => send(body))
      return Object.assign(own, { transaction })
    },
  })

  before(async () => {
    await allFeatures([(node = await startLiveNode())])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
    await run(`archive start '${temporaryDirectory()}' --archive-lag 100ms`)
    await until('the base', async () => Boolean((await client.status()).nodes[0]!.archive?.baseAtMs))
  })
  beforeEach(async () => {
    await client.deleteRange({ prefix: 'b/' })
    await client.put('a/plain', 'old')
    await client.put('a/ttl', 'old', { ttlMs: HOUR_MS })
    lease = (await leaseOf('a/ttl'))!
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  for (const [line, key, value] of [
    ['copy a/ b/', 'b/ttl', 'old'],
    ['move a/ b/', 'b/ttl', 'old'],
    ['import -', 'a/ttl', 'new'],
    ['cas a/ttl old new', 'a/ttl', 'new'],
    ['put a/ttl new a/plain new', 'a/ttl', 'new'],
  ] as const) {
    if (!line.startsWith('put'))
      it(`warns by default: ${line}`, async () => {
        assert.match((await run(`${line} --json`, { stdin })).errors, /warning: .*--keep-ttl/)
        assert.equal(await leaseOf(key), undefined)
      })

    it(`keeps the lease on request: ${line}`, async () => {
      assert.doesNotMatch((await run(`${line} --keep-ttl`, { stdin })).errors, /warning/)
      assert.equal((await client.get(key))?.text(), value)
      await client.revokeLease(lease)
      assert.deepEqual(await client.keyTexts({ prefix: key.slice(0, 2) }).toArray(), [`${key[0]}/plain`])
    })
  }

  it('spends no request of a rate limit on the warning', async (t) => {
    await run('rate-limit set * --requests 1000')
    t.after(() => run('rate-limit rm *'))
    const calls: string[] = []
    const connect: FakeOptions['connect'] = async (options) =>
      new BalsaClient({ ...options, hooks: { onEnd: ({ name }) => void calls.push(name) } })
    await run('import -', { stdin, connect })
    await run('get a/', { connect }, 1)
    await run('delete a/', { connect }, 1)
    assert.match((await run('cas a/plain old new', { connect })).text, /^OK/)
    // A slow command also checks the status, which is never limited.
    assert.deepEqual(
      calls.filter((name) => name !== 'status'),
      ['putMany', 'read', 'delete', 'transaction'],
    )
  })

  for (const [line, warning] of [
    ['cas b/x/1 --if-revision REVISION new', /no longer expires/],
    ['cas b/x/1 --if-revision REVISION new --keep-ttl', undefined],
    ['put b/x/1 new b/x/9 new --keep-ttl', undefined],
    ['import - --keep-ttl', undefined],
    ['import -', /overwriting 2 keys/],
    ['copy b/y/ b/x/ --overwrite', /2 keys .* will no longer expire/],
  ] as const)
    it(`downloads no value to learn a lease: ${line}`, async () => {
      const large = 'x'.repeat(100_000)
      await client.putMany({ 'b/x/2': '', 'b/x/3': '', 'b/x/4': '', 'b/y/1': 'new', 'b/y/9': 'new' })
      const { revision } = await client.putMany({ 'b/x/1': large, 'b/x/9': large }, { leaseId: lease })
      const sockets: Socket[] = []
      const onSocket = (message: unknown) => void sockets.push((message as { socket: Socket }).socket)
      subscribe('net.client.socket', onSocket)
      const input = '{"key":"b/x/1","value":"new"}\n{"key":"b/x/9","value":"new"}\n'
      const { errors } = await run(line.replace('REVISION', `${revision}`), { stdin: input }).finally(() =>
        unsubscribe('net.client.socket', onSocket),
      )
      const bytes = sockets.reduce((sum, { bytesRead }) => sum + bytesRead, 0)
      assert.ok(bytes > 0 && bytes < large.length, `received ${bytes} bytes`)
      if (warning) assert.match(errors, warning)
      const entry = (await client.get('b/x/1'))!
      assert.deepEqual([entry.text(), entry.lease], ['new', warning ? undefined : lease])
    })

  it('compares a value that is too large for the response of a transaction', async () => {
    await using roomy = await startLiveNode({ maxRequestBytes: '12MiB', maxValueBytes: '10MiB' })
    await allFeatures([roomy])
    await using writer = new BalsaClient({
      endpoints: [roomy.clientAddress],
      timeoutMs: 30_000,
      limits: { maxValueBytes: 2 ** 23, maxRequestBytes: 12 * 2 ** 20 },
    })
    await writer.put('large', 'x'.repeat(6 * 2 ** 20), { ttlMs: HOUR_MS })
    for (const flags of [[], ['--keep-ttl']]) {
      const at = ['--endpoints', roomy.clientAddress, '--timeout', '30s']
      const { exitCode, errors } = await balsaIn(realWorld(), ...at, 'cas', 'large', 'old', 'new', ...flags)
      assert.deepEqual([exitCode, errors.slice(0, 18)], [1, 'balsa: not changed'])
    }
  })

  for (const [line, method] of [
    ['import -', 'scan'],
    ['changes a/ --from-revision 1 --until 0s', 'revisionAt'],
  ] as const)
    it(`goes on if the lookup for a warning fails, and says so: ${line}`, async () => {
      const fail = () => {
        throw new TimeoutError('no response')
      }
      const connect: FakeOptions['connect'] = async (options) =>
        Object.assign(new BalsaClient(options), { [method]: fail })
      assert.match((await run(line, { stdin, connect })).errors, /warning: could not check .*: no response/)
    })

  for (const line of ['export a/ -', 'archive get a/'])
    it(`warns, or records the time left: ${line}`, async () => {
      const plain = await run(line)
      assert.match(plain.errors, /warning: 1 key \("a\/ttl"\) will no longer expire.*--keep-ttl/)
      assert.doesNotMatch(plain.text, /Ms|lease/)
      const kept = await run(`${line} --keep-ttl`)
      const imported = await run('import - --prefix b/', { stdin: kept.text })
      assert.doesNotMatch(kept.errors + imported.errors, /warning/)
      const [found] = await client.leases({ ids: [(await leaseOf('b/a/ttl'))!] })
      assert.ok(found!.ttlMs <= HOUR_MS && found!.ttlMs > HOUR_MS / 2)
      assert.equal(await leaseOf('b/a/plain'), undefined)
    })

  it('does not revive an expired key from an earlier revision', async () => {
    const { revision } = await client.revokeLease(lease)
    const { text, errors } = await run(`export a/ - --keep-ttl --revision ${revision - 1}`)
    assert.match(errors, /skip 1 key/)
    assert.match((await run('import -', { stdin: text })).errors, /imported 1 key/)
  })

  for (const verb of ['copy', 'move'])
    it(`leaves out a key that expires during a ${verb}`, async () => {
      await run(
        `${verb} a/ b/ --keep-ttl`,
        racing(() => client.revokeLease(lease)),
      )
      assert.deepEqual(await client.keyTexts({ prefix: 'b/' }).toArray(), ['b/plain'])
    })

  it('keeps a lease that the key got in the meantime', async () => {
    await run(
      'put a/plain new --keep-ttl',
      racing(() => client.put('a/plain', 'old', { leaseId: lease })),
    )
    assert.equal(await leaseOf('a/plain'), lease)
  })

  it('still checks the condition of a cas', async () => {
    for (const operands of ['a/ttl other', 'a/ttl --absent', 'a/ttl --if-revision 1', 'b/none old'])
      await run(`cas ${operands} new --keep-ttl`, {}, 1)
    await run('cas b/none --absent new --keep-ttl')
  })

  it('changes the lease of a destination only with --overwrite', async () => {
    await run('copy a/ b/')
    assert.match((await run('move a/ b/ --keep-ttl', {}, 1)).errors, /different TTL.*--overwrite/)
    await client.put('b/plain', '', { ttlMs: HOUR_MS })
    assert.match(
      (await run('copy a/ b/ --keep-ttl --overwrite')).errors,
      /"b\/plain"\) will no longer expire/,
    )
    assert.equal(await leaseOf('b/ttl'), lease)
  })

  it('warns in a dry run, and about keys that are far apart', async () => {
    await client.putMany({ 'b/1': '', 'b/2': '', 'b/3': '', 'b/4': '' })
    await client.put('z', '', { leaseId: lease })
    for (const line of ['import - --dry-run', 'import -'])
      assert.match((await run(line, { stdin })).errors, /overwriting 2 keys \("a\/ttl", "z"\)/)
  })

  it('does the same in the console', async () => {
    const { revision } = await client.read(['a/ttl'])
    const copy = (to: string, keepTtl: boolean) =>
      callConsole(node.clientAddress, 'copyTree', { prefix: 'a/', to, revision, from: '', keepTtl })
    assert.deepEqual(await copy('b/1/', false), { copied: 2, madePermanent: 1 })
    assert.deepEqual(await copy('b/2/', true), { copied: 2 })
    assert.deepEqual([await leaseOf('b/1/ttl'), await leaseOf('b/2/ttl')], [undefined, lease])
    await client.revokeLease(lease)
    assert.deepEqual(await copy('b/3/', true), { copied: 1 })
  })

  it('needs no permission beyond its keys, and none to read for a plain import', async () => {
    for (const change of [
      { action: 'addUser', user: 'root', password: 'secret' },
      { action: 'grantRole', user: 'root', role: 'root' },
      { action: 'addUser', user: 'web', password: 'secret' },
      { action: 'addRole', role: 'web' },
      { action: 'grantRole', user: 'web', role: 'web' },
      { action: 'grantPermission', role: 'web', range: { prefix: 'a/' }, read: true },
      { action: 'grantPermission', role: 'web', range: { prefix: 'b/' }, write: true },
      { action: 'enable' },
    ] as const)
      await client.changeAccessControl(change)
    const login = { user: 'web', password: 'secret' }
    const asWeb: FakeOptions = { connect: async (options) => new BalsaClient({ ...options, login }) }
    const { text } = await run('export a/ - --keep-ttl', asWeb)
    assert.equal((await run('import - --prefix b/', { ...asWeb, stdin: text })).errors, 'imported 2 keys\n')
  })
})
