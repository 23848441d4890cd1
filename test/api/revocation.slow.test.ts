import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { after, before, describe, it, type TestContext } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { status } from '../../src/rpc/status.ts'
import { AUDIENCE, IdentityProvider } from '../support/identity-provider.ts'
import { allFeatures, LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { withToken } from './etcd/support/etcd-client.ts'
import {
  base64,
  jsonPathOf,
  METHODS,
  type Outcome,
  type Row,
  ROWS,
  type Scene,
} from './support/long-calls.ts'

const LEASE = 0x1f
const APP = { prefix: 'app/' }
const BINDING = { issuer: 'idp', role: 'root', claims: [{ name: 'sub', value: 'web' }] }

let cluster: LiveCluster
let provider: IdentityProvider
let root: BalsaClient
let leader: string
let follower: string
/** Calls the follower as root. A write returns once that node has applied it, and everything before it. */
let etcd: ReturnType<typeof withToken>

async function change(...changes: Parameters<BalsaClient['changeAccessControl']>[0][]): Promise<void> {
  for (const each of changes) await root.changeAccessControl(each)
}

/** Without keys, the nodes fetch them. */
function setIssuer(...keys: object[]): Promise<void> {
  const jwks = keys.length > 0 ? JSON.stringify({ keys }) : undefined
  return change({ action: 'setIssuer', issuer: 'idp', url: provider.url, audience: AUDIENCE, jwks })
}

function addUser(user: string, role = 'root'): Promise<void> {
  return change({ action: 'addUser', user, password: 'pw' }, { action: 'grantRole', user, role })
}

function put(key: string, value: string): Promise<object> {
  return etcd('KV.Put', { key: base64(key), value: base64(value), lease: LEASE })
}

async function jwt(...keys: object[]): Promise<{ token: string }> {
  await setIssuer(...keys)
  await change({ action: 'bind', ...BINDING })
  return { token: await provider.sign() }
}

const LOGINS = {
  async password(user: string) {
    await addUser(user)
    return { user, password: 'pw' }
  },
  async limited(user: string) {
    await change(
      { action: 'addRole', role: user },
      { action: 'grantPermission', role: user, range: APP, read: true, write: true },
    )
    await addUser(user, user)
    return { user, password: 'pw' }
  },
  async token(user: string) {
    await addUser(user)
    await using client = new BalsaClient({ endpoints: [leader], login: { user, password: 'pw' } })
    return { token: (await client.issueToken({ ttlMs: 600_000 })).token }
  },
  async etcdToken(user: string) {
    await addUser(user)
    await put('applied', '')
    const { token } = (await etcd('Auth.Authenticate', { name: user, password: 'pw' })) as { token: string }
    return { token }
  },
  storedKey: () => jwt(provider.publicKey),
  fetchedKey: () => jwt(),
  anonymous: () => change({ action: 'disable' }).then(() => undefined),
}

interface Subject {
  readonly user: string
  readonly login: Scene['login']
  /** Moves the wall clock. Leases use another. */
  readonly forward: (minutes: number) => void
}

interface Column {
  readonly login: keyof typeof LOGINS
  readonly event: (subject: Subject) => unknown
  readonly survivors?: readonly Row['kind'][] | 'all'
  /** The status of a refused etcd call. Default: UNAUTHENTICATED. */
  readonly code?: number
  /** True if other credentials of the same caller would not help, so a watch gets an error. */
  readonly isFinal?: boolean
  /** True if even a busy call may notice only when the idle ones do. */
  readonly isDelayed?: boolean
}

const DENIED = { code: status.PERMISSION_DENIED, isFinal: true }
const expire = ({ forward }: Subject): void => forward(70)
const setPassword = ({ user }: Subject): Promise<void> =>
  change({ action: 'setPassword', user, password: 'new' })

const revoke = ({ login }: Subject): Promise<void> => root.revokeToken((login as { token: string }).token)

async function leaseCount(): Promise<number> {
  const metrics = await (await fetch(`http://${follower}/metrics`)).text()
  return Number(/^balsa_leases (\d+)$/m.exec(metrics)![1])
}

const COLUMNS: Readonly<Record<string, Column>> = {
  'a waiting call keeps an etcd token in use for over an hour': {
    login: 'etcdToken',
    async event({ forward }) {
      const count = await leaseCount()
      forward(30)
      await until('the lease of the token', async () => (await leaseCount()) > count)
      forward(60)
    },
    survivors: 'all',
  },
  'a token expires': { login: 'token', event: expire, survivors: ['backup'] },
  'an etcd token expires': { login: 'etcdToken', event: expire, survivors: ['backup', 'watch'] },
  'a JWT expires': { login: 'storedKey', event: expire, survivors: ['backup'] },
  'an issuer gets a second key': {
    login: 'storedKey',
    async event() {
      const old = provider.publicKey
      await provider.rotate()
      await setIssuer(provider.publicKey, old)
    },
    survivors: 'all',
  },
  'a stored key is replaced': {
    login: 'storedKey',
    event: () => provider.rotate().then(() => setIssuer(provider.publicKey)),
  },
  'a key is gone at the next fetch': {
    login: 'fetchedKey',
    async event() {
      await provider.rotate({ keepsOldKeys: false })
      const token = await provider.sign()
      const fetchKeys = async (address: string): Promise<void> => {
        using call = withToken(address, token)
        await until('the new key', async () => 'header' in (await call('KV.Range', { key: base64('k') })))
      }
      await Promise.all(cluster.addresses.map(fetchKeys))
    },
    isDelayed: true,
  },
  'the issuer is removed': {
    login: 'storedKey',
    event: () => change({ action: 'deleteIssuer', issuer: 'idp' }),
  },
  'the binding is removed': {
    login: 'storedKey',
    event: () => change({ action: 'unbind', ...BINDING }),
    ...DENIED,
  },
  'the permission is revoked': {
    login: 'limited',
    event: ({ user }) => change({ action: 'revokePermission', role: user, range: APP }),
    ...DENIED,
  },
  'the role is deleted': {
    login: 'limited',
    event: ({ user }) => change({ action: 'deleteRole', role: user }),
    ...DENIED,
  },
  'the role is revoked': {
    login: 'token',
    event: ({ user }) => change({ action: 'revokeRole', user, role: 'root' }),
    ...DENIED,
  },
  'the user is deleted': {
    login: 'password',
    event: ({ user }) => change({ action: 'deleteUser', user }),
  },
  'the user is deleted and created again': {
    login: 'token',
    event: ({ user }) => change({ action: 'deleteUser', user }).then(() => addUser(user)),
  },
  'the password changes': { login: 'password', event: setPassword },
  "the password of a token's user changes": { login: 'token', event: setPassword },
  'the password changes after an etcd token has expired': {
    login: 'etcdToken',
    event(subject) {
      expire(subject)
      return setPassword(subject)
    },
  },
  'a token is revoked': { login: 'token', event: revoke },
  'an etcd token is revoked after it has expired': {
    login: 'etcdToken',
    event(subject) {
      expire(subject)
      return revoke(subject)
    },
  },
  'access control is turned on': {
    login: 'anonymous',
    event: () => change({ action: 'enable' }),
    code: status.INVALID_ARGUMENT,
  },
}

function expectedOutcome({ kind, path }: Row, column: Column): Outcome {
  const { code = status.UNAUTHENTICATED, isFinal, login, survivors = [] } = column
  if (survivors === 'all' || survivors.includes(kind)) return 'continues'
  if (kind === 'watch') return isFinal ? 'refused' : 'told to reconnect'
  // That page is open to any user, even one without a role.
  if (path.startsWith('/console/'))
    return code === status.PERMISSION_DENIED && login !== 'storedKey' ? 'continues' : 'refused'
  if (!path.startsWith('/balsa.')) return code
  if (kind !== 'backup' && kind !== 'waiter') return 'refused'
  return code === status.INVALID_ARGUMENT ? status.UNAUTHENTICATED : code
}

/** Each row over gRPC and JSON. A call that must end by itself also has a twin that gets nothing to deliver. */
function cellsOf(column: Column): { row: Row; isJson: boolean; isIdle: boolean; expected: Outcome }[] {
  // A backup needs the root role, and the library does not accept etcd's tokens.
  const impossible = column.login === 'limited' ? 'backup' : column.login === 'etcdToken' ? 'feed' : undefined
  return ROWS.filter(({ kind }) => kind !== impossible).flatMap((row) => {
    const expected = expectedOutcome(row, column)
    const hasJson = !row.path.startsWith('/console/') && jsonPathOf(row.path) !== undefined
    const endsIdle = expected !== 'continues' && row.kind !== 'requests' && row.kind !== 'backup'
    return (hasJson ? [false, true] : [false]).flatMap((isJson) =>
      (endsIdle ? [false, true] : [false]).map((isIdle) => ({ row, isJson, isIdle, expected })),
    )
  })
}

async function checkColumn(t: TestContext, column: Column, user: string): Promise<void> {
  const { now } = Date
  let aheadMs = 0
  // A mock would record every call.
  Date.now = () => now() + aheadMs
  const cleanUps: Scene['cleanUps'] = [() => (Date.now = now)]
  t.after(() => Promise.all(cleanUps.map((cleanUp) => cleanUp())))
  const login = await LOGINS[column.login](user)
  const opening = cellsOf(column).map(async (cell) => {
    const { row, isJson, isIdle } = cell
    const { path, variant } = row
    const name = [`app/${user}${path}`, variant, isJson && 'json', isIdle && 'idle'].filter(Boolean).join(' ')
    const key = `${name}/${LEASE.toString(16)}`
    await put(key, 'public')
    const scene = { leader, follower, root, login, name, key, lease: `${LEASE}`, path, isJson, cleanUps }
    return { ...cell, name, key, outcome: await row.open(scene) }
  })
  // Even after a failure, no call may open later than the cleanup.
  await Promise.allSettled(opening)
  const cells = await Promise.all(opening)
  await column.event({ user, login, forward: (minutes) => (aheadMs += minutes * 60_000) })
  if (column.isDelayed) await cells.find(({ isIdle }) => isIdle)!.outcome()
  const wrong = await Promise.all(
    cells.map(async ({ row, isIdle, expected, name, key, outcome }) => {
      if (!isIdle) await (row.kind === 'waiter' ? root.delete(key) : put(key, 'secret'))
      const actual = await outcome()
      return actual === expected ? [] : `${name}: ${actual} instead of ${expected}`
    }),
  )
  assert.deepEqual(wrong.flat(), [])
}

describe('long-lived calls', () => {
  before(async () => {
    provider = await IdentityProvider.start()
    cluster = await LiveCluster.start(temporaryDirectory(), 2, 'revocation', { electionMs: '2000' })
    await allFeatures(cluster.nodes)
    leader = (await cluster.client.status()).nodes.find(({ role }) => role === 'leader')!.clientAddress
    follower = cluster.addresses.find((address) => address !== leader)!
    root = new BalsaClient({ endpoints: [leader], login: { user: 'root', password: 'pw' } })
    etcd = withToken(follower, `Basic ${base64('root:pw')}`)
    await Promise.all(Array.from({ length: 100 }, (_, i) => root.put(`app/bulk/${i}`, randomBytes(66_000))))
    await change({ action: 'addUser', user: 'root', password: 'pw' }, { action: 'enable' })
    await etcd('Lease.LeaseGrant', { ID: LEASE, TTL: 3600 })
  })

  after(async () => {
    etcd[Symbol.dispose]()
    await root.close()
    await cluster[Symbol.asyncDispose]()
    await provider[Symbol.asyncDispose]()
  })

  it('are all in the table', () => {
    const betweenNodes = ['Connect', 'Snapshot', 'Forward', 'Ping'].map((name) => `/balsa.v1.Raft/${name}`)
    // A definition does not show whether a method blocks, so all methods of the services with queues are classified.
    const immediate = /\/(Unlock|FinishJob|Proclaim|Leader|Resign)$/
    const long = METHODS.filter(
      ({ path, requestStream, responseStream }) =>
        requestStream || responseStream || (/^\/(v3|balsa\.v1\.Locks)/.test(path) && !immediate.test(path)),
    )
    assert.deepEqual(
      new Set([...ROWS.map(({ path }) => path), ...betweenNodes]),
      new Set([...long.map(({ path }) => path), '/console/api/raft']),
    )
  })

  it("resume without a gap in the library, with a token of the issuer's new key", async () => {
    await LOGINS.storedKey()
    await using client = new BalsaClient({
      endpoints: [follower],
      login: { getToken: () => provider.sign() },
    })
    const { revision } = await root.put('app/resumed', '0')
    const values: string[] = []
    for await (const { entry } of client.watch({ prefix: 'app/resumed' }, { fromRevision: revision })) {
      if (values.push(entry!.text()) === 3) break
      if (values.length > 1) continue
      await provider.rotate()
      await setIssuer(provider.publicKey)
      for (const value of ['1', '2']) await root.put('app/resumed', value)
    }
    assert.deepEqual(values, ['0', '1', '2'])
  })

  for (const [i, [name, column]] of Object.entries(COLUMNS).entries())
    it(`end or continue as documented when ${name}`, (t) => checkColumn(t, column, `user${i}`))
})
