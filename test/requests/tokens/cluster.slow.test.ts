import assert from 'node:assert/strict'
import { cpSync, existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { Login } from '../../../src/client/access/credentials.ts'
import { BalsaClient } from '../../../src/index.ts'
import { TOKEN_ACTIONS } from '../../../src/kv/access/tokens.ts'
import { TOKEN_KEY_FILE } from '../../../src/storage/token-key-file.ts'
import { type AccessChange, hashPassword, NO_CHANGE } from '../../../src/wire/access/access-control.ts'
import { changeRightsMethod } from '../../../src/wire/services.ts'
import { MAX_TOKEN_IDS, MAX_TOKEN_TTL_MS, parseToken } from '../../../src/wire/access/token.ts'
import { unaryCall } from '../../../src/client/network/unary-call.ts'
import { balsa } from '../../cli/support/balsa.ts'
import { forgedToken } from '../../support/forged-token.ts'
import { allFeatures, LiveCluster, startLiveNode } from '../../support/live-cluster.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { NodeDisk } from '../../../src/storage/node-disk.ts'
import { decodeChecked } from '../../../src/storage/checked-file.ts'

interface Node {
  readonly clientAddress: string
}

const ROOT = { user: 'root', password: 'pw' }
const HASH = await hashPassword(ROOT.password)

const clientOf = ({ clientAddress }: Node, login: Login = ROOT): BalsaClient =>
  new BalsaClient({ endpoints: [clientAddress], login, timeoutMs: 20_000 })

const change = ({ clientAddress }: Node, fields: Partial<AccessChange>): Promise<object> =>
  unaryCall(clientAddress, changeRightsMethod, { ...NO_CHANGE, ...fields }, 20_000)

async function run(...args: string[]): Promise<string> {
  const { errors, exitCode, text } = await balsa(...args)
  assert.equal(exitCode, 0, errors)
  return text.trim()
}

const asRoot = ({ clientAddress }: Node, ...args: string[]): Promise<string> =>
  run(...args, '--endpoints', clientAddress, '--user', 'root:pw', '--timeout', '20s')

async function enable(node: Node): Promise<void> {
  await asRoot(node, 'role', 'add', 'app')
  for (const user of ['root', 'ann']) await change(node, { action: 'addUser', user, password: HASH })
  await change(node, { action: 'enable' })
}

/** Gets a renewable token from this very node. */
async function logIn({ clientAddress }: Node): Promise<string> {
  const body = JSON.stringify({ name: 'root', password: 'pw' })
  const response = await fetch(`http://${clientAddress}/v3/auth/authenticate`, { method: 'POST', body })
  assert.equal(response.status, 200)
  return ((await response.json()) as { token: string }).token
}

async function issue(node: Node, login?: Login): Promise<string> {
  await using client = clientOf(node, login)
  return (await client.issueToken({ ttlMs: MAX_TOKEN_TTL_MS })).token
}

async function accepts(
  { clientAddress }: Node,
  authorization: string,
  serializable = false,
): Promise<boolean> {
  const request = {
    method: 'POST',
    headers: { authorization },
    body: JSON.stringify({ key: 'YQ==', serializable }),
  }
  const response = await fetch(`http://${clientAddress}/v3/kv/range`, request)
  const text = await response.text()
  if (!response.ok) assert.match(text, /etcdserver: invalid auth token/)
  return response.ok
}

const keyOf = (token: string): string => parseToken(token)!.keys[0]!

/** Also finds it in base64, at any alignment. */
function contains(file: Buffer, secret: Uint8Array): boolean {
  const encoded = [0, 1, 2].map((at) => Buffer.from(secret).toString('base64', at, at + 30))
  return [Buffer.from(secret), ...encoded].some((each) => file.includes(each))
}

async function startArchive(node: Node): Promise<string> {
  const archive = join(temporaryDirectory(), 'archive')
  await asRoot(node, 'archive', 'start', archive)
  await until('a base', async () => (await balsa('archive', 'verify', '--from', archive)).exitCode === 0)
  return archive
}

async function assertCopiesLogNobodyIn(live: Node, data: string, archive: string): Promise<void> {
  const [kept, revoked] = [await logIn(live), await logIn(live)]
  await asRoot(live, 'user', 'revoke-token', revoked)
  await asRoot(live, 'archive', 'stop')
  const backup = join(temporaryDirectory(), 'backup')
  await asRoot(live, 'backup', backup)
  const { key } = decodeChecked(readFileSync(join(data, TOKEN_KEY_FILE))) as { key: string }
  const secrets = [HASH, Buffer.from(key), Buffer.from(key, 'base64')]
  assert.deepEqual(
    secrets.map((secret) => contains(readFileSync(backup), secret)),
    [true, false, false],
  )
  const forged = ['', '+'].map((mark) => forgedToken('root', HASH, Date.now() + 3600_000, mark))
  for (const source of [backup, archive]) {
    const copy = join(temporaryDirectory(), 'n1')
    await run(
      'restore',
      source,
      '--node',
      'n1',
      '--members',
      'n1',
      '--data',
      copy,
      '--cluster-name',
      'staging',
    )
    assert.ok(!existsSync(join(copy, TOKEN_KEY_FILE)))
    await using staging = await startLiveNode({ data: copy, clusterName: 'staging' })
    const own = [
      await issue(staging),
      await issue(staging, { token: await issue(live) }),
      await logIn(staging),
    ]
    for (const token of [...own, kept]) assert.ok(await accepts(staging, token))
    for (const token of [...own, ...forged]) assert.ok(!(await accepts(live, token)))
    for (const token of [revoked, ...forged]) assert.ok(!(await accepts(staging, token)))
  }
}

describe('a backup, an archive, or a cluster restored from them', () => {
  it('logs nobody in to a new cluster', async () => {
    const data = temporaryDirectory()
    await using node = await startLiveNode({ data })
    await enable(node)
    await assertCopiesLogNobodyIn(node, data, await startArchive(node))
  })
})

describe("a node's key", () => {
  it('survives a restart, and is replaced after damage or a forced recovery', needs('posix'), async () => {
    const data = temporaryDirectory()
    await using first = await startLiveNode({ data })
    await enable(first)
    const token = await issue(first)
    await first.stop()
    assert.equal(statSync(join(data, TOKEN_KEY_FILE)).mode & 0o777, 0o600)
    for (const event of ['restart', 'damage', 'recovery']) {
      const copy = temporaryDirectory()
      cpSync(data, copy, { recursive: true })
      if (event === 'damage') writeFileSync(join(copy, TOKEN_KEY_FILE), 'damaged')
      if (event === 'recovery') await run('recover', '--data', copy, '--force-new-cluster', '--yes')
      await using node = await startLiveNode({ data: copy })
      assert.equal(keyOf(await logIn(node)) === keyOf(token), event === 'restart', event)
      assert.ok(await accepts(node, token))
    }
  })

  it('can be withdrawn, outlives its node, and signs without a leader', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'keys')
    const [n1, n2, n3] = [cluster.nodes[0]!, cluster.nodes[1]!, cluster.nodes[2]!]
    await asRoot(n1, 'transfer-leader', 'n1')
    await enable(n1)
    const stolen = await issue(n1)
    await asRoot(n1, 'transfer-leader', 'n2')
    const derived = await issue(n2, { token: stolen })
    await asRoot(n2, 'auth', 'withdraw-key', keyOf(stolen))
    for (const node of cluster.nodes)
      for (const token of [stolen, derived]) assert.ok(!(await accepts(node, token)))
    assert.ok(await accepts(n3, await logIn(n1)))
    const orphan = await logIn(n3)
    await asRoot(n2, 'members', 'remove', 'n3', '--force')
    await until('its key to retire', async () => /n3 +retired/.test(await asRoot(n2, 'auth', 'keys')))
    assert.ok(await accepts(n1, orphan))
    await n2.stop()
    assert.ok(await accepts(n1, await logIn(n1), true))
  })

  it("cannot be added or retired by a client, which can request none of a node's actions", async () => {
    await using node = await startLiveNode()
    await allFeatures([node])
    for (const action of TOKEN_ACTIONS)
      if (!['revokeToken', 'withdrawTokenKey'].includes(action))
        await assert.rejects(change(node, { action, tokens: { atMs: 1 } }), { code: 'PERMISSION_DENIED' })
    await assert.rejects(change(node, { action: 'disable', token: 'a' }), { code: 'INVALID_ARGUMENT' })
  })
})

describe('revoking a token', () => {
  it('is up to its user or root, includes those issued with it, and logs only its id', async () => {
    let log = ''
    await using node = await startLiveNode({ audit: 'on' }, { write: (line) => void (log += line) })
    await enable(node)
    const chain = [await issue(node)]
    while (chain.length < MAX_TOKEN_IDS + 2) chain.push(await issue(node, { token: chain.at(-1)! }))
    await using ann = clientOf(node, { ...ROOT, user: 'ann' })
    await assert.rejects(ann.revokeToken(chain[0]!), { code: 'PERMISSION_DENIED' })
    const { token } = await ann.issueToken()
    for (const wrong of ['a.b.c', token.slice(0, -4), token.replace('.', '.1')])
      await assert.rejects(ann.revokeToken(wrong), { code: 'INVALID_ARGUMENT' })
    await ann.revokeToken(token)
    await ann.revokeToken(token)
    await asRoot(node, 'user', 'revoke-token', chain[1]!)
    for (const each of [...chain, token]) assert.equal(await accepts(node, each), each === chain[0])
    assert.ok(log.includes(`"tokenId":"${parseToken(token)!.ids[0]}"`) && !log.includes(token.slice(-40)))
  })

  for (const where of ['on a full disk', 'on a standby'])
    it(`works ${where}, as does the first login`, async (t) => {
      if (where === 'on a full disk')
        t.mock.method(NodeDisk.prototype, 'space', async () => ({ freeBytes: 1000, totalBytes: 2 ** 40 }))
      await using source = await startLiveNode({ clusterName: 'source' })
      await using node = await startLiveNode()
      await Promise.all([allFeatures([source]), allFeatures([node])])
      if (where === 'on a standby')
        await run('follow', source.clientAddress, '--endpoints', node.clientAddress)
      await enable(node)
      const token = await logIn(node)
      await using client = clientOf(node)
      await assert.rejects(client.put('a', '1'))
      assert.ok(await accepts(node, token))
      await client.revokeToken(token)
      assert.ok(!(await accepts(node, token)))
    })
})
