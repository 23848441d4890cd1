import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { allFeatures, LiveCluster, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const MIB = 1024 * 1024

/** Puts values of one size in a transaction, through the JSON gateway. Resolves to the error, if there is one. */
async function putAll(
  { clientAddress }: LiveNode,
  count: number,
  bytes: number,
): Promise<string | undefined> {
  const success = Array.from({ length: count }, (_, i) => ({
    request_put: { key: btoa(`k${i}`), value: btoa('v'.repeat(bytes)) },
  }))
  const response = await fetch(`http://${clientAddress}/v3/kv/txn`, {
    method: 'POST',
    body: JSON.stringify({ success }),
  })
  return ((await response.json()) as { message?: string }).message
}

describe('request limits', () => {
  it("default to etcd's in the etcd API", async () => {
    await using usual = await startLiveNode()
    await using raised = await startLiveNode({ maxRequestBytes: '6MiB', maxTxnOps: '200' })
    for (const node of [usual, raised]) await allFeatures([node])
    assert.match((await putAll(usual, 2, MIB))!, /request is too large/)
    assert.match((await putAll(usual, 129, 1))!, /too many operations/)
    assert.equal(await putAll(raised, 1, 5 * MIB), undefined)
    assert.equal(await putAll(raised, 200, 1), undefined)
    assert.match((await putAll(raised, 7, MIB))!, /request is too large/)
    assert.match((await putAll(raised, 201, 1))!, /too many operations/)
  })

  it('allow the largest documented value, with a long key', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 2, 'large', {
      maxValueBytes: '12MiB',
      electionMs: '1500',
    })
    const limits = { maxValueBytes: 12 * MIB, maxRequestBytes: 13 * MIB }
    await using client = new BalsaClient({ endpoints: cluster.addresses, limits, timeoutMs: 60_000 })
    const key = 'k'.repeat(60_000)
    await client.put(key, Buffer.alloc(12 * MIB))
    assert.equal((await client.get(key))?.value.length, 12 * MIB)
  })
})
