import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TestCluster } from '../support/cluster.ts'
import { Writer } from './support/writer.ts'

describe('kill -9', () => {
  it('of the leader under write load: every acknowledged write is applied exactly once', async () => {
    await using cluster = await TestCluster.start()
    const writer = new Writer(cluster.client(), { prefix: 'w', inFlight: 32 })
    await writer.more(200)
    for (let round = 0; round < 2; round++) {
      const term = await cluster.term()
      const leader = await cluster.leader()
      await leader.kill()
      await cluster.leader(term)
      await writer.more(200)
      leader.start()
      await cluster.restarted(leader)
      await writer.more(200)
    }
    await writer.stop()
    assert.deepEqual(writer.failed, [], 'the client finds the new leader by itself')
    assert.deepEqual(writer.unknown, [], 'a retry within a session tells what became of the write')
    await cluster.converged()
    await writer.verify(cluster.client())
  })
})
