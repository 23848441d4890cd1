import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { LockStore } from '../../../src/api/balsa/locks/store.ts'
import { Staleness } from '../../../src/replica/lifecycle/staleness.ts'
import { allFeatures, LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { LocksClient, queued } from '../support/locks-client.ts'

describe('a waiting call of the Locks service', () => {
  for (const end of ['stop', 'kill'] as const) {
    it(`keeps its place with gRPC's retry policy after a ${end} of its node`, async () => {
      await using cluster = await LiveCluster.start(temporaryDirectory(), 3, end)
      const { addresses, client, nodes } = cluster
      await allFeatures(nodes)
      using grpc = new LocksClient(addresses)
      const holder = await client.lock('lock', { ttlMs: 60_000 })
      const request = { name: 'lock', lease: await grpc.grant() }
      const locking = grpc.call('Lock', request)
      await queued(client, 'lock', 2)
      const starting = grpc.call('StartJob', {
        id: 'job',
        lock: 'lock',
        rememberMs: 86_400_000,
        lease: await grpc.grant(),
      })
      const tokens = await queued(client, 'lock', 3)
      await nodes[0]![end]()
      await holder.release()
      assert.equal((await locking).token, tokens[1])
      await grpc.call('Unlock', request)
      const { attempt, handle, token } = await starting
      assert.deepEqual([attempt, token], [1, tokens[2]])
      assert.deepEqual(await grpc.call('FinishJob', { handle, succeeded: true }), { held: true })
    })
  }

  it('is sent elsewhere by a node that has no leader, even before that node is stale', async (t) => {
    // A stale node ends its waits too, but with a short election timeout that comes seconds later.
    t.mock.method(Staleness.prototype, 'update', () => {})
    await using cluster = await LiveCluster.start(temporaryDirectory(), 2, 'leaderless')
    const { mock } = t.mock.method(LockStore.prototype, 'supervise')
    using grpc = new LocksClient(cluster.addresses.slice(0, 1))
    await grpc.call('Lock', { name: 'lock', lease: await grpc.grant() })
    const waiting = grpc.call(
      'Lock',
      { name: 'lock', lease: await grpc.grant() },
      AbortSignal.timeout(30_000),
    )
    await until('the wait', () => mock.callCount() > 0)
    await cluster.nodes[1]!.kill()
    assert.deepEqual(await waiting, { error: 'UNAVAILABLE' })
  })
})
