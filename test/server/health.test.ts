import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ReplicaView } from '../../src/replica/replica.ts'
import { NodeHealth } from '../../src/server/health.ts'
import { healthClient } from '../requests/support/plain-client.ts'
import { testServer } from '../rpc/support.ts'
import { ManualClock } from '../support/manual-clock.ts'

describe('a node', () => {
  const view = { id: 'n1', leader: 'n2', term: 3, toReplay: 5, peers: [] as ReplicaView['peers'] }

  it('is not healthy before the log is applied or while it is stopping', async () => {
    const clock = new ManualClock()
    const now = { ...view }
    const health = new NodeHealth(() => now as ReplicaView, clock)
    const server = testServer()
    health.addTo(server)
    const client = healthClient(`127.0.0.1:${await server.listen('127.0.0.1', 0)}`)
    const grpc = async (service: string) => (await client.call('check', { service }))['status']
    try {
      assert.equal(health.isReady, false)
      assert.equal(health.ready().at(2)?.words, '5 log entries left to apply')
      assert.deepEqual([await grpc(''), await grpc('balsa.v1.Kv')], ['SERVING', 'NOT_SERVING'])
      now.toReplay = 0
      assert.equal(health.isReady, true)
      assert.equal(await grpc('balsa.v1.Kv'), 'SERVING')
      health.stopping()
      assert.deepEqual([await grpc(''), await grpc('balsa.v1.Kv')], ['SERVING', 'NOT_SERVING'])
      health.stopped()
      assert.equal(await grpc(''), 'NOT_SERVING')
      assert.equal(health.live()[0]?.passed, false)
    } finally {
      client.close()
      server.destroy()
    }
  })
})
