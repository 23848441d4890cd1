import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import type { StateMachine } from '../../src/kv/types.ts'
import { configurationOf } from '../../src/raft/configuration.ts'
import { ServingGuard } from '../../src/replica/peers/serving-guard.ts'
import { LiveCluster, peersOf, launchMember } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const KEY = btoa('key')

function post(address: string, path: string, body: object): Promise<Response> {
  const origin = path.startsWith('/console') && { origin: `http://${address}` }
  const headers = { ...origin, 'content-type': 'application/json' }
  return fetch(`http://${address}${path}`, { method: 'POST', headers, body: JSON.stringify(body) })
}

/** Asserts that every way of reading a node's own state fails with a retryable error. */
async function assertRefuses(address: string, why: RegExp): Promise<void> {
  const [range, login, watch, page] = await Promise.all([
    post(address, '/v3/kv/range', { key: KEY, serializable: true }),
    post(address, '/v3/auth/authenticate', { name: 'root', password: 'secret' }),
    post(address, '/v3/watch', { create_request: { key: KEY } }),
    post(address, '/console/api/session', {}),
  ])
  assert.deepEqual(
    [range, login, page].map(({ status }) => status),
    [503, 503, 503],
  )
  // After `no leader`, etcd's client would not resume the watch at another node.
  assert.match(await watch.text(), /"code":14,"message":"etcdserver: server stopped"/)
  assert.match(await page.text(), why)
}

describe("a node's own state", { concurrency: true }, () => {
  it('is not served before the node has any', async () => {
    const member = { id: 'n1', dir: temporaryDirectory(), peers: await peersOf(3), clusterName: 'empty' }
    await using node = await launchMember(member)
    await assertRefuses(node.clientAddress, /does not have the cluster's data yet/)
    await using client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 300 })
    // A call that times out while it waits for the node's response can only say that there is no leader.
    let message = ''
    await until('a response', async () => {
      const count = client.count({ prefix: '' }, { consistency: 'stale' })
      await assert.rejects(count, (error: Error) => (message = error.message) !== '')
      return !message.includes('does not know of a leader')
    })
    assert.match(message, /does not have the cluster's data/)
  })

  it('is not served after the node is removed, and its watches end', async () => {
    await using cluster = await LiveCluster.start(join(temporaryDirectory(), 'nodes'), 3, 'shrinking')
    const { client } = cluster
    await client.put('key', 'value')
    const { leader, nodes } = await client.status()
    const { id, clientAddress } = nodes.find(({ id }) => id !== leader)!
    const watch = await post(clientAddress, '/v3/watch', { create_request: { key: KEY } })
    await until('the removal', () => client.changeMembers([{ action: 'remove', id }]).catch(() => undefined))
    assert.match(await watch.text(), /"created":true[^]*server stopped/)
    await assertRefuses(clientAddress, /is not a member/)
  })

  it("is served from a founder's new disk only once it has caught up", () => {
    const initial = configurationOf(['n1', 'n2', 'n3'])
    const machine = { applied: { index: 5 } }
    const standing = new ServingGuard({
      id: 'n1',
      incarnation: 7,
      initial,
      state: { machine: machine as StateMachine },
    })
    standing.connected('n2', 900)
    assert.equal(standing.refusal?.code, 'UNAVAILABLE')
    machine.applied.index = 900
    standing.connected('n3', 1000)
    assert.equal(standing.refusal, undefined)
  })

  it('is served even if a lagging peer does not know the node yet', () => {
    const state = { machine: { applied: { index: 5 } } as StateMachine }
    const standing = new ServingGuard({
      id: 'n1',
      incarnation: 7,
      initial: configurationOf(['n1', 'n2', 'n3']),
      state,
    })
    standing.leaderChanged('n2')
    standing.rejected('n3')
    assert.equal(standing.refusal, undefined)
    standing.rejected('n2')
    assert.notEqual(standing.refusal, undefined)
  })
})
