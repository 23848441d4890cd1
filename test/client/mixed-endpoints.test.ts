import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { WrongClusterError } from '../../src/common/errors.ts'
import { FakeCluster, type FakeNode, Outcome } from './support.ts'

/** Each node leads its own cluster, or shares one with the nodes that have the same cluster name. */
function clusterOf(names: Readonly<Record<string, string>>): FakeCluster {
  const cluster = new FakeCluster()
  for (const node of cluster.members) {
    const name = names[node.endpoint]!
    const own = cluster.members.filter(({ endpoint }) => names[endpoint] === name)
    node.clusterId = Buffer.from(name)
    node.leader = { id: own[0]!.id, clientAddress: own[0]!.endpoint, term: 1 }
    // As in a container network, clients reach the nodes at different addresses.
    node.knownMembers = own.map(({ id }) => `${id}:7001`)
  }
  return cluster
}

const served = ({ requests }: FakeNode): boolean => requests.length > 0

describe('a new client whose endpoints lead to several clusters', () => {
  for (const start of [0, 0.4, 0.8]) {
    it(`uses the cluster with most of the endpoints, wherever it starts (${start})`, async () => {
      const cluster = clusterOf({ 'a:1': 'other', 'b:1': 'own', 'c:1': 'own' })
      const put = new Outcome(cluster.client({}, () => start).put('k', 'v'))
      await cluster.clock.advance(1000)
      assert.ok(put.value)
      assert.deepEqual(cluster.members.map(served), [false, true, false])
    })
  }

  it('fails if there is no such majority, and works once the endpoints are fixed', async () => {
    const cluster = clusterOf({ 'a:1': 'one', 'b:1': 'two', 'c:1': 'two' })
    const client = cluster.client({ endpoints: ['a:1', 'b:1'] })
    const watch = client.watch({ prefix: 'k' }, { fromRevision: 1 })
    const begun: Promise<unknown>[] = [
      client.put('k', 'v'),
      client.get('k'),
      watch[Symbol.asyncIterator]().next(),
    ]
    const calls = begun.map((call) => new Outcome(call))
    await cluster.clock.advance(100)
    for (const { error } of calls) {
      assert.ok(error instanceof WrongClusterError)
      assert.match(
        error.message,
        /the endpoints belong to different clusters \(a:1 \/ b:1\): specify only one/,
      )
    }
    assert.ok(!cluster.members.some(served))
    assert.equal(cluster.watches.length, 0)
    cluster.n1.kill()
    const put = new Outcome(client.put('k', 'v'))
    await cluster.clock.advance(1000)
    assert.ok(put.value)
  })

  it('does not count nodes from before a restore', async () => {
    const cluster = clusterOf({ 'a:1': 'old', 'b:1': 'restored', 'c:1': 'restored' })
    cluster.n2.ancestors = [cluster.n1.clusterId]
    const put = new Outcome(cluster.client({ endpoints: ['a:1', 'b:1'] }).put('k', 'v'))
    await cluster.clock.advance(1000)
    assert.ok(put.value)
    assert.deepEqual(cluster.members.map(served), [false, true, false])
  })

  it('follows a single endpoint to a leader that does not know that address', async () => {
    const cluster = clusterOf({ 'a:1': 'own', 'b:1': 'own', 'c:1': 'own' })
    const put = new Outcome(cluster.client({ endpoints: ['b:1'] }).put('k', 'v'))
    await cluster.clock.advance(1000)
    assert.ok(put.value)
    assert.deepEqual(cluster.members.map(served), [true, false, false])
  })

  it('does not wait for a silent node once most have responded, and queries no others if the first knows them all', async () => {
    const cluster = clusterOf({ 'a:1': 'own', 'b:1': 'own', 'c:1': 'own' })
    cluster.n3.silent = true
    const put = new Outcome(cluster.client().put('k', 'v'))
    await cluster.clock.advance(20)
    assert.ok(put.value)
    const known = clusterOf({ 'a:1': 'own', 'b:1': 'own', 'c:1': 'own' })
    for (const node of known.members) node.knownMembers = ['a:1', 'b:1', 'c:1']
    void known.client().put('k', 'v')
    await known.clock.advance(20)
    assert.equal(known.dials.length, 1)
  })
})
