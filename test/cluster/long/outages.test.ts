import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaError } from '../../../src/index.ts'
import { TestCluster } from '../../support/cluster.ts'

describe('kill -9', () => {
  it('of the leader is detected through its connections, without waiting for an election timeout', async () => {
    await using cluster = await TestCluster.start({ electionMs: 2500 })
    const client = cluster.client()
    const leader = await cluster.leader()
    await client.put('before', '1')
    await leader.kill()
    const begun = performance.now()
    await client.put('after', '2')
    const took = performance.now() - begun
    assert.ok(took < 2000, `${took} ms without service, with election time-outs of 2.5 to 5 s`)
  })

  it('of all nodes costs no election timeout either: restarting nodes campaign in turn', async () => {
    const begun = performance.now()
    await using cluster = await TestCluster.start({ electionMs: 20_000 })
    const client = cluster.client()
    await client.put('before', '1')
    await Promise.all(cluster.nodes.map((node) => node.kill()))
    for (const node of cluster.nodes) node.start()
    assert.equal((await client.get('before'))?.text(), '1')
    const took = performance.now() - begun
    assert.ok(took < 20_000, `${took} ms for two starts, with election time-outs of 20 to 40 s`)
  })

  it('of two out of three: clear errors within the deadline, stale reads on request, and recovery', async () => {
    await using cluster = await TestCluster.start()
    const client = cluster.client()
    await client.put('kept', 'value')
    await cluster.converged()
    const [survivor, ...others] = cluster.nodes
    await Promise.all(others.map((node) => node.kill()))
    const alone = cluster.client({ nodes: [survivor!] })

    const failsInTime = async (
      call: () => Promise<unknown>,
      codes: readonly string[],
    ): Promise<BalsaError> => {
      const begun = performance.now()
      const error: unknown = await call().then(
        () => assert.fail('it succeeded without a majority'),
        (reason: unknown) => reason,
      )
      const took = performance.now() - begun
      assert.ok(took < 2500, `it took ${took} ms, with a deadline of 1500`)
      assert.ok(error instanceof BalsaError && codes.includes(error.code), String(error))
      return error
    }
    await failsInTime(
      () => alone.put('new', 'x', { timeoutMs: 1500 }),
      ['OUTCOME_UNKNOWN', 'UNAVAILABLE', 'TIMEOUT'],
    )
    const read = await failsInTime(() => alone.get('kept', { timeoutMs: 1500 }), ['UNAVAILABLE', 'TIMEOUT'])
    assert.match(read.message, /leader|majority|answer/, 'it says why')
    assert.equal((await alone.get('kept', { consistency: 'stale' }))?.text(), 'value')

    for (const node of others) node.start()
    await cluster.leader()
    assert.equal((await client.get('kept'))?.text(), 'value')
    await client.put('again', 'writable')
  })
})
