import { startTestCluster } from 'balsa/testing'
import { expect, onTestFinished, test, vi } from 'vitest'
import failover from './failover.cjs'

test('a test cluster survives the loss of its leader', async () => {
  vi.useFakeTimers()
  const cluster = await startTestCluster({ nodes: 3 })
  onTestFinished(() => cluster.stop())
  expect(await failover(cluster)).toBe('London')
})
