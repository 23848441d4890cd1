import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { byGrpc } from '../../api/etcd/support/etcd-client.ts'
import { startLiveNode } from '../../support/live-cluster.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { Comparison, formatDifference, type Difference } from '../../../campaigns/compare-etcd/comparison.ts'
import { randomRequest, type Request } from '../../../campaigns/compare-etcd/requests.ts'

const put = (key: string): Request => ({ method: 'KV.Put', fields: { key, value: '1' } })

/** Compares two Balsa nodes, so etcd is not required. */
async function compare(
  use: (comparison: Comparison, addresses: readonly [string, string]) => Promise<void>,
): Promise<void> {
  await using one = await startLiveNode()
  await using other = await startLiveNode()
  const addresses = [one.clientAddress, other.clientAddress] as const
  using comparison = new Comparison(addresses)
  await use(comparison, addresses)
}

describe('the comparison with etcd', () => {
  it('finds no differences between identical systems, and is deterministic for a seed', async () => {
    const asked: (readonly Request[])[] = []
    for (let time = 0; time < 2; time++) {
      await compare(async (comparison) => {
        const differences: (Difference | undefined)[] = []
        for (let step = 0; step < 100; step++)
          differences.push(await comparison.send(randomRequest(Rng.of(1, `${step}`), comparison.situation)))
        differences.push(await comparison.settle())
        assert.deepEqual(new Set(differences), new Set([undefined]))
        asked.push(comparison.sent)
      })
    }
    assert.ok(asked[0]!.length >= 100)
    assert.deepEqual(asked[0], asked[1])
  })

  it('reports a differing response', async () => {
    await compare(async (comparison, [, second]) => {
      using ask = byGrpc(second)
      await ask('Lease.LeaseGrant', { ID: 7, TTL: 600 })
      assert.equal(await comparison.send(put('a')), undefined)
      const difference = await comparison.send({ method: 'Lease.LeaseGrant', fields: { ID: 7, TTL: 600 } })
      assert.equal(
        formatDifference(difference!),
        [
          'Lease.LeaseGrant { ID: 7, TTL: 600 }',
          "  etcd:  { header: { revision: '2' }, ID: '7', TTL: '600' }",
          "  Balsa: { code: 9, message: 'etcdserver: lease already exists' }",
        ].join('\n'),
      )
    })
  })

  it('reports a differing event, even if all responses match', async () => {
    await compare(async (comparison, addresses) => {
      const create = { create_request: { key: 'a', range_end: 'c' } }
      assert.equal(await comparison.send({ method: 'Watch.Watch', fields: create, stream: 0 }), undefined)
      for (const [i, address] of addresses.entries()) {
        using ask = byGrpc(address)
        await ask('KV.Put', { key: Buffer.from(['a', 'b'][i]!).toString('base64') })
      }
      assert.equal(
        formatDifference((await comparison.settle())!),
        [
          'watch 0 of stream 0, word 2',
          "  etcd:  { kv: { key: 'a', create_revision: '2', mod_revision: '2', version: '1' } }",
          "  Balsa: { kv: { key: 'b', create_revision: '2', mod_revision: '2', version: '1' } }",
        ].join('\n'),
      )
    })
  })
})
