import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { connect } from 'node:http2'
import { createInterface } from 'node:readline'
import type { Writable } from 'node:stream'
import { describe, it } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { startLiveNode } from '../../support/live-cluster.ts'
import { type EtcdCall, byGrpc, byJson, byJsonOverHttp2, ETCD_PROTOS } from './support/etcd-client.ts'

type Fields = Readonly<Record<string, unknown>>

/** Longer than the timeout for request headers, in milliseconds. */
const SLOW_MS = 6500

const b = (text: string): string => Buffer.from(text).toString('base64')
const error = (code: number, words: string): Fields => ({ code, message: `etcdserver: ${words}` })
const kv = (key: string, created: number, changed: number, version: number, value?: string): object => ({
  ...{ key: b(key), create_revision: `${created}`, mod_revision: `${changed}`, version: `${version}` },
  ...(value !== undefined && { value: b(value) }),
})
const put = (key: string, value: string): object => ({ request_put: { key: b(key), value: b(value) } })
const range = (key: string, more: object = {}): object => ({ request_range: { key: b(key), ...more } })

/** The expected response fields. A number in place of the header is its revision. */
type Expected = { readonly header?: number } & Fields

/** Requests to a new store, in order, with the responses of etcd 3.7. */
const CASES: readonly (readonly [method: string, request: object, wanted: Expected])[] = [
  ['KV.Range', { key: b('a') }, { header: 1 }],
  ['KV.Put', { key: b('a'), value: b('1') }, { header: 2 }],
  ['KV.Put', { key: b('a'), value: b('2'), prev_kv: true }, { header: 3, prev_kv: kv('a', 2, 2, 1, '1') }],
  ['KV.Put', { value: b('1') }, error(3, 'key is not provided')],
  ['KV.Put', { key: b('a'), lease: '7' }, error(5, 'requested lease not found')],
  ['KV.Put', { key: b('a'), value: b('x'), ignore_value: true }, error(3, 'value is provided')],
  ['KV.Put', { key: b('a'), lease: '7', ignore_lease: true }, error(3, 'lease is provided')],
  ['KV.Put', { key: b('no'), ignore_value: true }, error(3, 'key not found')],
  ['KV.Put', { key: b('a'), ignore_value: true }, { header: 4 }],
  ['KV.Put', { key: b('b') }, { header: 5 }],
  ['KV.Range', { key: b('a') }, { header: 4 + 1, kvs: [kv('a', 2, 4, 3, '2')], count: '1' }],
  ['KV.Range', { key: b('a'), revision: '2' }, { header: 5, kvs: [kv('a', 2, 2, 1, '1')], count: '1' }],
  ['KV.Range', { key: b('a'), revision: '9' }, error(11, 'mvcc: required revision is a future revision')],
  [
    'KV.Range',
    { key: b('a'), range_end: b('z'), limit: '1' },
    { header: 5, kvs: [kv('a', 2, 4, 3, '2')], more: true, count: '2' },
  ],
  [
    'KV.Range',
    { key: b('a'), range_end: b('\0'), keys_only: true, sort_order: 'DESCEND', serializable: true },
    { header: 5, kvs: [kv('b', 5, 5, 1), kv('a', 2, 4, 3)], count: '2' },
  ],
  [
    'KV.Range',
    { key: b('a'), range_end: b('z'), sort_order: 'ASCEND', sort_target: 'VERSION', limit: '1' },
    { header: 5, kvs: [kv('b', 5, 5, 1)], more: true, count: '2' },
  ],
  [
    'KV.Range',
    { key: b('a'), range_end: b('z'), min_mod_revision: '5' },
    { header: 5, kvs: [kv('b', 5, 5, 1)], count: '2' },
  ],
  ['KV.Range', { key: b('a'), range_end: b('z'), max_mod_revision: '-1' }, { header: 5, count: '2' }],
  ['KV.Range', { key: b('a'), range_end: b('z'), count_only: true }, { header: 5, count: '2' }],
  ['KV.Range', { key: b('z'), range_end: b('a') }, { header: 5 }],
  ['KV.Range', { key: b('a'), sort_target: 9 }, error(3, 'invalid sort option')],
  [
    'KV.Txn',
    {
      compare: [{ key: b('a'), target: 'VALUE', value: b('2') }],
      success: [range('c'), put('c', '3'), range('c'), { request_delete_range: { key: b('b') } }],
      failure: [put('d', 'no')],
    },
    {
      header: 6,
      succeeded: true,
      responses: [
        { response_range: { header: { revision: '5' } } },
        { response_put: { header: { revision: '6' } } },
        { response_range: { header: { revision: '6' }, kvs: [kv('c', 6, 6, 1, '3')], count: '1' } },
        { response_delete_range: { header: { revision: '6' }, deleted: '1' } },
      ],
    },
  ],
  [
    'KV.Txn',
    {
      compare: [{ key: b('a'), range_end: b('z'), target: 'CREATE', result: 'LESS', create_revision: '3' }],
      failure: [{ request_txn: { success: [range('a', { keys_only: true })] } }],
    },
    {
      header: 6,
      responses: [
        {
          response_txn: {
            ...{ header: {}, succeeded: true },
            responses: [
              { response_range: { header: { revision: '6' }, kvs: [kv('a', 2, 4, 3)], count: '1' } },
            ],
          },
        },
      ],
    },
  ],
  [
    'KV.Txn',
    { compare: [{ key: b('a'), target: 'MOD', result: 'GREATER', mod_revision: '-1' }] },
    { header: 6, succeeded: true },
  ],
  ['KV.Txn', { success: [put('x', '1'), put('x', '2')] }, error(3, 'duplicate key given in txn request')],
  [
    'KV.Txn',
    { success: [put('x', '1'), { request_delete_range: { key: b('a'), range_end: b('z') } }] },
    error(3, 'duplicate key given in txn request'),
  ],
  [
    // Not "key not found", because validation errors come first.
    'KV.Txn',
    { success: [{ request_put: { key: b('no'), ignore_lease: true } }, put('x', '1'), put('x', '2')] },
    error(3, 'duplicate key given in txn request'),
  ],
  [
    'KV.Txn',
    { success: Array.from({ length: 129 }, (_, i) => put(`k${i}`, '')) },
    error(3, 'too many operations in txn request'),
  ],
  [
    'KV.DeleteRange',
    { key: b('a'), range_end: b('b'), prev_kv: true },
    { header: 7, deleted: '1', prev_kvs: [kv('a', 2, 4, 3, '2')] },
  ],
  [
    'KV.Txn',
    { success: [range('b', { revision: '5' })] },
    {
      ...{ header: 7, succeeded: true },
      responses: [{ response_range: { header: { revision: '7' }, kvs: [kv('b', 5, 5, 1)], count: '1' } }],
    },
  ],
  ['KV.DeleteRange', { key: b('a') }, { header: 7 }],
  ['KV.Txn', { success: [{ request_put: { ignore_value: true } }] }, error(3, 'key is not provided')],
  ['KV.DeleteRange', {}, error(3, 'key is not provided')],
  ['KV.Compact', { revision: '6' }, { header: 7 }],
  ['KV.Compact', { revision: '6' }, error(11, 'mvcc: required revision has been compacted')],
  [
    'KV.Txn',
    { success: [range('b', { revision: '5' })] },
    error(11, 'mvcc: required revision has been compacted'),
  ],
  ['KV.Compact', { revision: '99' }, error(11, 'mvcc: required revision is a future revision')],
  ['KV.Range', { key: b('a'), revision: '5' }, error(11, 'mvcc: required revision has been compacted')],

  ['Lease.LeaseGrant', { TTL: '50', ID: '9223372036854775807' }, { ID: '9223372036854775807', TTL: '50' }],
  ['Lease.LeaseGrant', { TTL: '60', ID: '9223372036854775807' }, error(9, 'lease already exists')],
  ['Lease.LeaseGrant', { TTL: '9000000001' }, error(11, 'too large lease TTL')],
  ['Lease.LeaseGrant', { TTL: '60', ID: '-5' }, { code: 3, message: 'any' }],
  ['Lease.LeaseGrant', { TTL: '600', ID: '6' }, { ID: '6', TTL: '600' }],
  ['Lease.LeaseGrant', { TTL: '60', ID: '7' }, { ID: '7', TTL: '60' }],
  ['KV.Put', { key: b('l'), lease: '7' }, { header: 8 }],
  [
    'Lease.LeaseTimeToLive',
    { ID: '7', keys: true },
    { ID: '7', TTL: '59', grantedTTL: '60', keys: [b('l')] },
  ],
  ['Lease.LeaseTimeToLive', { ID: '8' }, { ID: '8', TTL: '-1' }],
  ['Lease.LeaseLeases', {}, { leases: [{ ID: '9223372036854775807' }, { ID: '7' }, { ID: '6' }] }],
  ['Lease.LeaseRevoke', { ID: '7' }, { header: 9 }],
  ['Lease.LeaseRevoke', { ID: '7' }, error(5, 'requested lease not found')],

  ['Maintenance.Alarm', {}, {}],
  ['Maintenance.Defragment', {}, {}],
  ['Maintenance.Hash', {}, { hash: 'any' }],
  ['Maintenance.HashKV', {}, { hash: 'any', compact_revision: '6', hash_revision: '9' }],
  ['Maintenance.MoveLeader', { targetID: '1' }, error(9, 'bad leader transferee')],
  ['Maintenance.Downgrade', {}, { code: 12, message: 'any' }],
  ['Cluster.MemberAdd', { peerURLs: ['http://127.0.0.1:1'] }, { member: 'any', members: 'any' }],
  ['Cluster.MemberAdd', { peerURLs: ['http://127.0.0.1:1'] }, error(9, 'Peer URLs already exists')],
  ['Cluster.MemberRemove', { ID: '1' }, error(5, 'member not found')],
  ['Cluster.MemberPromote', { ID: '1' }, error(5, 'member not found')],
  ['Cluster.MemberUpdate', { ID: '1', peerURLs: ['x'] }, error(3, 'given member URLs are invalid')],

  ['Lock.Lock', { name: b('lock'), lease: '9223372036854775807' }, { key: b('lock/7fffffffffffffff') }],
  ['Lock.Unlock', { key: b('lock/7fffffffffffffff') }, { header: 11 }],
  ['Election.Leader', { name: b('e') }, { code: 2, message: 'election: no leader' }],
  [
    'Election.Campaign',
    { name: b('e'), lease: '9223372036854775807', value: b('me') },
    { leader: { name: b('e'), key: b('e/7fffffffffffffff'), rev: '12', lease: '9223372036854775807' } },
  ],
  [
    'Election.Proclaim',
    { leader: { name: b('e'), key: b('e/7fffffffffffffff'), rev: '12', lease: '9223372036854775807' } },
    { header: 13 },
  ],
  [
    'Election.Leader',
    { name: b('e') },
    { header: 13, kv: { ...kv('e/7fffffffffffffff', 12, 13, 2), lease: '9223372036854775807' } },
  ],
  ['Election.Resign', { leader: { name: b('e'), key: b('e/7fffffffffffffff'), rev: '12' } }, { header: 14 }],

  // The minimum TTL. Nothing later may depend on this lease.
  ['Lease.LeaseGrant', { TTL: '1', ID: '9' }, { ID: '9', TTL: '2' }],

  ['Auth.Authenticate', { name: 'root', password: 'pw' }, error(9, 'authentication is not enabled')],
  ['Auth.AuthEnable', {}, error(9, 'root user does not exist')],
  ['Auth.UserDelete', { name: 'ann' }, error(9, 'user name not found')],
  ['Auth.UserAdd', { name: 'root', password: 'pw' }, {}],
  ['Auth.UserAdd', { name: 'ann', password: 'pw' }, {}],
  ['Auth.UserAdd', { name: 'ann', password: 'pw' }, error(9, 'user name already exists')],
  ['Auth.UserAdd', {}, error(3, 'user name is empty')],
  ['Auth.UserChangePassword', { name: 'bob', password: 'pw' }, error(9, 'user name not found')],
  ['Auth.RoleAdd', { name: 'r' }, {}],
  ['Auth.RoleAdd', { name: 'r' }, error(9, 'role name already exists')],
  ['Auth.RoleAdd', {}, error(3, 'role name is empty')],
  [
    'Auth.RoleGrantPermission',
    { name: 'r', perm: { permType: 'READWRITE', key: b('a'), range_end: b('b') } },
    {},
  ],
  ['Auth.RoleGrantPermission', { name: 'r' }, error(3, 'permission not given')],
  ['Auth.RoleGet', { role: 'r' }, { perm: [{ permType: 'READWRITE', key: b('a'), range_end: b('b') }] }],
  ['Auth.RoleGet', { role: 's' }, error(9, 'role name not found')],
  ['Auth.UserGrantRole', { user: 'ann', role: 'r' }, {}],
  ['Auth.UserGet', { name: 'ann' }, { roles: ['r'] }],
  ['Auth.UserList', {}, { users: ['ann', 'root'] }],
  ['Auth.RoleList', {}, { roles: ['r', 'root'] }],
  ['Auth.UserRevokeRole', { name: 'ann', role: 'r' }, {}],
  ['Auth.UserRevokeRole', { name: 'ann', role: 'r' }, error(9, 'role is not granted to the user')],
  ['Auth.RoleRevokePermission', { role: 'r', key: b('a'), range_end: b('b') }, {}],
  [
    'Auth.RoleRevokePermission',
    { role: 'r', key: b('a'), range_end: b('b') },
    error(9, 'permission is not granted to the role'),
  ],
  ['Auth.RoleDelete', { role: 'r' }, {}],
  ['Auth.AuthStatus', {}, { authRevision: '9' }],
  ['Auth.AuthEnable', {}, {}],
  ['Auth.AuthDisable', {}, error(3, 'user name is empty')],
  [
    'Auth.Authenticate',
    { name: 'root', password: 'no' },
    error(3, 'authentication failed, invalid user ID or password'),
  ],
  ['Auth.Authenticate', { name: 'root', password: 'pw' }, { token: 'any' }],
  ['KV.Range', { key: b('a') }, error(3, 'user name is empty')],
]

/** These have their own test, or no deterministic output. */
const EXCLUDED = ['Maintenance.Status', 'Cluster.MemberList']

describe("etcd's API", () => {
  it('covers every etcd method in this table', () => {
    const services = Object.entries(ETCD_PROTOS).filter(([name]) =>
      /\.(KV|Lease|Cluster|Maintenance|Auth|Lock|Election)$/.test(name),
    )
    const unary = services.flatMap(([service, methods]) =>
      Object.entries(methods as unknown as Record<string, { responseStream: boolean }>)
        .filter(([, { responseStream }]) => !responseStream)
        .map(([name]) => `${service.split('.')[1]}.${name}`),
    )
    const covered = new Set([...CASES.map(([method]) => method), ...EXCLUDED])
    assert.deepEqual(
      unary.filter((method) => !covered.has(method)),
      [],
    )
  })

  it('responds like etcd over gRPC', async () => {
    await using one = await startLiveNode()
    using ask = byGrpc(one.clientAddress)
    await check(ask)
  })

  it('responds like etcd with JSON', async () => {
    await using one = await startLiveNode()
    await check(byJson(one.clientAddress))
  })

  it('responds like etcd with JSON over HTTP/2', async () => {
    await using one = await startLiveNode()
    using ask = byJsonOverHttp2(one.clientAddress)
    await check(ask)
  })

  it('streams changes as JSON over HTTP/2 as they happen', async () => {
    await using one = await startLiveNode()
    using ask = byJsonOverHttp2(one.clientAddress)
    const session = connect(`http://${one.clientAddress}`)
    const stream = session.request({ ':method': 'POST', ':path': '/v3/watch' })
    stream.end(JSON.stringify({ create_request: { key: b('a') } }))
    const lines = createInterface(stream)[Symbol.asyncIterator]()
    const next = async (): Promise<Fields> => {
      const { value } = (await lines.next()) as { value: string }
      return (JSON.parse(value) as { result: Fields }).result
    }
    assert.equal((await next()).created, true)
    for (const revision of ['2', '3']) {
      await ask('KV.Put', { key: b('a'), value: b(revision) })
      const { events } = (await next()) as { events: { kv: Fields }[] }
      assert.deepEqual(
        events.map(({ kv }) => kv.mod_revision),
        [revision],
      )
    }
    session.destroy()
  })

  it('accepts a slow request over HTTP/1.1 and HTTP/2', async () => {
    await using one = await startLiveNode()
    const session = connect(`http://${one.clientAddress}`)
    const body = JSON.stringify({ key: b('slow'), value: b('x'.repeat(1000)) })
    const send = async (request: Writable): Promise<void> => {
      request.write(body.slice(0, 500))
      await setTimeout(SLOW_MS)
      request.end(body.slice(500))
    }
    const old = request(`http://${one.clientAddress}/v3/kv/put`, { method: 'POST' })
    const stream = session.request({ ':method': 'POST', ':path': '/v3/kv/put' })
    const [[answer], [headers]] = (await Promise.all([
      once(old, 'response'),
      once(stream, 'response'),
      send(old),
      send(stream),
    ])) as unknown as [[IncomingMessage], [Fields]]
    assert.deepEqual([answer.statusCode, headers[':status']], [200, 200])
    session.destroy()
  })

  it('accepts 64-bit numbers in JSON at full precision, alongside large values', async () => {
    await using one = await startLiveNode()
    const post = async (path: string, body: string): Promise<Record<string, unknown>> =>
      (await fetch(`http://${one.clientAddress}/v3/${path}`, { method: 'POST', body })).json() as never
    const lease = '2878297581972350612'
    assert.equal((await post('lease/grant', `{"TTL": 60, "ID": ${lease}}`)).ID, lease)
    // Inside a string, the same digits are not a number.
    const value = Buffer.from(`{"id": ${lease}}`).toString('base64')
    await post('kv/put', `{"key": "YQ==", "value": "${value}", "lease":${lease}}`)
    const large = Buffer.alloc(1_000_000).toString('base64')
    await post('kv/put', `{"lease":${lease},"value":"${large}","key":"Yg=="}`)
    const { kvs } = await post('kv/range', '{"key": "YQ==", "range_end": "Yw==", "limit": 9}')
    assert.deepEqual(
      (kvs as Record<string, string>[]).map((kv) => [kv.lease, kv.value]),
      [
        [lease, value],
        [lease, large],
      ],
    )
    assert.equal((await post('lease/keepalive', `{"ID": ${lease}}`)).result !== undefined, true)
    const told = await post('lease/timetolive', `{"ID":${lease},"keys":true}`)
    assert.deepEqual([told.grantedTTL, told.keys], ['60', ['YQ==', 'Yg==']])
    for (const [request, words] of [
      ['{"ID": 9223372036854775808}', /invalid value for int64 field ID: 9223372036854775808/],
      ['{"ID": "9223372036854775808"}', /invalid value for int64 field ID: "9223372036854775808"/],
      ['{"ID": 02878297581972350612}', /invalid character '2'/],
    ] as const)
      assert.match(String((await post('lease/keepalive', request)).message), words)
    const key = await post('kv/range', '{"key": 2878297581972350612}')
    assert.match(String(key.message), /\(line 1:9\): invalid value for bytes field key: 2878297581972350612/)
  })

  it('identifies itself as a member with addresses, and a version that clients know', async () => {
    await using one = await startLiveNode()
    const ask = byJson(one.clientAddress)
    await ask('KV.Range', { key: b('a') }) // There is a leader now.
    const { members } = (await ask('Cluster.MemberList', {})) as { members: Record<string, unknown>[] }
    assert.equal(members.length, 1)
    assert.equal(members[0]!.name, 'n1')
    assert.deepEqual(members[0]!.clientURLs, [`http://${one.clientAddress}`])
    const status = (await ask('Maintenance.Status', {})) as Record<string, unknown>
    assert.equal(status.leader, members[0]!.ID)
    assert.match(String(status.version), /^3\.\d+\.\d+$/)
    assert.ok(Number(status.dbSize) > 0)
    const version = await fetch(`http://${one.clientAddress}/version`)
    assert.equal(((await version.json()) as { etcdserver: string }).etcdserver, status.version)
    const health = await fetch(`http://${one.clientAddress}/health`)
    assert.deepEqual(await health.json(), { health: 'true', reason: '' })
  })
})

async function check(ask: EtcdCall): Promise<void> {
  for (const [method, request, wanted] of CASES) {
    const { header, ...answer } = (await ask(method, request)) as { header?: { revision?: string } }
    const { header: revision, ...fields } = wanted
    // The only etcd response without a header.
    assert.equal(header === undefined, 'code' in answer || method === 'Maintenance.Defragment', method)
    const shown = JSON.stringify(request).slice(0, 200)
    // Nondeterministic values only have to be present.
    const known = Object.entries(answer).map(([name, value]) => [
      name,
      fields[name] === 'any' ? 'any' : value,
    ])
    assert.deepEqual(Object.fromEntries(known), fields, `${method} ${shown}`)
    if (revision !== undefined) assert.equal(header?.revision, `${revision}`, `${method} ${shown}`)
  }
}
