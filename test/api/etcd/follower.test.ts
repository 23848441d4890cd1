import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { LiveCluster, STABLE_LEADER } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type EtcdCall, byGrpc, byJson } from './support/etcd-client.ts'

const b = (text: string): string => Buffer.from(text).toString('base64')
const prefix = { key: b('k'), range_end: b('l') }

/** The response without the ID of the member that sent it. */
const plain = (response: object): object => {
  const { header, ...rest } = response as { header?: { member_id?: string } }
  return { ...rest, header: { ...header, member_id: '' } }
}

describe("etcd's API on a follower", () => {
  let cluster: LiveCluster
  const asks: (EtcdCall & Disposable)[] = []
  /** gRPC clients accept at most 4 MiB. */
  let askJson: EtcdCall

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 3, 'followed', STABLE_LEADER)
    const { nodes } = await cluster.client.status()
    const [leader] = nodes.filter(({ role }) => role === 'leader')
    const [follower] = nodes.filter(({ role }) => role === 'follower')
    for (const node of [leader!, follower!]) asks.push(byGrpc(node.clientAddress))
    askJson = byJson(follower!.clientAddress)
    // More than fits into one response between nodes.
    for (let i = 0; i < 6; i++)
      await asks[1]!('KV.Put', { key: b(`k${i}`), value: b(`${9 - i}`.repeat(2 ** 20)) })
  })
  after(async () => {
    for (const ask of asks) ask[Symbol.dispose]()
    await cluster[Symbol.asyncDispose]()
  })

  it('serves reads like the leader', async () => {
    const requests: [string, object][] = [
      ['KV.Range', { key: b('k1') }],
      ['KV.Range', { key: b('none') }],
      ['KV.Range', { ...prefix, limit: '2' }],
      ['KV.Range', { ...prefix, count_only: true }],
      ['KV.Range', { ...prefix, keys_only: true, sort_order: 'DESCEND', sort_target: 'MOD' }],
      ['KV.Range', { ...prefix, revision: '3', limit: '1' }],
      ['KV.Range', { ...prefix, revision: '1000' }],
      ['Lease.LeaseTimeToLive', { ID: '77' }],
      ['Auth.UserList', {}],
    ]
    for (const [method, request] of requests) {
      const [atLeader, atFollower] = await Promise.all(asks.map((ask) => ask(method, request)))
      assert.deepEqual(plain(atFollower!), plain(atLeader!), JSON.stringify([method, request]))
    }
    const { kvs } = (await askJson('KV.Range', prefix)) as { kvs: { key: string; value: string }[] }
    assert.deepEqual(
      kvs.map(({ key, value }) => [key, Buffer.from(value, 'base64').length]),
      Array.from({ length: 6 }, (_, i) => [b(`k${i}`), 2 ** 20]),
    )
  })

  it('writes like the leader, and reports the outcome', async () => {
    const ask = asks[1]!
    await ask('KV.Put', { key: b('x'), value: b('old') })
    const put = (await ask('KV.Put', { key: b('x'), value: b('new'), prev_kv: true })) as {
      prev_kv: { value: string }
    }
    assert.equal(put.prev_kv.value, b('old'))
    const request_txn = {
      compare: [{ key: b('x'), target: 'VALUE', value: b('new') }],
      success: [{ request_range: { key: b('x') } }, { request_delete_range: { key: b('x'), prev_kv: true } }],
    }
    const { responses } = (await ask('KV.Txn', { success: [{ request_txn }] })) as {
      responses: [{ response_txn: { succeeded: boolean; responses: [object, object] } }]
    }
    const { succeeded, responses: inner } = responses[0].response_txn
    const [range, deletion] = inner as unknown as [
      { response_range: { kvs: { value: string }[] } },
      { response_delete_range: { deleted: string } },
    ]
    assert.ok(succeeded)
    assert.equal(range.response_range.kvs[0]!.value, b('new'))
    assert.equal(deletion.response_delete_range.deleted, '1')
    const lease = (await ask('Lease.LeaseGrant', { ID: '5', TTL: '60' })) as { ID: string; TTL: string }
    assert.deepEqual([lease.ID, lease.TTL], ['5', '60'])
    const again = (await ask('Lease.LeaseGrant', { ID: '5', TTL: '60' })) as { message: string }
    assert.equal(again.message, 'etcdserver: lease already exists')
    const members = (await ask('Cluster.MemberList', { linearizable: true })) as { members: object[] }
    assert.equal(members.members.length, 3)
  })
})
