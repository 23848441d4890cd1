import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { logInAsRootAndReader } from '../support/console-users.ts'
import { callConsole } from '../support/console.ts'
import { allFeatures, LiveCluster, STABLE_LEADER } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

describe("the Cluster page's totals and leadership transfer", () => {
  let cluster: LiveCluster
  const overview = (token?: string) => callConsole(cluster.addresses[0]!, 'cluster', {}, token)
  const transfer = (to: string, token?: string) =>
    callConsole(cluster.addresses[0]!, 'transferLeader', { to }, token)

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 2, 'facts', STABLE_LEADER)
    await allFeatures(cluster.nodes)
  })
  after(() => cluster[Symbol.asyncDispose]())

  it('counts keys and leases, and says what is off', async () => {
    await cluster.client.put('a', '1')
    await cluster.client.put('b', '2', { ttlMs: 60_000 })
    const shown = await until('both keys', async () => {
      const shown = await overview()
      return shown.totals.keys === 2 && shown
    })
    assert.equal(shown.totals.leases, 1)
    assert.ok(shown.totals.liveBytes > 0)
    assert.deepEqual([shown.hasAccessControl, shown.isStandby, shown.archive], [false, false, undefined])
  })

  it('transfers leadership from the leader and from a follower', async () => {
    for (const to of ['n1', 'n2', 'n1']) assert.equal((await transfer(to)).leader, to)
    await assert.rejects(transfer('n9'), { code: 'INVALID_ARGUMENT' })
    await assert.rejects(transfer(2 as never), { code: 'INVALID_ARGUMENT' })
  })

  it("refuses a transfer from another site's page", async () => {
    for (const origin of [undefined, 'http://other.test']) {
      const headers = new Headers(origin === undefined ? [] : [['origin', origin]])
      const url = `http://${cluster.addresses[0]}/console/api/transferLeader`
      assert.equal((await fetch(url, { method: 'POST', headers, body: '{"to":"n2"}' })).status, 403)
    }
  })

  it('lets only root transfer leadership and count all keys', async () => {
    const { root, reader } = await logInAsRootAndReader(cluster.client, cluster.addresses[0]!)
    const shown = await overview(reader)
    assert.deepEqual([shown.hasAccessControl, shown.mayTransfer, shown.totals.keys], [true, false, undefined])
    await assert.rejects(transfer('n2'), { code: 'UNAUTHENTICATED' })
    await assert.rejects(transfer('n2', reader), { code: 'PERMISSION_DENIED' })
    assert.equal((await overview(root)).mayTransfer, true)
    assert.equal((await transfer('n2', root)).leader, 'n2')
    await assert.rejects(transfer('n1', reader), { code: 'PERMISSION_DENIED' })
    assert.equal((await transfer('n1', root)).leader, 'n1')
  })
})
