import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { checkHealth, HealthService } from '../../src/client/admin/health.ts'
import { LiveCluster, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const LONG = '600000'

describe('a node that is asked to stop', () => {
  it('is not ready, but keeps serving as leader until the drain period ends or it is asked again', async () => {
    const settings = { drainMs: LONG, electionMs: '2000' }
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'draining', settings)
    const leaderOf = async () => (await cluster.client.status()).leader
    const leader = (await leaderOf())!
    const node = cluster.nodes[Number(leader.slice(1)) - 1]!
    const ended = node.stop()
    const health = (service: string) => checkHealth(node.clientAddress, service, 2000)
    assert.equal(await health(HealthService.Kv), 'NOT_SERVING')
    assert.equal(await health(HealthService.Node), 'SERVING', 'nobody is to kill it')
    // Load balancers keep sending it new clients for a while.
    await using late = new BalsaClient({ endpoints: [node.clientAddress] })
    await late.put('a', 'b')
    assert.equal(await leaderOf(), leader)
    await Promise.all([node.stop(), ended])
    await cluster.client.put('a', 'c')
    assert.notEqual(await leaderOf(), leader)
    for (const each of cluster.nodes) void each.stop()
  })

  it('stops by itself when the drain period ends', async () => {
    const node = await startLiveNode({ drainMs: '300' })
    const began = performance.now()
    await node.stop()
    assert.ok(performance.now() - began > 290)
  })
})

describe('the probe address', () => {
  it('serves only the HTTP endpoints, without TLS', async () => {
    const dir = temporaryDirectory()
    const node = await startLiveNode({ data: dir, healthListen: '127.0.0.1:0', drainMs: LONG })
    const ask = (path: string, more?: RequestInit) => fetch(`http://${node.healthAddress}${path}`, more)
    await until('it to be ready', async () => (await ask('/readyz')).status === 200)
    assert.equal((await ask('/livez')).status, 200)
    assert.match(await (await ask('/metrics')).text(), /^balsa_/m)
    const other = await ask('/v3/kv/range', { method: 'POST', body: '{"key":"AA=="}' })
    assert.deepEqual(
      [other.status, await other.text()],
      [404, 'Not found. This port serves /livez, /readyz, /metrics.\n'],
    )
    const ended = node.stop()
    assert.deepEqual([(await ask('/readyz')).status, (await ask('/livez')).status], [503, 200])
    void node.stop()
    await ended
    await assert.rejects(ask('/livez'))
  })

  it('is rejected if another program is using it', async () => {
    await using node = await startLiveNode({ healthListen: '127.0.0.1:0' })
    const again = startLiveNode({ healthListen: node.healthAddress! })
    await assert.rejects(again, /Cannot listen on .* choose another port with --health-listen/)
  })
})
