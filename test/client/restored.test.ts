import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { BalsaClient } from '../../src/client/client.ts'
import {
  AbortedError,
  OutcomeUnknownError,
  RestoredError,
  UnavailableError,
  WrongClusterError,
} from '../../src/common/errors.ts'
import { watchRequest, watchResponse } from '../../src/wire/keys/watch.ts'
import { FakeCluster, Outcome, result, warmCluster } from './support.ts'

const OLD = Buffer.from('cluster')

/** Replaces a cluster with another one at the same addresses. */
function replace(old: FakeCluster, name: string, ...ancestors: Buffer[]): FakeCluster {
  const next = new FakeCluster(old.clock)
  for (const node of next.members) Object.assign(node, { clusterId: Buffer.from(name), ancestors })
  for (const node of old.members) node.kill()
  for (const [endpoint, node] of next.nodes) old.nodes.set(endpoint, node)
  return next
}

/** Advances time while each running node reports its cluster at the start of a watch. */
async function serveWatches(cluster: FakeCluster, milliseconds: number): Promise<void> {
  for (let seen = 0, passed = 0; passed < milliseconds; passed += 5) {
    for (; seen < cluster.watches.length; seen++) {
      const { endpoint, listener, isOpen } = cluster.watches[seen]!
      const { up, clusterId, ancestors } = cluster.nodes.get(endpoint)!
      const named = { revision: 0, events: [], error: undefined, cluster: { clusterId, ancestors } }
      if (!up) listener.closed({ code: 14, details: 'refused' })
      else if (isOpen) listener.message(watchResponse.encode(named))
    }
    await cluster.clock.advance(5)
  }
}

async function ended(watch: AsyncIterable<unknown>): Promise<void> {
  for await (const change of watch) assert.fail(`there is no change, but ${JSON.stringify(change)}`)
}

describe('a client whose cluster is restored', () => {
  it('continues automatically, and retries no write that the old cluster may have executed', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const sent = new Outcome(client.put('sent', 'old'))
    const read = new Outcome(client.read(['warm']))
    await clock.advance(20)
    assert.equal(n1.requests.length, 2)
    const next = replace(cluster, 'restored', OLD)
    const waiting = new Outcome(client.put('waiting', 'new'))
    await clock.advance(500)
    assert.ok(sent.error instanceof OutcomeUnknownError)
    assert.ok(sent.error.cause instanceof RestoredError)
    assert.deepEqual(read.value?.entries, [undefined], 'the restored cluster has no such key')
    assert.ok(waiting.value)
    assert.deepEqual([...next.store.entries.keys()], ['waiting'])
    assert.deepEqual(
      next.n1.commands.map(({ sequence, firstUnacked }) => [sequence, firstUnacked]),
      [[1, 1]],
    )
  })

  it('resends a write that the old cluster refused', async () => {
    const { cluster, clock, client, n1, n2, n3 } = await warmCluster()
    cluster.elect(undefined, 2)
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(100)
    assert.ok(n1.requests.length > 0, 'it was refused, because nobody leads')
    for (const node of [n1, n2, n3]) assert.equal(node.commands.length <= 1, true)
    const next = replace(cluster, 'restored', OLD)
    await clock.advance(1000)
    assert.ok(put.value)
    assert.deepEqual(next.store.applied.length, 1)
  })

  it('loses its leases as if they had expired, and gets new ones', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    n1.handler = (request) => {
      const answer = n1.serve(request)
      return answer.type === 'result' ? result({ ...answer.result, lease: 7n }) : answer
    }
    const lease = new Outcome(client.lease({ ttlMs: 60_000 }))
    await clock.advance(10)
    assert.equal(lease.value!.signal.aborted, false)
    replace(cluster, 'restored', OLD)
    void client.get('k')
    await clock.advance(500)
    assert.ok(lease.value!.signal.reason instanceof AbortedError)
  })

  it('fails its watches with a dedicated error, except those that have not started', async () => {
    const { cluster, clock, client } = await warmCluster()
    const watch = new Outcome(ended(client.watch({ prefix: 'k' })))
    await clock.advance(20)
    const next = replace(cluster, 'restored', OLD)
    const late = client.watch({ prefix: 'k' })
    await clock.advance(500)
    assert.ok(watch.error instanceof RestoredError)
    assert.equal(watch.error.code, 'RESTORED')
    const { clusterId, revision } = watchRequest.decode(cluster.watches.at(-1)!.sent[0]!)
    assert.equal(Buffer.from(clusterId!).toString(), 'restored')
    assert.equal(revision, next.store.revision + 1)
    assert.equal(late.isOver, false)
  })

  it('switches all streams when a watch is the first to reach the new cluster', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    const watch = new Outcome(ended(client.watch({ prefix: 'k' })))
    await clock.advance(20)
    n1.handler = () => undefined
    const sent = new Outcome(client.put('sent', 'old'))
    await clock.advance(20)
    // The stream to the old leader is still open, although new connections to its address reach the new cluster.
    const next = new FakeCluster(clock)
    Object.assign(next.n1, { clusterId: Buffer.from('restored'), ancestors: [OLD] })
    cluster.nodes.set('a:1', next.n1)
    await serveWatches(cluster, 5)
    n1.frames.length = 0
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(500)
    assert.ok(watch.error instanceof RestoredError)
    assert.ok(sent.error instanceof OutcomeUnknownError)
    assert.ok(put.value)
    assert.deepEqual([n1.requests.length, n1.openStreams, next.store.applied.length], [0, 0, 1])
  })

  it('never switches back, even if old nodes return', async () => {
    const { cluster, clock, client } = await warmCluster()
    const old = new Map(cluster.nodes)
    const next = replace(cluster, 'restored', Buffer.from('between'), OLD)
    void client.put('k', 'new')
    await clock.advance(500)
    assert.equal(next.store.applied.length, 1)
    for (const node of next.members) node.kill()
    for (const [endpoint, node] of old) {
      node.up = true
      node.frames.length = 0
      cluster.nodes.set(endpoint, node)
    }
    const watch = client.watch({ prefix: 'k' }, { fromRevision: 9 })
    const put = new Outcome(client.put('k', 'lost', { timeoutMs: 3000 }))
    await serveWatches(cluster, 3100)
    assert.ok(put.error instanceof UnavailableError)
    assert.match(put.error.message, /has data from before the cluster was restored/)
    assert.equal(watch.isOver, false)
    assert.ok([...old.values()].every(({ requests }) => requests.length === 0))
    // The new nodes come back, too.
    for (const [endpoint, node] of next.nodes) {
      node.up = true
      cluster.nodes.set(endpoint, node)
    }
    const again = new Outcome(client.put('k', 'newer'))
    await clock.advance(1000)
    assert.ok(again.value)
  })

  it('sends copies of fast writes to nodes of the new cluster only', async () => {
    const { cluster, clock, client, n2, n3 } = await warmCluster()
    void client.put('k', 'v', { fast: true })
    await clock.advance(50)
    assert.ok(n2.openStreams > 0 && n3.openStreams > 0)
    const next = replace(cluster, 'restored', OLD)
    // One of the old nodes is still running.
    n3.up = true
    cluster.nodes.set('c:1', n3)
    n3.frames.length = 0
    for (let i = 0; i < 20; i++) {
      void client.put('k', `${i}`, { fast: true }).catch(() => {})
      await clock.advance(200)
    }
    assert.ok(next.n2.requests.some(({ body }) => body.type === 'hold'))
    assert.deepEqual([n3.requests.length, n3.openStreams], [0, 0])
  })
})

describe('a client whose addresses lead to an unrelated cluster', () => {
  const begin = (client: BalsaClient) => ({
    put: new Outcome(client.put('k', 'v')),
    watch: new Outcome(ended(client.watch({ prefix: 'k' }, { fromRevision: 3 }))),
    mirror: new Outcome(client.mirror({ prefix: 'k' })),
  })

  it('gets an error within about a second', async () => {
    const { cluster, clock, client } = await warmCluster(60_000)
    const opened = new Outcome(client.mirror({ prefix: 'k' }))
    await clock.advance(20)
    const told = new Outcome(new Promise((_, reject) => opened.value!.once('error', reject)))
    const next = replace(cluster, 'unrelated')
    cluster.watches[0]!.listener.closed({ code: 14, details: 'the node has ended' })
    const { put, watch, mirror } = begin(client)
    await serveWatches(cluster, 1300)
    for (const { error } of [put, watch, mirror, told]) {
      assert.ok(error instanceof WrongClusterError)
      assert.match(error.message, /^(\w+( "k")?: )?the cluster at a:1, b:1(, c:1)? is not the one/)
    }
    assert.ok(next.members.every(({ requests }) => requests.length === 0))
    const later = new Outcome(client.get('k'))
    await clock.advance(1300)
    assert.ok(later.error instanceof WrongClusterError)
  })

  it('gets an unknown outcome for a write that was in flight', async () => {
    const { cluster, clock, client, n1 } = await warmCluster(60_000)
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(10)
    replace(cluster, 'unrelated')
    await clock.advance(1300)
    assert.ok(put.error instanceof OutcomeUnknownError)
    assert.ok(put.error.cause instanceof WrongClusterError)
  })

  it('waits for the right nodes if only one address is wrong', async () => {
    const { cluster, clock, client, n1, n2, n3 } = await warmCluster(60_000)
    n3.clusterId = Buffer.from('unrelated')
    n3.leader = { id: 'n3', clientAddress: 'c:1', term: 50 }
    for (const node of [n1, n2]) node.kill()
    const { put, watch, mirror } = begin(client)
    await serveWatches(cluster, 5000)
    for (const { settled } of [put, watch, mirror]) assert.equal(settled, false)
    for (const node of [n1, n2]) node.up = true
    await clock.advance(1000)
    assert.ok(put.value)
    assert.equal(n3.requests.length, 0)
  })

  it('finds the right nodes from the start if the wrong one is not a leader', async () => {
    const cluster = new FakeCluster()
    cluster.n1.clusterId = Buffer.from('unrelated')
    cluster.n1.leader = undefined
    cluster.n2.leader = cluster.n3.leader = { id: 'n2', clientAddress: 'b:1', term: 3 }
    const client = cluster.client()
    const put = new Outcome(client.put('k', 'v'))
    await cluster.clock.advance(1000)
    assert.ok(put.value)
  })
})
