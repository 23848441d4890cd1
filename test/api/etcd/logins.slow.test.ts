import assert from 'node:assert/strict'
import { describe, it, type TestContext } from 'node:test'
import { allFeatures, LiveCluster, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { byGrpc, withToken } from './support/etcd-client.ts'

const MINUTE = 60_000
const GET = { key: Buffer.from('k').toString('base64') }
const INVALID_TOKEN = 'etcdserver: invalid auth token'

/** Moves the wall clock, by which tokens expire. Leases use another clock, which is unaffected. */
function movableTime(t: TestContext): (minutes: number) => void {
  const now = Date.now.bind(Date)
  let ahead = 0
  t.mock.method(Date, 'now', () => now() + ahead)
  return (minutes) => (ahead += minutes * MINUTE)
}

async function refusalOf(address: string, token: string): Promise<string | undefined> {
  using ask = withToken(address, token)
  return ((await ask('KV.Range', GET)) as { readonly message?: string }).message
}

async function leasesAt(address: string): Promise<number> {
  const metrics = await (await fetch(`http://${address}/metrics`)).text()
  return Number(/^balsa_leases (\d+)$/m.exec(metrics)?.[1])
}

async function logIn(address: string): Promise<string> {
  using ask = byGrpc(address)
  return ((await ask('Auth.Authenticate', { name: 'root', password: 'pw' })) as { token: string }).token
}

/** Turns on access control, with a user root. */
async function enableAccessControl(address: string): Promise<void> {
  using ask = byGrpc(address)
  await ask('Auth.UserAdd', { name: 'root', password: 'pw' })
  await ask('Auth.AuthEnable', {})
}

describe('etcd client tokens', () => {
  it('stay valid on all nodes while in use, even after a leader change, until the password changes', async (t) => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 3, 'logins')
    await allFeatures(cluster.nodes)
    const [first, second] = cluster.addresses as [string, string]
    await enableAccessControl(first)
    const forward = movableTime(t)
    const used = await logIn(first)
    forward(1)
    const unused = await logIn(first)
    forward(58)
    for (const address of cluster.addresses) assert.equal(await leasesAt(address), 0)
    assert.equal(await refusalOf(second, used), undefined)
    for (const address of cluster.addresses)
      await until('the lease of the token', async () => (await leasesAt(address)) === 1)
    forward(10)
    for (const address of cluster.addresses) {
      assert.equal(await refusalOf(address, used), undefined)
      assert.equal(await refusalOf(address, unused), INVALID_TOKEN)
    }
    using ask = withToken(first, used)
    assert.deepEqual(Object.keys(await ask('Lease.LeaseLeases', {})), ['header'], 'its lease is not listed')

    const { nodes } = await cluster.client.status()
    const { clientAddress: leader } = nodes.find(({ role }) => role === 'leader')!
    await cluster.nodes.find(({ clientAddress }) => clientAddress === leader)!.stop()
    const others = cluster.nodes.filter(({ clientAddress }) => clientAddress !== leader)
    forward(600)
    for (const { clientAddress } of others) assert.equal(await refusalOf(clientAddress, used), undefined)

    // A token is not enough for that.
    const login = `Basic ${Buffer.from('root:pw').toString('base64')}`
    using root = withToken(others[0]!.clientAddress, login)
    const changed = await root('Auth.UserChangePassword', { name: 'root', password: 'other' })
    assert.deepEqual(Object.keys(changed), ['header'])
    for (const { clientAddress } of others) {
      await until('the new password', async () => (await refusalOf(clientAddress, used)) !== undefined)
      assert.equal(await refusalOf(clientAddress, used), INVALID_TOKEN)
    }
  })

  it('stay valid after a restart', async (t) => {
    const data = temporaryDirectory()
    const forward = movableTime(t)
    let token: string
    {
      await using node = await startLiveNode({ data })
      await allFeatures([node])
      await enableAccessControl(node.clientAddress)
      token = await logIn(node.clientAddress)
      forward(30)
      assert.equal(await refusalOf(node.clientAddress, token), undefined)
      await until('its lease', async () => (await leasesAt(node.clientAddress)) === 1)
    }
    forward(600)
    await using again = await startLiveNode({ data })
    assert.equal(await refusalOf(again.clientAddress, token), undefined)
  })

  it('stay valid if used only for requests that a node serves locally', async (t) => {
    await using node = await startLiveNode()
    await allFeatures([node])
    const { clientAddress: address } = node
    await enableAccessControl(address)
    const forward = movableTime(t)
    const uses = { 'maintenance/status': {}, watch: { create_request: GET } }
    for (const [before, [path, request]] of Object.entries(uses).entries()) {
      const token = await logIn(address)
      forward(59)
      const asked = { method: 'POST', headers: { authorization: token }, body: JSON.stringify(request) }
      const response = await fetch(`http://${address}/v3/${path}`, asked)
      await response.body!.cancel()
      await until(`the lease of a token for ${path}`, async () => (await leasesAt(address)) > before)
      forward(10)
      assert.equal(await refusalOf(address, token), undefined)
    }
  })
})
