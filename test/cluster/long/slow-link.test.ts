import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { Relay } from '../../../src/tools/chaos/index.ts'
import { BalsaClient } from '../../../src/index.ts'
import { TestCluster } from '../../support/cluster.ts'

/** Takes over three seconds on a 1 Mbit/s link. A client gives up on a node that is silent for two. */
const VALUE = Buffer.alloc(400 * 1024, 'x')

describe('a client behind a slow link', () => {
  let cluster: TestCluster
  let relay: Relay

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1 })
    const port = Number(cluster.nodes[0]!.clientAddress.split(':')[1])
    relay = await Relay.listen({ nodes: new Map([['client', 1] as const, ['node', port] as const]) })
    relay.setFaults({ cuts: [], slow: { client: { delayMs: 20, lossRate: 0, mbitPerSecond: 1 } } })
  })
  after(async () => {
    await relay.close()
    await cluster[Symbol.asyncDispose]()
  })

  it('completes a write that the link can carry within the deadline, and proposes it once', async () => {
    const near = cluster.client()
    await near.put('large', VALUE)
    const before = await near.status()
    const far = new BalsaClient({ endpoints: [relay.address('client', 'node')], timeoutMs: 30_000 })
    try {
      const [put, got] = await Promise.all([far.put('other', VALUE), far.get('large')])
      assert.equal(got?.value.length, VALUE.length)
      assert.ok(put.revision > got.modRevision)
      const { nodes } = await near.status()
      // The write, the opening of its session, and one timestamp per second.
      const entries = nodes[0]!.lastIndex! - before.nodes[0]!.lastIndex!
      assert.ok(entries < 12, `${entries} entries`)
      assert.equal((await near.get('other'))?.version, 1)
    } finally {
      await far.close()
    }
  })
})
