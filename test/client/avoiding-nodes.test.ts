import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { BalsaClient } from '../../src/client/client.ts'
import { status } from '../../src/rpc/status.ts'
import { watchResponse } from '../../src/wire/keys/watch.ts'
import { FakeCluster, FakeNode, Outcome, warmCluster } from './support.ts'

const PROGRESS = watchResponse.encode({ revision: 1, events: [], error: undefined })

/** Opens a watch, and returns the endpoints that have its request after `ms`. */
async function watchTargets(cluster: FakeCluster, client: BalsaClient, ms: number): Promise<string[]> {
  cluster.watches.length = 0
  using _watch = client.watch({ key: 'k' }, { fromRevision: 1 })
  await cluster.clock.advance(ms)
  return cluster.watches.map(({ endpoint }) => endpoint)
}

/** Makes stale reads that must succeed within `ms`, and returns the ids of the nodes that have served them. */
async function readers(cluster: FakeCluster, client: BalsaClient, ms = 20): Promise<string[]> {
  for (const node of cluster.members) node.frames.length = 0
  const reads = new Outcome(Promise.all([1, 2, 3].map(() => client.get('k', { consistency: 'stale' }))))
  await cluster.clock.advance(ms)
  assert.ok(reads.value, String(reads.error))
  return cluster.members.filter(({ requests }) => requests.length > 0).map(({ id }) => id)
}

function setStale(node: FakeNode, isStale: boolean): void {
  node.isStale = isStale
  node.announceLeader()
}

describe('a watch', () => {
  it('avoids the node that a put has found silent', async () => {
    const { cluster, clock, client, n1, n2 } = await warmCluster()
    n1.silent = true
    cluster.elect(n2, 2)
    void client.put('k', 'v')
    await clock.advance(2600)
    assert.deepEqual(await watchTargets(cluster, client, 10), ['b:1'])
  })

  for (const [hasNoRateLimits, waitMs] of [
    [true, 300],
    [false, 2600],
  ] as const)
    it(`leaves a silent node within ${waitMs} ms ${hasNoRateLimits ? 'without' : 'under'} rate limits`, async () => {
      const cluster = new FakeCluster()
      cluster.n1.hasNoRateLimits = hasNoRateLimits
      const client = cluster.client()
      void client.put('k', 'v')
      await cluster.clock.advance(20)
      assert.deepEqual(await watchTargets(cluster, client, waitMs - 110), ['a:1'])
      assert.deepEqual(await watchTargets(cluster, client, waitMs), ['a:1', 'b:1'])
      assert.deepEqual(await watchTargets(cluster, client, 10), ['b:1'])
    })

  it('makes no more than four requests per second in an outage', async () => {
    const { cluster, clock, client } = await warmCluster()
    client.watch({ key: 'k' }, { fromRevision: 1 })
    for (let ms = 0; ms < 20_000; ms += 10) {
      await clock.advance(10)
      for (const { isOpen, listener } of cluster.watches) if (isOpen) listener.closed(undefined)
    }
    assert.ok(
      cluster.watches.length > 60 && cluster.watches.length < 90,
      `${cluster.watches.length} requests`,
    )
  })

  it('takes turns among avoided nodes, although one of them keeps responding', async () => {
    const { cluster, clock, client } = await warmCluster()
    client.watch({ key: 'k' }, { fromRevision: 1 })
    await clock.advance(20_000)
    const before = cluster.watches.length
    for (let ms = 0; ms < 20_000; ms += 50) {
      await clock.advance(50)
      for (const watch of cluster.watches.filter(({ endpoint }) => endpoint === 'a:1')) {
        if (watch.isOpen) watch.listener.message(PROGRESS)
        if (watch.isOpen) watch.listener.closed(undefined)
      }
    }
    assert.equal(new Set(cluster.watches.slice(before).map(({ endpoint }) => endpoint)).size, 3)
  })

  it('fails if a proxy refuses only watches', async () => {
    const { cluster, clock, client } = await warmCluster()
    const next = new Outcome(client.watch({ key: 'k' }, { fromRevision: 1 })[Symbol.asyncIterator]().next())
    for (let ms = 0; ms < 13_000; ms += 100) {
      void client.put('k', 'v', { fast: true })
      await clock.advance(100)
      for (const { isOpen, listener } of cluster.watches)
        if (isOpen) listener.closed({ code: status.PERMISSION_DENIED, details: 'forbidden' })
    }
    assert.match(String(next.error), /forbidden/)
  })
})

describe('a put', () => {
  it('is forwarded by a current follower rather than a stale one', async () => {
    const cluster = new FakeCluster()
    cluster.elect(cluster.n1, 1, 'inside:1')
    cluster.n2.isStale = true
    const put = new Outcome(cluster.client({ endpoints: ['b:1', 'c:1'] }).put('k', 'v'))
    await cluster.clock.advance(50)
    assert.ok(put.value)
    assert.deepEqual([cluster.n2.requests.length, cluster.n3.requests.length], [0, 2])
  })

  it("tries its other tunnels before the leader's advertised address", async () => {
    const cluster = new FakeCluster()
    const dropped = Object.assign(new FakeNode(cluster, '', ''), { silent: true })
    for (const node of cluster.members) node.knownMembers = ['inside:1', 'inside:2', 'inside:3']
    cluster.nodes.set('inside:3', dropped)
    cluster.n3.helloMs = 5
    cluster.elect(cluster.n3, 2, 'inside:3')
    const put = new Outcome(cluster.client().put('k', 'v'))
    await cluster.clock.advance(30)
    assert.ok(put.value)
  })

  for (const fault of ['dead', 'paused'])
    it(`follows the redirect of a node that is still stale, after the leader was ${fault}`, async () => {
      const { cluster, clock, client, n1, n2, n3 } = await warmCluster()
      if (fault === 'dead') n1.kill()
      else n1.silent = true
      cluster.elect(undefined, 1)
      const put = new Outcome(client.put('k', 'v'))
      await clock.advance(1500)
      const [follower, leader] = n2.openStreams > 0 ? [n2, n3] : [n3, n2]
      cluster.elect(leader, 2)
      setStale(follower, true)
      await clock.advance(10)
      assert.ok(put.value)
    })
})

describe('stale reads', () => {
  it('of a new client pass over a stale node', async () => {
    const cluster = new FakeCluster()
    cluster.n2.isStale = true
    assert.deepEqual(await readers(cluster, cluster.client({ endpoints: ['b:1', 'c:1', 'a:1'] })), ['n1'])
  })

  it('leave a node that becomes stale', async () => {
    const cluster = new FakeCluster()
    const client = cluster.client({ endpoints: ['b:1', 'c:1', 'a:1'] })
    assert.deepEqual(await readers(cluster, client), ['n2'])
    setStale(cluster.n2, true)
    await cluster.clock.advance(2)
    assert.deepEqual(await readers(cluster, client), ['n3'])
  })

  it('stay at a stale node while the others are silent, and move when one returns', async () => {
    const cluster = new FakeCluster()
    const { clock, n1, n2, n3 } = cluster
    for (const node of cluster.members) node.knownMembers = ['a:1', 'b:1', 'c:1']
    const client = cluster.client({ endpoints: ['b:1', 'c:1', 'a:1'] })
    await readers(cluster, client)
    n1.silent = n3.silent = true
    cluster.elect(undefined, 1)
    setStale(n2, true)
    await clock.advance(5)
    for (let second = 0; second < 120; second++) {
      assert.deepEqual(await readers(cluster, client, 5), ['n2'])
      await clock.advance(1000)
    }
    assert.ok(cluster.dials.length < 120 / 5, `${cluster.dials.length} connections`)
    cluster.elect(n1, 2)
    n3.silent = false
    for (let second = 0; second < 59; second++) await readers(cluster, client, 1000)
    assert.deepEqual(await readers(cluster, client), ['n3'])
  })

  for (const isAnnounced of [true, false])
    it(`are spread over a node again that has caught up, ${isAnnounced ? 'and says so' : 'even if it does not say so'}`, async () => {
      const cluster = new FakeCluster()
      const client = cluster.client({ readFrom: 'any' })
      cluster.n3.isStale = true
      await readers(cluster, client)
      for (let second = 0; second < 100; second++)
        assert.deepEqual(await readers(cluster, client, 1000), ['n1', 'n2'])
      cluster.n3.isStale = false
      if (isAnnounced) cluster.n3.announceLeader()
      for (let second = 0; second < (isAnnounced ? 1 : 30); second++) await readers(cluster, client, 1000)
      assert.deepEqual(await readers(cluster, client), ['n1', 'n2', 'n3'])
      setStale(cluster.n2, true)
      await cluster.clock.advance(5)
      assert.deepEqual(await readers(cluster, client), ['n1', 'n3'])
    })
})
