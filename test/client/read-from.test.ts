import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ReadFrom, ReadOptions } from '../../src/client/calls/arguments.ts'
import { error, FakeCluster, type FakeNode, type Handler, Outcome } from './support.ts'

/** Serves all reads. */
function replica(node: FakeNode): Handler {
  return (request) => node.cluster.store.run(request)
}

/** n1 is the leader. The client discovers the learner n4 through the other nodes. */
async function connected(readFrom?: ReadFrom, prepare?: (cluster: FakeCluster) => void, warm?: ReadOptions) {
  const cluster = new FakeCluster()
  const n4 = cluster.add('d:1', 'n4')
  const { clock, members, n1, n2, n3 } = cluster
  cluster.elect(n1, 1)
  for (const node of members) {
    node.knownMembers = members.map(({ endpoint }) => endpoint)
    node.handler = replica(node)
  }
  prepare?.(cluster)
  const client = cluster.client({ readFrom, endpoints: ['b:1', 'a:1', 'c:1'] })
  /** Makes gets that must succeed within `ms`, and returns the number of reads that each node received. */
  const read = async (count: number, ms = 50, options?: ReadOptions): Promise<number[]> => {
    for (const node of members) node.frames.length = 0
    const all = new Outcome(Promise.all(Array.from({ length: count }, () => client.get('k', options))))
    await clock.advance(ms)
    assert.ok(all.value, all.error?.message ?? 'the reads are still open')
    return members.map(({ requests }) => requests.filter(({ body }) => body.type === 'read').length)
  }
  await read(1, 50, warm)
  await read(1, 50, warm)
  return { cluster, client, clock, read, n1, n2, n3, n4 }
}

describe('readFrom', () => {
  it('rejects an unknown value', () => {
    assert.throws(() => new FakeCluster().client({ readFrom: 'all' as ReadFrom }), /readFrom must be/)
  })

  it('defaults to the leader, with no other connection', async () => {
    const { cluster, read } = await connected()
    assert.deepEqual(await read(8), [8, 0, 0, 0])
    assert.deepEqual(
      cluster.members.map(({ openStreams }) => openStreams),
      [1, 0, 0, 0],
    )
  })

  for (const consistency of ['linearizable', 'lease', 'stale'] as const)
    it(`spreads ${consistency} reads over all members`, async () => {
      const { read } = await connected('any', undefined, { consistency })
      assert.deepEqual(await read(8, 50, { consistency }), [2, 2, 2, 2])
    })

  it('sends queries about leases and users, and the search for the leader, to the leader', async () => {
    const { client, clock, read, n1 } = await connected('any')
    await read(0)
    for (let i = 0; i < 4; i++)
      new Outcome(Promise.all([client.leases(), client.accessControl(), client.connect()]))
    await clock.advance(20)
    assert.equal(n1.requests.length, 12)
  })

  it('falls back to the leader, and avoids a member that refuses for a while', async () => {
    const { clock, read, n2 } = await connected('any')
    n2.handler = n2.defaultHandler
    assert.deepEqual(await read(8, 10), [4, 2, 2, 2])
    n2.handler = replica(n2)
    assert.deepEqual(await read(6), [2, 0, 2, 2])
    await clock.advance(3000)
    assert.deepEqual(await read(8), [2, 2, 2, 2])
  })

  it('lets the leader decide about a revision that a member does not have yet', async () => {
    const { read, n2 } = await connected('any', undefined, { consistency: 'stale' })
    n2.handler = () => error('INVALID_ARGUMENT', { reason: 'FUTURE_REVISION' })
    for (let i = 0; i < 2; i++)
      assert.deepEqual(await read(8, 10, { consistency: 'stale', revision: 5 }), [4, 2, 2, 2])
  })

  it('falls back to the leader when a member is silent or dies', async () => {
    const { clock, read, n2, n3 } = await connected('any')
    n2.silent = true
    assert.deepEqual(await read(8, 420), [4, 2, 2, 2])
    n3.silent = true
    clock.after(5, () => n3.kill())
    assert.deepEqual(await read(6, 10), [4, 0, 2, 2])
    await clock.advance(5000)
    for (let i = 0; i < 2; i++) assert.deepEqual(await read(4), [2, 0, 0, 2])
  })

  it('does not mistake a hello that waited for a paused node for a slow network', async () => {
    const { clock, read, n3 } = await connected('any', (cluster) => (cluster.n3.helloMs = 900))
    await clock.advance(1000)
    assert.deepEqual(await read(8), [2, 2, 2, 2])
    await clock.advance(2000)
    n3.silent = true
    assert.deepEqual(await read(8, 420), [4, 2, 2, 2])
  })

  it('skips a node of another cluster, and a member without a leader', async () => {
    const { read } = await connected('any', ({ members }) => {
      members[2]!.clusterId = Buffer.from('other')
      members[3]!.leader = undefined
    })
    assert.deepEqual(await read(8), [4, 4, 0, 0])
  })

  it('does not accept data from a node that turns out to belong to another cluster', async () => {
    const { read, n2 } = await connected('any')
    n2.clusterId = Buffer.from('other')
    n2.announceLeader()
    assert.deepEqual(await read(8), [4, 2, 2, 2])
  })

  it('never reads from the old cluster after a restore', async () => {
    const { read, n1, n2, n3 } = await connected('any')
    for (const node of [n1, n2, n3]) {
      node.ancestors = [node.clusterId]
      node.clusterId = Buffer.from('restored')
      node.breakStreams()
    }
    assert.equal((await read(8, 3000))[3], 0)
    await read(1)
    assert.deepEqual(await read(6), [2, 2, 2, 0])
  })

  it('uses the nearest member, and notices when that changes', async () => {
    const { clock, read, n1, n3, n4 } = await connected('nearest', ({ members }) => {
      for (const [i, node] of members.entries()) node.pingMs = [30, 20, 10, 5][i]!
    })
    assert.deepEqual(await read(4), [0, 0, 0, 4])
    n4.pingMs = 40
    for (let i = 0; i < 3; i++) {
      await clock.advance(2000)
      assert.deepEqual(await read(4), [0, 0, 0, 4], 'one slow ping proves nothing')
    }
    assert.deepEqual(await read(4), [0, 0, 4, 0])
    n3.kill()
    assert.deepEqual(await read(4), [0, 4, 0, 0])
    n1.pingMs = 0
    await read(0, 2000)
    await read(1)
    assert.deepEqual(await read(4), [4, 0, 0, 0])
  })

  it('aborts reads on members and closes their connections on close', async () => {
    const { cluster, client, clock, n2 } = await connected('any')
    n2.silent = true
    const all = new Outcome(Promise.all([1, 2, 3, 4].map(() => client.get('k'))))
    await clock.advance(10)
    void client.close()
    await clock.advance(10)
    assert.match(String(all.error), /closed/)
    assert.ok(cluster.members.every(({ openStreams }) => openStreams === 0))
  })
})
