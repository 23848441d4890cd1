import assert from 'node:assert/strict'
import { it } from 'node:test'
import { startBalsa } from '../../../bench/clusters/balsa.ts'
import { BalsaClient } from '../../../src/index.ts'

/** Catches nodes that advertise their real listen address, which would let clients bypass the relays. */
it('a distant cluster has the requested latency to its clients', async () => {
  await using cluster = await startBalsa({ nodes: 2, delayMs: 30, basePort: 25_001 })
  await using client = new BalsaClient({ endpoints: [...cluster.endpoints] })
  const { nodes } = await client.status()
  assert.deepEqual(
    nodes.map(({ clientAddress }) => clientAddress),
    cluster.endpoints,
  )
  const begun = performance.now()
  await client.put('key', 'value')
  // One round trip between the client and the leader, and one between the leader and the other node.
  const ms = performance.now() - begun
  assert.ok(ms >= 118, `it took ${ms} ms`)
})
