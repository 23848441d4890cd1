import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { UnavailableError } from '../../src/common/errors.ts'
import { FakeCluster, Outcome, warmCluster } from './support.ts'

describe('following the leader', () => {
  it('starts at any node and follows its redirect', async () => {
    const cluster = new FakeCluster()
    cluster.elect(cluster.n3, 4)
    const client = cluster.client({}, () => 0.5)
    const put = new Outcome(client.put('k', 'v'))
    await cluster.clock.advance(50)
    assert.ok(put.value)
    assert.deepEqual(
      cluster.dials.map(({ endpoint }) => endpoint),
      ['b:1', 'c:1'],
    )
    assert.equal(cluster.n2.openStreams, 0)
    assert.equal(cluster.n3.openStreams, 1)
  })

  it('switches all calls immediately when the leader changes', async () => {
    const { cluster, clock, client, n1, n2 } = await warmCluster()
    cluster.elect(n2, 2)
    const puts = Array.from({ length: 50 }, (_, index) => new Outcome(client.put(`k${index}`, 'v')))
    await clock.advance(15)
    assert.ok(puts.every((put) => put.value))
    assert.deepEqual(
      cluster.dials.map(({ endpoint }) => endpoint),
      ['b:1'],
    )
    assert.equal(n1.frames.length, 1)
    assert.equal(n2.frames.length, 1)
    assert.equal(new Set(cluster.store.applied).size, 50)
  })

  it("prefers a configured endpoint known for the leader's ID over the advertised address", async () => {
    const { cluster, clock, client, n2 } = await warmCluster()
    // The client learns that n2 is at b:1.
    cluster.elect(n2, 2)
    void client.put('a', '')
    await clock.advance(20)
    cluster.elect(cluster.n1, 3)
    void client.put('b', '')
    await clock.advance(20)
    cluster.dials.length = 0
    cluster.elect(n2, 4, 'inside:1')
    const put = new Outcome(client.put('c', ''))
    await clock.advance(20)
    assert.ok(put.value)
    assert.deepEqual(
      cluster.dials.map(({ endpoint }) => endpoint),
      ['b:1'],
    )
  })

  it('uses the advertised address if it knows no endpoint for the ID', async () => {
    const cluster = new FakeCluster()
    const n4 = cluster.add('d:1', 'n4')
    cluster.elect(n4, 2)
    const put = new Outcome(cluster.client().put('k', 'v'))
    await cluster.clock.advance(20)
    assert.ok(put.value)
    assert.deepEqual(
      cluster.dials.map(({ endpoint }) => endpoint),
      ['a:1', 'd:1'],
    )
  })

  it('asks the follower to forward everything if neither is reachable', async () => {
    const cluster = new FakeCluster()
    cluster.nodes.delete('b:1')
    cluster.elect(cluster.n2, 2, 'inside:1')
    const client = cluster.client({ endpoints: ['a:1'] })
    const put = new Outcome(client.put('k', 'v'))
    await cluster.clock.advance(50)
    assert.ok(put.value)
    assert.deepEqual(
      cluster.dials.map(({ endpoint }) => endpoint),
      ['a:1', 'inside:1', 'a:1'],
    )
    assert.deepEqual(
      cluster.n1.hellos.map(({ forward }) => forward),
      [false, true],
    )
    assert.equal(cluster.n1.openStreams, 1)
    const again = new Outcome(client.get('k'))
    await cluster.clock.advance(20)
    assert.ok(again.value)
    assert.equal(cluster.dials.length, 3)
  })

  it('returns from a follower to the leader once it is reachable, and tries ever less often until then', async () => {
    const cluster = new FakeCluster()
    cluster.nodes.delete('b:1')
    cluster.elect(cluster.n2, 2, 'inside:1')
    const client = cluster.client({ endpoints: ['a:1'] })
    const writeFor = async (seconds: number): Promise<void> => {
      for (let i = 0; i < seconds; i++) {
        const put = new Outcome(client.put('k', 'v'))
        await cluster.clock.advance(1000)
        assert.ok(put.value)
      }
    }
    await writeFor(40)
    assert.equal(cluster.dials.filter(({ endpoint }) => endpoint === 'inside:1').length, 4)
    cluster.nodes.set('inside:1', cluster.n2)
    await writeFor(30)
    assert.deepEqual([cluster.n1.openStreams, cluster.n2.hellos.at(-1)?.forward], [0, false])
  })

  it('does not mistake the forwarding endpoint for the leader’s', async () => {
    const cluster = new FakeCluster()
    const { clock, n1, n2 } = cluster
    cluster.nodes.delete('b:1')
    cluster.elect(n2, 2, 'inside:1')
    const client = cluster.client({ endpoints: ['a:1', 'c:1'] })
    void client.put('k', 'v')
    await clock.advance(50)
    cluster.dials.length = 0
    n1.breakStreams()
    await clock.advance(300)
    const put = new Outcome(client.put('k', 'w'))
    await clock.advance(50)
    assert.ok(put.value)
    assert.deepEqual(
      cluster.dials.map(({ endpoint }) => endpoint),
      ['c:1', 'inside:1', 'a:1', 'c:1'],
    )
  })

  it('does not use a node with a different protocol version', async () => {
    const cluster = new FakeCluster()
    cluster.n1.protocol = 2
    const put = new Outcome(cluster.client({ endpoints: ['a:1'], timeoutMs: 300 }).put('k', 'v'))
    await cluster.clock.advance(310)
    assert.ok(put.error instanceof UnavailableError)
    assert.match(put.error.message, /a different protocol version/)
    assert.equal(cluster.n1.requests.length, 0)
  })

  it('tries its other endpoints before requesting forwarding', async () => {
    const cluster = new FakeCluster()
    cluster.elect(cluster.n3, 2, 'inside:1')
    const put = new Outcome(cluster.client().put('k', 'v'))
    await cluster.clock.advance(50)
    assert.ok(put.value)
    assert.deepEqual(
      cluster.dials.map(({ endpoint }) => endpoint),
      ['a:1', 'inside:1', 'b:1', 'c:1'],
    )
    assert.equal(cluster.n3.openStreams, 1)
  })

  it('does not loop between nodes that redirect to each other', async () => {
    const { clock, client, cluster, n1, n2, n3 } = await warmCluster(1000)
    n1.leader = { id: 'n2', clientAddress: 'b:1', term: 2 }
    n2.leader = { id: 'n1', clientAddress: 'a:1', term: 2 }
    n3.leader = undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(1100)
    assert.ok(put.error instanceof UnavailableError)
    assert.ok(cluster.dials.length < 80, `${cluster.dials.length} connections`)
  })

  it('ignores a deposed leader while it knows of a newer term', async () => {
    const cluster = new FakeCluster()
    const { n1, n2, n3 } = cluster
    // n1 knows that n3 leads term 5, but n3's address is unreachable. n2 still considers itself the leader.
    n1.leader = { id: 'n3', clientAddress: 'inside:1', term: 5 }
    n2.leader = { id: 'n2', clientAddress: 'b:1', term: 4 }
    n3.leader = { id: 'n3', clientAddress: 'inside:1', term: 5 }
    const put = new Outcome(cluster.client().put('k', 'v'))
    await cluster.clock.advance(50)
    assert.ok(put.value)
    assert.equal(n2.requests.length, 0)
    assert.deepEqual(
      cluster.dials.map(({ endpoint }) => endpoint),
      ['a:1', 'inside:1', 'b:1', 'c:1'],
    )
  })

  it('reconnects immediately to a proxy that ended the stream, if the nodes themselves are unreachable', async () => {
    const cluster = new FakeCluster()
    cluster.n1.knownMembers = ['inside:1', 'inside:2']
    const client = cluster.client({ endpoints: ['a:1'] })
    const before = new Outcome(client.put('k', 'v'))
    await cluster.clock.advance(20)
    assert.ok(before.value)
    cluster.n1.breakStreams()
    const put = new Outcome(client.put('k', 'w'))
    await cluster.clock.advance(20)
    assert.ok(put.value)
  })

  it('skips a node from another cluster', async () => {
    const { cluster, clock, client, n1, n2, n3 } = await warmCluster(1000)
    n2.clusterId = Buffer.from('another')
    n1.kill()
    n3.up = false
    n2.leader = { id: 'n2', clientAddress: 'b:1', term: 9 }
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(1100)
    assert.ok(put.error instanceof UnavailableError)
    assert.equal(n2.requests.length, 0)
    assert.ok(cluster.dials.some(({ endpoint }) => endpoint === 'b:1'))
  })
})
