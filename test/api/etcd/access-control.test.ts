import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { allFeatures, LiveCluster, STABLE_LEADER } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type EtcdCall, byGrpc, withToken } from './support/etcd-client.ts'

type Fields = Readonly<Record<string, unknown>>

const b = (text: string): string => Buffer.from(text).toString('base64')
const DENIED = 'etcdserver: permission denied'
const NO_USER = 'etcdserver: user name is empty'
const INVALID_TOKEN = 'etcdserver: invalid auth token'

/** The user, the request, and etcd 3.7's error message, or undefined if it succeeds. */
const CASES: readonly (readonly [user: string, method: string, request: Fields, refusal?: string])[] = [
  ['ann', 'Auth.UserGet', { name: 'ann' }],
  ['ann', 'Auth.UserGet', { name: 'team/app' }, DENIED],
  ['ann', 'Auth.RoleGet', { role: 'w' }],
  ['ann', 'Auth.RoleGet', { role: 'a:b' }, DENIED],
  ['ann', 'Auth.RoleGet', { role: 'none' }, DENIED],
  ['team/app', 'Auth.RoleGet', { role: 'a:b' }],
  ['a:b', 'Auth.UserGet', { name: 'a:b' }],
  ['ann', 'Auth.UserAdd', { name: '' }, DENIED],
  ['ann', 'Auth.RoleAdd', { name: '' }, DENIED],
  ['', 'Auth.AuthStatus', {}],
  ['wrong', 'Auth.AuthStatus', {}, INVALID_TOKEN],

  ['ann', 'KV.Put', { key: b('w1'), ignore_value: true }],
  ['ann', 'KV.Put', { key: b('w1'), value: b('2'), ignore_lease: true }],
  ['ann', 'KV.Put', { key: b('w1'), prev_kv: true }, DENIED],
  ['ann', 'KV.Put', { key: b('z1'), ignore_value: true }, DENIED],
  ['ann', 'KV.Txn', { success: [{ request_put: { key: b('w1'), ignore_value: true } }] }],

  // Lease 1 has a key that ann may not write.
  ['ann', 'Lease.LeaseKeepAlive', { ID: '1' }, DENIED],
  ['ann', 'Lease.LeaseKeepAlive', { ID: '2' }],
  ['root', 'Lease.LeaseKeepAlive', { ID: '1' }],
  ['ann', 'Lease.LeaseTimeToLive', { ID: '1' }],
  ['ann', 'Lease.LeaseTimeToLive', { ID: '1', keys: true }, DENIED],
  ['ann', 'Lease.LeaseLeases', {}, DENIED],
  ['root', 'Lease.LeaseLeases', {}],
  ['ann', 'KV.Put', { key: b('w1'), lease: '1' }, DENIED],
  ['ann', 'KV.Txn', { failure: [{ request_put: { key: b('w1'), lease: '1' } }] }, DENIED],
  ['ann', 'KV.Put', { key: b('w1'), lease: '2' }],

  ['', 'Maintenance.Status', {}],
  ['wrong', 'Maintenance.Status', {}],
  ['', 'Maintenance.Alarm', {}, NO_USER],
  ['wrong', 'Maintenance.Alarm', {}, INVALID_TOKEN],
  ['ann', 'Maintenance.Status', {}],
  ['ann', 'Maintenance.Alarm', {}],
  ['ann', 'Maintenance.Alarm', { action: 'DEACTIVATE' }, DENIED],
  ['ann', 'Maintenance.Hash', {}, DENIED],
  ['ann', 'Maintenance.Defragment', {}, DENIED],
  ['ann', 'Maintenance.MoveLeader', { targetID: '5' }, DENIED],
  ['ann', 'Cluster.MemberRemove', { ID: '5' }, DENIED],
]

describe("permissions in etcd's API", () => {
  let cluster: LiveCluster
  const asks = new Map<string, EtcdCall & Disposable>()

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 3, 'rights', STABLE_LEADER)
    await allFeatures(cluster.nodes)
    const { nodes } = await cluster.client.status()
    const { clientAddress } = nodes.find(({ role }) => role === 'follower')!
    const nobody = byGrpc(clientAddress)
    asks.set('', nobody)
    asks.set('wrong', withToken(clientAddress, 'wrong'))
    const users = ['root', 'ann', 'team/app', 'a:b']
    for (const [method, request] of [
      ...users.map((name) => ['Auth.UserAdd', { name, password: 'pw' }] as const),
      ...['w', 'a:b'].map((name) => ['Auth.RoleAdd', { name }] as const),
      [
        'Auth.RoleGrantPermission',
        { name: 'w', perm: { permType: 'WRITE', key: b('w'), range_end: b('x') } },
      ],
      ['Auth.UserGrantRole', { user: 'ann', role: 'w' }],
      ['Auth.UserGrantRole', { user: 'team/app', role: 'a:b' }],
      ['Lease.LeaseGrant', { ID: '1', TTL: '600' }],
      ['Lease.LeaseGrant', { ID: '2', TTL: '600' }],
      ['KV.Put', { key: b('z1'), lease: '1' }],
      ['KV.Put', { key: b('w1'), lease: '2' }],
      ['Auth.AuthEnable', {}],
    ] as const)
      assert.equal(messageOf(await nobody(method, request)), undefined, method)
    for (const name of users) {
      const { token } = (await nobody('Auth.Authenticate', { name, password: 'pw' })) as { token: string }
      asks.set(name, withToken(clientAddress, token))
    }
  })
  after(async () => {
    for (const ask of asks.values()) ask[Symbol.dispose]()
    await cluster[Symbol.asyncDispose]()
  })

  it("match etcd's", async () => {
    for (const [user, method, request, refusal] of CASES)
      assert.equal(
        messageOf(await asks.get(user)!(method, request)),
        refusal,
        JSON.stringify([user, method, request]),
      )
  })
})

function messageOf(answer: object): string | undefined {
  return (answer as { readonly message?: string }).message
}
