// Calls every method with each argument, option and nested field undefined, empty or misspelled.
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { inspect } from 'node:util'
import {
  type AccessControlChange,
  BalsaClient,
  BalsaError,
  type IssuerChange,
  KeyvBalsa,
} from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'

type Change = AccessControlChange | IssuerChange
type Call = readonly unknown[]

/** The calls name only keys, users, roles and issuers that start with `m`. */
const RANGES = [{ key: 'm/1' }, { prefix: 'm/' }, { from: 'm/1', to: 'm/9' }, { to: '0' }, { from: '~' }]
/** For Keyv, the empty string is a key like any other. */
const NAMED_KEY = /^(ns\/)?m\/|^keyv\/m?$/
const BYSTANDERS = ['', 'ns/', 'keyv/'].flatMap((prefix) =>
  ['a', 'null', 'undefined', 'z'].map((key) => prefix + key),
)
const ISSUER = { issuer: 'm', url: 'https://issuer.invalid', audience: 'm', jwks: '{"keys":[{"kty":"OKP"}]}' }
const BINDING = { issuer: 'm', role: 'm', claims: [{ name: 'sub', value: 'm', isPrefix: true }] }
const CALL = { timeoutMs: 60_000 }
const WRITE = { ...CALL, previous: true, ttlMs: 600_000 }
const SCAN = { limit: 5, pageSize: 5, reverse: true, keysOnly: true, consistency: 'lease' }
const LOCK = { ttlMs: 600_000, waitMs: 60_000 }
const task = (): undefined => undefined

/** In an order in which the correct calls succeed. */
const CHANGES: Record<Exclude<Change['action'], 'enable'>, readonly object[]> = {
  disable: [{ force: true }],
  addUser: [{ user: 'm', password: 'm' }],
  setPassword: [{ user: 'm', password: 'm' }],
  addRole: [{ role: 'm' }],
  grantRole: [{ user: 'm', role: 'm' }],
  grantPermission: RANGES.map((range) => ({ role: 'm', range, read: true, write: false })),
  revokePermission: RANGES.map((range) => ({ role: 'm', range })),
  setIssuer: [ISSUER],
  bind: [BINDING],
  unbind: [BINDING],
  deleteIssuer: [{ issuer: 'm' }],
  revokeRole: [{ user: 'm', role: 'm' }],
  deleteRole: [{ role: 'm' }],
  deleteUser: [{ user: 'm' }],
}
const changes = Object.entries(CHANGES).flatMap(([action, all]) => all.map((each) => [{ action, ...each }]))
const withRanges = (options: object): Call[] =>
  RANGES.map((range, i) => (i === 0 ? [range, options] : [range]))

/** Correct calls, from which the mistakes are derived. */
const CLIENT_CALLS: Readonly<Record<string, readonly Call[]>> = {
  connect: [[CALL]],
  namespace: [['m/']],
  put: [['m/1', '1', WRITE]],
  putMany: [[[['m/1', '1']], CALL]],
  delete: [['m/1', { previous: true }]],
  cas: [{ value: '1' }, { modRevision: 1 }, { absent: true }].map((is) => ['m/1', is, '1', WRITE]),
  transaction: [
    ...RANGES.flatMap((range) => [
      [{ if: [{ ...range, exists: true }], else: [{ scan: range }] }],
      [{ then: [{ transaction: { then: [{ delete: range, previous: true }] } }] }],
    ]),
    [
      { then: [{ put: 'm/1', value: '1' }, { get: 'm/1' }, { delete: 'm/2' }, { increment: 'm/3', by: 1 }] },
      CALL,
    ],
  ],
  deleteRange: withRanges({ previous: true }),
  deleteInBatches: withRanges({ batchSize: 2, onProgress: task }),
  update: [['m/1', () => '1', CALL]],
  updateMany: [[['m/1'], () => [null], CALL]],
  increment: [['m/4', 1, CALL]],
  touch: [['m/1', CALL]],
  compact: [[1, CALL]],
  get: [['m/1', { ...CALL, times: true, at: undefined }]],
  getMany: [[['m/1'], CALL]],
  read: [[['m/1'], CALL]],
  scan: withRanges(SCAN),
  keys: withRanges(SCAN),
  keyTexts: withRanges(SCAN),
  list: [['m/', { delimiter: '/' }]],
  history: [['m/1', CALL]],
  timesOf: [[[2], CALL]],
  revisionAt: [[new Date(0), CALL]],
  count: withRanges(CALL),
  changes: RANGES.map((range) => [range, { since: new Date(0) }]),
  watch: withRanges(CALL),
  mirror: withRanges(CALL),
  lease: [[{ ttlMs: 600_000 }], [{ ttlMs: 600_000, autoRenew: false }]],
  lock: [
    ['m/lock', { ...LOCK, permits: 2 }],
    ['m/lock', task, LOCK],
  ],
  runOnce: [['m/once', task, { rememberMs: 600_000, lock: 'm/serial' }]],
  jobs: [['m/', CALL]],
  forgetJob: [['m/once', CALL]],
  elect: [['m/election', { ...LOCK, value: '1' }]],
  lead: [['m/election', () => Promise.reject(new Elected()), { value: '1' }]],
  leaderOf: [['m/election', CALL]],
  watchLeader: [['m/election', CALL]],
  status: [[CALL]],
  leases: [[{ ids: ['1'], keys: true }], [{ ids: ['1'], renew: true }]],
  revokeLease: [['1', CALL]],
  members: [[CALL]],
  changeMembers: [[[{ action: 'remove', id: 'm' }], { force: false }]],
  changeAccessControl: changes,
  accessControl: [[{ own: false }]],
  withdrawTokenKey: [['a', CALL]],
  revokeToken: [['a.1.b', CALL]],
  issueToken: [[{ ttlMs: 1000 }]],
  transferLeader: [['m', CALL]],
  removeAllListeners: [],
  close: [],
}

const KEYV_CALLS: Readonly<Record<string, readonly Call[]>> = {
  get: [['m']],
  getMany: [[['m']]],
  set: [['m', '1', 600_000]],
  setMany: [[[{ key: 'm', value: '1' }]]],
  delete: [['m']],
  clear: [],
  iterator: [],
  on: [],
}

/** These are refused even when correct, because the node has no access control, no member `m` and no such time. */
const REFUSED: readonly string[] = [
  'revisionAt',
  'issueToken',
  'revokeToken',
  'withdrawTokenKey',
  'transferLeader',
  'changeMembers',
]

/** Ends a call of `lead`. */
class Elected extends Error {}

/** Yields copies of an array or object that have one mistake each. */
function* mistakesIn(input: unknown): Generator<unknown> {
  if (typeof input !== 'object' || input === null) return
  for (const [name, value] of Object.entries(input)) {
    for (const wrong of [undefined, null, '', [], {}, ...mistakesIn(value)]) {
      if (Array.isArray(input)) yield input.with(Number(name), wrong)
      else if (!isDocumented(input, name, wrong)) yield { ...input, [name]: wrong }
    }
    if (!Array.isArray(input))
      yield Object.fromEntries(
        Object.entries(input).map(([key, item]) => [key === name ? `${key}x` : key, item]),
      )
  }
}

/** The ways to ask for all keys, or to leave one end of a range open. */
function isDocumented(range: object, field: string, value: unknown): boolean {
  if (value === '') return field === 'prefix' || field === 'from'
  return value === undefined && 'from' in range && 'to' in range && (field === 'from' || field === 'to')
}

function methodsOf({ prototype }: { readonly prototype: object }): string[] {
  return Object.entries(Object.getOwnPropertyDescriptors(prototype))
    .filter(([name, { value }]) => name !== 'constructor' && typeof value === 'function')
    .map(([name]) => name)
}

/** Makes a call, and releases what it returns. Resolves to its error, if any. */
async function attempt(target: object, method: string, args: Call): Promise<unknown> {
  try {
    const methods = target as Record<string, (...args: Call) => unknown>
    const result = Object(await methods[method]!(...args)) as Partial<
      AsyncDisposable & AsyncIterable<unknown>
    >
    if (method !== 'watch') await result[Symbol.asyncIterator]?.().next()
    if (method !== 'namespace') await result[Symbol.asyncDispose]?.()
    return undefined
  } catch (error) {
    return error instanceof Elected ? undefined : error
  }
}

describe('a call with a mistake', () => {
  let node: LiveNode
  let client: BalsaClient

  before(async () => {
    await allFeatures([(node = await startLiveNode())])
    client = new BalsaClient({ endpoints: [node.clientAddress], ...CALL })
    for (const change of [
      { action: 'addUser', user: 'undefined' },
      { action: 'addRole', role: 'undefined' },
    ] as const)
      await client.changeAccessControl(change)
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  /** Everything that the calls do not name. */
  async function unnamed(): Promise<string> {
    const [entries, { users, roles, issuers = [] }] = await Promise.all([
      client.scan({ prefix: '' }).toArray(),
      client.accessControl(),
    ])
    const bindings = issuers.flatMap((issuer) => issuer.bindings)
    return JSON.stringify([
      entries.filter(({ keyText }) => !NAMED_KEY.test(keyText)),
      [...users, ...roles, ...issuers].filter(({ name }) => name !== 'm'),
      roles
        .flatMap(({ permissions }) => permissions)
        .filter(({ from, to, write }) =>
          ['a', 'z'].some(
            (key) =>
              write || (Buffer.from(key).compare(from) >= 0 && (!to || Buffer.from(key).compare(to) < 0)),
          ),
        ),
      bindings.filter(({ claims }) => claims.every(({ name, value }) => name === '' || value === '')),
      issuers.filter(({ url, audience }) => url === '' || audience === ''),
    ])
  }

  async function search(target: object, method: string, calls: readonly Call[]): Promise<void> {
    await client.putMany(
      BYSTANDERS.map((key) => [key, '1'] as const),
      { ttlMs: 3_600_000 },
    )
    const expected = await unnamed()
    const unclear: string[] = []
    for (const call of calls) {
      if (!REFUSED.includes(method)) assert.ifError(await attempt(target, method, call))
      for (const args of mistakesIn(call)) {
        const label = inspect(args, { depth: null, breakLength: Infinity, compact: true })
        const error = await attempt(target, method, args as Call)
        if (error !== undefined && !(error instanceof BalsaError && !error.outcomeUnknown))
          unclear.push(`${label}: ${(error as Error).message}`)
        assert.equal(await unnamed(), expected, `${label} changed what it does not name`)
      }
    }
    assert.deepEqual(unclear, [])
  }

  for (const method of methodsOf(BalsaClient)) {
    it(`changes only what it names: ${method}`, async () => {
      const calls = CLIENT_CALLS[method] ?? assert.fail(`add ${method} to CLIENT_CALLS`)
      await search(client, method, calls)
      // Administrative changes ignore the namespace, or refuse it.
      if (!method.startsWith('change')) await search(client.namespace('ns/'), method, calls)
    })
  }

  for (const method of methodsOf(KeyvBalsa)) {
    it(`changes only what it names: Keyv's ${method}`, async () => {
      const calls = KEYV_CALLS[method] ?? assert.fail(`add ${method} to KEYV_CALLS`)
      await search(new KeyvBalsa(client), method, calls)
    })
  }

  it('is refused if it would silently do something else', async () => {
    const calls: [string, ...Call][] = [
      ['history', undefined],
      [
        'changeMembers',
        [{ action: 'update', id: (await client.members())[0]!.id, peerAdress: '127.0.0.1:1' }],
      ],
      [
        'changeAccessControl',
        { action: 'grantPermission', role: 'undefined', range: { key: 'm' }, write: 'false' },
      ],
      ['watch', { key: undefined }],
      ['transaction', { then: [{ get: undefined }] }],
      ['transaction', { if: [{ prefix: undefined, exists: true }] }],
      ['lock', 'm/lock', undefined, LOCK],
      ['changeAccessControl', { action: 'setPassword', user: 'undefined' }],
      ...['lock', 'elect', 'leaderOf', 'watchLeader'].map((method): [string] => [method]),
    ]
    for (const [method, ...args] of calls)
      assert.equal(((await attempt(client, method, args)) as BalsaError)?.code, 'INVALID_ARGUMENT', method)
  })

  it('differs from the deliberate ways to select all keys', async () => {
    const all = client.namespace('m/all/')
    for (const range of [{ prefix: '' }, { from: '' }, { from: 'a', to: undefined }]) {
      await all.putMany({ a: '', b: '' })
      assert.deepEqual([await all.count({}), await all.count({ prefix: undefined } as never)], [2, 2])
      assert.equal((await all.deleteInBatches(range)).deleted, 2)
    }
  })

  it('grants all keys only with { all: true }', async () => {
    const grant = (range: object) =>
      client.changeAccessControl({
        action: 'grantPermission',
        role: 'undefined',
        range,
        read: true,
      })
    for (const range of [
      ...[{ prefix: '' }, { prefix: Buffer.alloc(0) }, { from: '' }, { from: undefined, to: 'z' }],
      ...[{ all: false }, { all: true, prefix: 'a' }],
    ])
      await assert.rejects(grant(range), { code: 'INVALID_ARGUMENT' })
    await grant({ all: true })
    const { permissions } = (await client.accessControl()).roles.find(({ name }) => name === 'undefined')!
    assert.ok(permissions.some(({ from, to }) => from.length === 0 && to === undefined))
  })
})
