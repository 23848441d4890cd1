import assert from 'node:assert/strict'
import { it } from 'node:test'
import { RestoredError } from '../../src/common/errors.ts'
import { BalsaSource } from '../../src/standby/balsa-source.ts'
import { NO_BYTES } from '../../src/wire/encoding/protobuf.ts'
import { FakeCluster, Outcome, warmCluster } from '../client/support.ts'

it('a source takes no times from a cluster that was restored in its place', async () => {
  const { cluster, clock, client } = await warmCluster()
  const source = new BalsaSource(client, NO_BYTES, clock)
  const before = new Outcome(source.times(1))
  await clock.advance(50)
  assert.deepEqual(before.value, [])

  const restored = new FakeCluster(clock)
  const ids = { clusterId: Buffer.from('restored'), ancestors: [cluster.n1.clusterId] }
  for (const node of restored.members) Object.assign(node, ids)
  for (const node of cluster.members) node.kill()
  for (const [endpoint, node] of restored.nodes) cluster.nodes.set(endpoint, node)
  const after = new Outcome(source.times(1))
  await clock.advance(500)
  assert.ok(after.error instanceof RestoredError, String(after.error))
})
