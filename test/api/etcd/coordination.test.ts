import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { startLiveNode, type LiveNode } from '../../support/live-cluster.ts'
import { until } from '../../support/until.ts'
import { type EtcdCall, byGrpc } from './support/etcd-client.ts'

const b = (text: string): string => Buffer.from(text).toString('base64')

/** Resolves when a queue has `count` entries. */
async function queued(ask: EtcdCall, name: string, count: number): Promise<void> {
  const range = { key: b(`${name}/`), range_end: b(`${name}0`), count_only: true }
  await until(`${count} places in ${name}`, async () => {
    const answer = (await ask('KV.Range', range)) as { count?: string }
    return Number(answer.count ?? 0) === count
  })
}

describe("locks and elections of etcd's API", () => {
  let one: LiveNode
  let ask: EtcdCall & Disposable

  before(async () => {
    one = await startLiveNode()
    ask = byGrpc(one.clientAddress)
    for (const ID of ['1', '2', '3', '4', '5', '6']) await ask('Lease.LeaseGrant', { ID, TTL: '60' })
  })
  after(async () => {
    ask[Symbol.dispose]()
    await one[Symbol.asyncDispose]()
  })

  it('make the oldest candidate the leader, even if the candidates exceed one page', async () => {
    const value = Buffer.alloc(1_200_000).toString('base64')
    const campaigns = []
    for (const lease of ['5', '4', '3', '2', '1']) {
      campaigns.push(ask('Election.Campaign', { name: b('large'), lease, value }))
      await queued(ask, 'large', campaigns.length)
    }
    const { kv } = (await ask('Election.Leader', { name: b('large') })) as { kv: { key: string } }
    assert.equal(kv.key, b('large/5'))
    for (const ID of ['5', '4', '3', '2', '1']) await ask('Lease.LeaseRevoke', { ID })
    await Promise.all(campaigns)
  })

  it('treat negative leases and revisions as nonexistent', async () => {
    const messageOf = async (method: string, request: object): Promise<string | undefined> =>
      ((await ask(method, request)) as { message?: string }).message
    const name = b('negative')
    for (const method of ['Lock.Lock', 'Election.Campaign'])
      assert.equal(await messageOf(method, { name, lease: '-6' }), 'etcdserver: requested lease not found')
    for (const wrong of [{ rev: '3', lease: '-6' }, { rev: '-3' }, { rev: '9223372036854775807' }]) {
      const leader = { name, key: b('negative/6'), lease: '6', ...wrong }
      assert.equal(await messageOf('Election.Proclaim', { leader }), 'election: not leader')
      assert.equal(await messageOf('Election.Resign', { leader }), undefined)
    }
  })

  it('elect no candidate whose lease has expired', async () => {
    for (const ID of ['1', '2']) await ask('Lease.LeaseGrant', { ID, TTL: '60' })
    const { leader } = (await ask('Election.Campaign', { name: b('e'), lease: '1' })) as { leader: object }
    const late = ask('Election.Campaign', { name: b('e'), lease: '2' })
    await queued(ask, 'e', 2)
    await ask('Lease.LeaseRevoke', { ID: '2' })
    await ask('Election.Resign', { leader })
    assert.deepEqual(await late, { code: 2, message: 'election: not leader' })
  })

  it('ignore keys that are not named after their lease', async () => {
    for (const ID of ['21', '22', '23']) await ask('Lease.LeaseGrant', { ID, TTL: '60' })
    await ask('KV.Put', { key: b('q/2024'), value: b('data') })
    await ask('KV.Put', { key: b('q/17'), value: b('the name of lease 23, and not its key') })
    assert.deepEqual(await ask('Election.Leader', { name: b('q') }), {
      code: 2,
      message: 'election: no leader',
    })
    const { key } = (await ask('Lock.Lock', { name: b('q'), lease: '21' })) as { key: string }
    assert.equal(key, b('q/15'))
    const { kv } = (await ask('Election.Leader', { name: b('q') })) as { kv: { key: string } }
    assert.equal(kv.key, key)
    const refused = (await ask('Lock.Lock', { name: b('q'), lease: '23' })) as { code: number }
    assert.equal(refused.code, 9)
    const second = ask('Lock.Lock', { name: b('q'), lease: '22' })
    await queued(ask, 'q', 4)
    // Without its lease, it is an ordinary key.
    await ask('KV.Put', { key, value: b('') })
    assert.equal(((await second) as { key: string }).key, b('q/16'))
  })

  it("wait for candidates from npm's etcd3, which write the lease in decimal", async () => {
    for (const ID of ['31', '32']) await ask('Lease.LeaseGrant', { ID, TTL: '60' })
    await ask('KV.Put', { key: b('js/31'), value: b('me'), lease: '31' })
    const late = ask('Election.Campaign', { name: b('js'), lease: '32' })
    await queued(ask, 'js', 2)
    const { kv } = (await ask('Election.Leader', { name: b('js') })) as { kv: { key: string } }
    assert.equal(kv.key, b('js/31'))
    await ask('Lease.LeaseRevoke', { ID: '31' })
    assert.equal(((await late) as { leader: { key: string } }).leader.key, b('js/20'))
  })
})
