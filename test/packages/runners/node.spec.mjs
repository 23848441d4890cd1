import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startTestCluster } from 'balsa/testing'
import failover from './failover.cjs'

test('a test cluster survives the loss of its leader', async (t) => {
  t.mock.timers.enable()
  const cluster = await startTestCluster({ nodes: 3 })
  t.after(() => cluster.stop())
  assert.equal(await failover(cluster), 'London')
})

test('a cluster that is never stopped lets the process exit', async () => {
  const { endpoints } = await startTestCluster()
  assert.equal(endpoints.length, 1)
})
