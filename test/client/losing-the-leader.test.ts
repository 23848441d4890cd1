import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { FakeCluster, Outcome, result, warmCluster } from './support.ts'

describe('losing the leader', () => {
  it('reconnects immediately if there is only one endpoint', async () => {
    const cluster = new FakeCluster()
    const { clock, n1 } = cluster
    const client = cluster.client({ endpoints: ['a:1'] })
    void client.put('warm', 'up')
    await clock.advance(20)
    n1.breakStreams()
    const put = new Outcome(client.put('k', 'v'))
    // The hello, a new session and the put.
    await clock.advance(7)
    assert.ok(put.value)
  })

  it('sends the same (session, sequence) again, and the write is applied once', async () => {
    const { cluster, clock, client, n1, n2 } = await warmCluster()
    // n1 applies the write, and dies before responding.
    n1.handler = (request) => void cluster.store.run(request)
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(3)
    n1.kill()
    cluster.elect(n2, 2)
    await clock.advance(1000)
    assert.deepEqual(put.value, { revision: 2 })
    const [first] = n1.commands
    const [second] = n2.commands
    assert.deepEqual([second!.session, second!.sequence], [first!.session, first!.sequence])
    assert.deepEqual(cluster.store.applied, ['101/2'])
  })

  it('recovers soon after an election ends', async () => {
    const { cluster, clock, client, n1, n2 } = await warmCluster()
    n1.kill()
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(1500)
    assert.equal(put.settled, false)
    cluster.elect(n2, 2)
    await clock.advance(520)
    assert.ok(put.value)
  })

  it('resends many calls in their original order', async () => {
    const { cluster, clock, client, n1, n2 } = await warmCluster()
    n1.handler = () => undefined
    const first = Array.from({ length: 5 }, (_, index) => new Outcome(client.put(`a${index}`, 'v')))
    await clock.advance(3)
    const second = Array.from({ length: 5 }, (_, index) => new Outcome(client.put(`b${index}`, 'v')))
    n1.kill()
    cluster.elect(n2, 2)
    await clock.advance(1000)
    assert.ok([...first, ...second].every((put) => put.value))
    assert.deepEqual(
      n2.commands.map(({ session, sequence }) => `${session}/${sequence}`),
      ['101/2', '101/3', '101/4', '101/5', '101/6', '102/1', '102/2', '102/3', '102/4', '102/5'],
    )
  })

  it('detects a stopped leader, tries other nodes, and resends', async () => {
    const { cluster, clock, client, n1, n2 } = await warmCluster()
    n1.silent = true
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(900)
    cluster.elect(n2, 2)
    await clock.advance(700)
    assert.deepEqual(put.value, { revision: 2 })
    assert.equal(n1.openStreams, 0)
    assert.deepEqual(cluster.store.applied, ['101/2'])
  })

  it('does not return to the stopped leader while others still report it as leader', async () => {
    const { cluster, clock, client, n1, n2 } = await warmCluster()
    n1.silent = true
    const connects = n1.connects
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(1700)
    assert.equal(n1.connects, connects)
    cluster.elect(n2, 2)
    await clock.advance(520)
    assert.ok(put.value)
  })

  for (const [what, electedAfter] of [
    ['is quick', 600],
    ['takes as long as between data centres', 3700],
  ] as const) {
    it(`is served within 300 ms of a new leader's election when the old one ${what}`, async () => {
      const { cluster, clock, client, n1, n2 } = await warmCluster(10_000)
      n1.silent = true
      for (const node of cluster.members) node.forwardsSilence = true
      const put = new Outcome(client.put('k', 'v'))
      await clock.advance(electedAfter)
      assert.equal(put.settled, false)
      cluster.elect(n2, 2)
      for (const node of cluster.members) if (!node.silent) node.announceLeader()
      await clock.advance(300)
      assert.deepEqual(put.value, { revision: 2 })
    })
  }

  it('opens a session although a second node goes quiet while the first has the request', async () => {
    const cluster = new FakeCluster()
    const { clock, n1, n2, n3 } = cluster
    n1.handler = n2.handler = () => undefined
    n2.leader = n3.leader = undefined
    const client = cluster.client({ timeoutMs: 10_000 })
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(600)
    const get = new Outcome(client.get('k', { consistency: 'stale' }))
    await clock.advance(600)
    assert.equal(n2.requests.length, 1)
    cluster.elect(n3, 2)
    n3.announceLeader()
    await clock.advance(4000)
    assert.deepEqual([put.settled, put.error, get.settled], [true, undefined, true])
  })

  it('returns to a leader that was only stalled, and sends it nothing twice', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const first = new Outcome(client.put('k', 'v'))
    await clock.advance(1500)
    const second = new Outcome(client.put('k', 'w'))
    await clock.advance(100)
    assert.equal(n1.requests.length, 1, 'nothing more goes to a suspect')
    n1.handler = n1.defaultHandler
    const [request] = n1.requests
    n1.respond([request!.id, n1.serve(request!)])
    await clock.advance(10)
    assert.deepEqual([first.value, second.value], [{ revision: 2 }, { revision: 3 }])
    assert.equal(
      cluster.members.reduce((sum, node) => sum + node.commands.length, 0),
      2,
    )
  })

  it('learns of a new leader from a connected follower, without polling', async () => {
    const { cluster, clock, client, n1, n2 } = await warmCluster(20_000)
    n1.kill()
    cluster.elect(undefined, 1)
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(5000)
    cluster.elect(n2, 2)
    for (const node of cluster.members) node.announceLeader()
    await clock.advance(10)
    assert.deepEqual(put.value, { revision: 2 })
  })

  it('goes through another node when only this client cannot reach the leader', async () => {
    const { clock, client, n1, n2, n3 } = await warmCluster()
    n1.silent = true
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(3500)
    assert.deepEqual(put.value, { revision: 2 })
    const passedOn = [...n2.hellos, ...n3.hellos].filter(({ forward }) => forward)
    assert.equal(passedOn.length, 1)
    const next = new Outcome(client.put('k', 'w'))
    await clock.advance(10)
    assert.deepEqual(next.value, { revision: 3 })
  })

  it('blames the leader, not the forwarding node, when forwarding fails', async () => {
    const { cluster, clock, client, n1, n2, n3 } = await warmCluster(20_000)
    n1.silent = true
    const greet = [n2, n3]
    for (const node of greet) node.forwardsSilence = true
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(5000)
    assert.ok(greet.some(({ hellos }) => hellos.some(({ forward }) => forward)))
    cluster.elect(n2, 2)
    await clock.advance(1600)
    assert.deepEqual(put.value, { revision: 2 })
  })

  it('does not suspect a node that is slow but responsive', async () => {
    const { clock, client, n1 } = await warmCluster(10_000)
    n1.handler = () => undefined
    const puts = Array.from({ length: 5 }, (_, index) => new Outcome(client.put(`k${index}`, 'v')))
    for (const { id } of (await clock.advance(5), n1.requests)) {
      await clock.advance(900)
      n1.respond([id, result({ revision: 1, succeeded: true })])
    }
    await clock.advance(10)
    assert.ok(puts.every((put) => put.value))
    assert.equal(n1.requests.length, 5)
  })

  it('does not suspect a node after a long idle period', async () => {
    const { cluster, clock, client } = await warmCluster()
    await clock.advance(30_000)
    const get = new Outcome(client.get('warm'))
    await clock.advance(10)
    assert.ok(get.value)
    assert.equal(cluster.dials.length, 0)
  })

  it('accepts a response that has already arrived, even if this process was stalled', async () => {
    const { clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(5)
    // The liveness check fires (a second after the request was sent) in the same turn as the response is read.
    const { id } = n1.requests[0]!
    clock.after(995, () => clock.soon(() => n1.respondNow([id, result({ revision: 3, succeeded: true })])))
    await clock.advance(1010)
    assert.deepEqual(put.value, { revision: 3 })
    assert.equal(n1.openStreams, 1)
  })

  it('treats a malformed frame as a broken connection', async () => {
    const { clock, client, n1 } = await warmCluster()
    n1.handler = () => undefined
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(5)
    n1.handler = n1.defaultHandler
    n1.sendRaw(Buffer.from([0x12, 0xff]))
    await clock.advance(1000)
    assert.deepEqual(put.value, { revision: 2 })
  })

  it('treats a response of the wrong type as a broken connection', async () => {
    const { clock, client, n1 } = await warmCluster()
    let wrong = true
    n1.handler = (request) => {
      if (!wrong) return n1.serve(request)
      wrong = false
      return result({ revision: 1 })
    }
    const get = new Outcome(client.get('warm'))
    await clock.advance(1000)
    assert.equal(get.value?.text(), 'up')
  })
})

describe('a node that is merely slow', () => {
  it('receives each request once, and one session, however long it takes', async () => {
    const cluster = new FakeCluster()
    const { clock, n1 } = cluster
    for (const node of cluster.members) node.sendsKeepalives = true
    // Each write to its disk takes 2.5 seconds.
    n1.handler = (request) => {
      clock.after(2500, () => n1.respond([request.id, n1.serve(request)]))
      return undefined
    }
    const put = new Outcome(cluster.client({ timeoutMs: 20_000 }).put('k', 'v'))
    await clock.advance(5100)
    assert.deepEqual(put.value, { revision: 1 })
    assert.equal(n1.requests.length, 2)
    assert.equal(n1.connects, 1)
  })

  it('is not abandoned while a response is still arriving', async () => {
    const { clock, client, n1 } = await warmCluster(20_000)
    n1.handler = () => undefined
    const get = new Outcome(client.get('warm'))
    for (let i = 0; i < 40; i++) {
      await clock.advance(250)
      n1.sendPartialFrame()
    }
    const [request] = n1.requests
    n1.respond([request!.id, n1.serve(request!)])
    await clock.advance(5)
    assert.equal(get.value?.text(), 'up')
    assert.equal(n1.requests.length, 1)
  })

  it('gets more time on each attempt, until it responds', async () => {
    const cluster = new FakeCluster()
    for (const node of cluster.members) node.helloMs = 3000
    const client = cluster.client({ timeoutMs: 60_000 })
    const put = new Outcome(client.put('k', 'v'))
    await cluster.clock.advance(40_000)
    assert.deepEqual(put.value, { revision: 1 })
  })
})
