import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Holding } from '../../src/wire/exchange/fast-writes.ts'
import { isPing, ServerFrameWriter } from '../../src/wire/exchange/frames.ts'
import { FakeCluster, type FakeNode, Outcome } from './support.ts'

const HOLDING: Holding = { term: 1, configuration: 0, rights: 0, quorum: 0 }

/** Makes the node report that it holds the write from its last request. */
function hold(node: FakeNode, holding: Holding): void {
  const writer = new ServerFrameWriter()
  writer.held(node.requests.at(-1)!.id, holding)
  node.sendRaw(writer.take())
}

describe("a client's fast write", () => {
  /** A client with open streams to all nodes, whose leader stops responding. */
  async function ready(): Promise<{ cluster: FakeCluster; put: (value?: Buffer) => Outcome<unknown> }> {
    const cluster = new FakeCluster()
    const client = cluster.client({ timeoutMs: 60_000 })
    const put = (value: Buffer = Buffer.from('v')) => new Outcome(client.put('k', value, { fast: true }))
    put()
    await cluster.clock.advance(20)
    cluster.n1.handler = () => undefined
    cluster.n2.handler = () => undefined
    cluster.n3.handler = () => undefined
    return { cluster, put }
  }

  it('completes once all three nodes hold it', async () => {
    const { cluster, put } = await ready()
    const { clock, n1, n2, n3 } = cluster
    const written = put()
    await clock.advance(5)
    hold(n2, HOLDING)
    hold(n3, HOLDING)
    await clock.advance(5)
    assert.equal(written.settled, false)
    hold(n1, { ...HOLDING, quorum: 3 })
    await clock.advance(5)
    assert.equal(written.settled, true)
  })

  it("does not make the leader look silent once it has returned the client's next ping", async () => {
    const { cluster, put } = await ready()
    const { clock, store, n1 } = cluster
    n1.pingMs = 60_000
    put(Buffer.alloc(200_000))
    await clock.advance(5)
    const [write, ping] = n1.requests.slice(-2)
    const writer = new ServerFrameWriter()
    writer.held(write!.id, { ...HOLDING, quorum: 3 })
    writer.pinged(ping!.id, true)
    n1.sendRaw(writer.take())
    n1.respond([write!.id, store.run(write!)])
    const { connects, openStreams } = n1
    await clock.advance(10_000)
    assert.deepEqual([isPing(ping!.body), n1.connects, n1.openStreams], [true, connects, openStreams])
  })

  it('is not completed by copies from an expired session', async () => {
    const { cluster, put } = await ready()
    const { clock, store, n1, n2, n3 } = cluster
    const written = put()
    await clock.advance(5)
    hold(n2, HOLDING)
    hold(n3, HOLDING)
    store.sessions.clear()
    n1.respond([n1.requests.at(-1)!.id, store.run(n1.requests.at(-1)!)])
    // The node opens a new session for the client, but does not respond to the write.
    n1.handler = (request) => (request.body.type === 'openSession' ? store.run(request) : undefined)
    await clock.advance(20)
    assert.equal(n1.commands.at(-1)!.sequence, 1)
    hold(n1, { ...HOLDING, quorum: 3 })
    await clock.advance(5)
    assert.equal(written.settled, false)
    n1.respond([n1.requests.at(-1)!.id, store.run(n1.requests.at(-1)!)])
    await clock.advance(5)
    assert.equal(written.settled, true)
  })
})
