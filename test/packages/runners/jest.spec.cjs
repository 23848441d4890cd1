const { BalsaClient } = require('balsa')
const { startTestCluster } = require('balsa/testing')
const failover = require('./failover.cjs')

let cluster
afterAll(() => cluster.stop())

test('a test cluster survives the loss of its leader', async () => {
  jest.useFakeTimers()
  cluster = await startTestCluster({ nodes: 3 })
  expect(cluster.client()).toBeInstanceOf(BalsaClient)
  expect(await failover(cluster)).toBe('London')
})
