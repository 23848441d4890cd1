import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { BalsaClient } from '../../src/client/client.ts'
import type { ClusterStatus } from '../../src/client/admin/status.ts'
import type { ClusterOverview } from '../../src/console/cluster/messages.ts'
import { formatBytes } from '../../src/common/format.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'
import { LiveCluster, STABLE_LEADER } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

describe('the cluster overview', () => {
  let cluster: LiveCluster
  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 3, 'overview', STABLE_LEADER)
  })
  after(() => cluster[Symbol.asyncDispose]())

  function post(request: object): Promise<Response> {
    const origin = `http://${cluster.addresses[0]}`
    const headers = { origin, 'content-type': 'application/json' }
    return fetch(`${origin}/console/api/cluster`, { method: 'POST', headers, body: JSON.stringify(request) })
  }

  const overview = async () => (await (await post({})).json()) as ClusterOverview

  async function balsa(...args: string[]): Promise<string> {
    const world = fakeWorld({
      connect: () => Promise.resolve(new BalsaClient({ endpoints: cluster.addresses })),
    })
    await world.run(...args)
    return world.stdout.text
  }

  const status = async () => JSON.parse(await balsa('status', '--json')) as ClusterStatus

  /** Returns a cell of `balsa top` by node and title. */
  async function top(): Promise<(id: string, title: string) => string | undefined> {
    const [, , head, ...rows] = (await balsa('top', '--once')).split('\n').map((line) => line.split(/ {2,}/))
    return (id, title) => rows.find(([node]) => node === id)?.[head!.indexOf(title)]
  }

  async function metric(address: string, name: string): Promise<number> {
    const lines = (await (await fetch(`http://${address}/metrics`)).text()).split('\n')
    return Number(lines.find((line) => line.startsWith(`${name} `))?.slice(name.length))
  }

  it('rejects a request with an invalid span', async () => {
    for (const sinceMs of ['1', -1, null]) assert.equal((await post({ sinceMs })).status, 400)
  })

  it('shows the same load for another node in the console, top and status', async () => {
    const activity = await until('a sample in status', async () => (await status()).nodes[1]?.activity)
    const memory = await until(
      'a sample in top',
      async () => /^\d.*/.exec((await top())('n2', 'memory') ?? '')?.[0],
    )
    await until('both samples in the console', async () => {
      const all = (await overview()).nodes[1]!.activity
      return (
        all.some((each) => isDeepStrictEqual({ ...each, ageMs: 0 }, { ...activity, ageMs: 0 })) &&
        all.some(({ memoryBytes }) => formatBytes(memoryBytes) === memory)
      )
    })
  })

  it('shows the same lag, index and revision in the console, metrics, top and status', async () => {
    // The leader knows n3's lag only after n3 has responded to it.
    await cluster.client.transferLeader('n1')
    await until('n3 to confirm the log', async () => (await status()).nodes[2]?.lag === 0)
    await cluster.nodes[2]!.stop()
    for (const key of ['a', 'b', 'c']) await cluster.client.put(key, '1')
    // They cannot be read atomically, and the leader may append an entry in between.
    const [lag] = await until('all four to agree', async () => {
      const [shown, { nodes, leader }, cell] = await Promise.all([overview(), status(), top()])
      const leading = nodes.find(({ id }) => id === leader)
      if (leading === undefined) return false
      const measured = await Promise.all([
        metric(leading.clientAddress, 'balsa_raft_follower_lag_entries{follower="n3"}'),
        metric(cluster.addresses[1]!, 'balsa_raft_applied_index'),
        metric(cluster.addresses[1]!, 'balsa_revision'),
      ])
      const { details } = shown.nodes[1]!
      const others = [
        [shown.nodes[2]!.lag, details?.lastApplied, details?.revision],
        [nodes[2]!.lag, nodes[1]!.lastApplied, nodes[1]!.revision],
        [cell('n3', 'lag'), cell('n2', 'applied'), cell('n2', 'revision')].map(Number),
      ]
      return others.every((numbers) => isDeepStrictEqual(numbers, measured)) && measured
    })
    assert.ok(lag >= 3)
  })

  it('shows no lag for a node that the leader has never reached', async () => {
    await cluster.nodes[2]!.stop()
    await cluster.client.transferLeader('n2')
    const shown = await until('the console to know the new leader', async () => {
      const shown = await overview()
      return shown.leader === 'n2' && shown.nodes[0]!.lag !== undefined && shown
    })
    assert.equal(shown.nodes[2]!.lag, undefined)
    assert.equal((await status()).nodes[2]!.lag, undefined)
    assert.equal(await metric(cluster.addresses[1]!, 'balsa_raft_follower_lag_entries{follower="n3"}'), NaN)
  })
})
