import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { FakeCluster, type FakeNode, Outcome } from './support.ts'

/** Clusters with the same name have the same id, and differ only in their identity. */
function identifiedCluster(): FakeCluster {
  const cluster = new FakeCluster()
  for (const node of cluster.members) {
    node.identity = Buffer.from('remote')
    node.knownMembers = ['a:1', 'b:1', 'c:1']
  }
  return cluster
}

/** Puts the leader of another cluster at these addresses. */
function addOther(cluster: FakeCluster, addresses: string[], traits: Partial<FakeNode>): FakeNode {
  const other = Object.assign(new FakeCluster(cluster.clock).n1, { identity: Buffer.from('local') }, traits)
  for (const address of addresses) cluster.nodes.set(address, other)
  return other
}

const RESTORED = { clusterId: Buffer.from('restored'), ancestors: [Buffer.from('cluster')] }

const STRANGERS: Readonly<Record<string, Partial<FakeNode>>> = {
  'with another name': { clusterId: Buffer.from('other') },
  'with the same name': {},
  'without an identity': { identity: undefined },
  'that was restored from its backup': RESTORED,
}

describe('a client behind a tunnel', () => {
  for (const [kind, traits] of Object.entries(STRANGERS))
    it(`sends nothing to a cluster ${kind}, even while the tunnel is down`, async () => {
      const cluster = identifiedCluster()
      cluster.nodes.set('tunnel:1', cluster.n2)
      const stranger = addOther(cluster, ['a:1', 'b:1', 'c:1'], traits)
      const client = cluster.client({ endpoints: ['tunnel:1'], readFrom: 'any', timeoutMs: 60_000 })
      const use = (): Outcome<unknown> =>
        new Outcome(Promise.all([client.put('k', 'v', { fast: true }), client.get('k'), client.get('k')]))
      const first = use()
      await cluster.clock.advance(1000)
      assert.ok(first.value)

      client.watch({ key: 'k' }, { fromRevision: 1 })
      cluster.n2.kill()
      const second = use()
      await cluster.clock.advance(30_000)
      cluster.n2.up = true
      await cluster.clock.advance(5000)
      assert.ok(second.value)
      assert.deepEqual(stranger.requests, [])
      assert.deepEqual(new Set(cluster.watches.map(({ endpoint }) => endpoint)), new Set(['tunnel:1']))
    })

  it('does not trust a name alone if its own node has no identity yet', async () => {
    const cluster = identifiedCluster()
    cluster.n2.identity = undefined
    cluster.nodes.set('tunnel:1', cluster.n2)
    const stranger = addOther(cluster, ['a:1'], {})
    const put = new Outcome(cluster.client({ endpoints: ['tunnel:1'] }).put('k', 'v'))
    await cluster.clock.advance(1000)
    assert.ok(put.value)
    assert.deepEqual(stranger.requests, [])
  })
})

describe("a client on the nodes' network", () => {
  for (const login of [undefined, { token: 'secret' }])
    it(`reaches the leader directly, also after a restore, ${login ? 'with' : 'without'} a login`, async () => {
      const cluster = identifiedCluster()
      const client = cluster.client({ endpoints: ['b:1'], login })
      void client.put('k', 'before')
      await cluster.clock.advance(1000)
      assert.equal(cluster.n1.commands.length, 1)

      for (const node of cluster.members)
        Object.assign(node, RESTORED, { identity: Buffer.from('new') }).breakStreams()
      const put = new Outcome(client.put('k', 'after'))
      await cluster.clock.advance(3000)
      assert.ok(put.value)
      assert.equal(cluster.n1.commands.length, 2)
    })
})
