import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TestCluster } from '../../support/cluster.ts'
import { Writer } from '../support/writer.ts'

describe('kill -9', () => {
  it('of a node repeatedly, at any point during startup: it resumes where it left off', async () => {
    await using cluster = await TestCluster.start()
    const writer = new Writer(cluster.client(), { prefix: 's', inFlight: 8 })
    const [victim] = cluster.nodes
    for (let round = 0; round < 8; round++) {
      await writer.more(20)
      await victim!.kill()
      victim!.start()
      await new Promise((resolve) => setTimeout(resolve, 60 * round))
    }
    await writer.stop()
    await cluster.converged()
    await writer.verify(cluster.client())
    assert.ok(!victim!.log.includes('damaged'), victim!.log)
  })

  it('of all three simultaneously: every acknowledged write survives, including empty values', async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client()
    await client.put('first', '')
    const writer = new Writer(cluster.client({ timeoutMs: 20_000 }), { prefix: 'all', inFlight: 16 })
    await writer.more(300)
    await Promise.all(cluster.nodes.map((node) => node.kill()))
    for (const node of cluster.nodes) node.start()
    await writer.more(100)
    await writer.stop()
    assert.equal((await client.get('first'))?.value.length, 0)
    await cluster.converged()
    await writer.verify(client)
  })
})
