import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { UnaryClient } from '../../bench/clusters/unary.ts'
import { BalsaClient } from '../../src/index.ts'
import { allFeatures, type LiveNode, peersOf, launchMember } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { ConstantCalls, METHODS } from './support/constant-calls.ts'

interface Cluster extends AsyncDisposable {
  readonly leader: LiveNode
  readonly follower: LiveNode
  /** A follower that no test stops. */
  readonly survivor: LiveNode
  restart(node: LiveNode): Promise<LiveNode>
}

async function startCluster(): Promise<Cluster> {
  const [dir, peers] = [temporaryDirectory(), await peersOf(3)]
  const ids = ['n1', 'n2', 'n3']
  const start = (id: string): Promise<LiveNode> =>
    launchMember({ id, dir: join(dir, id), peers, clusterName: 'rolling' }, { electionMs: '1000' })
  const nodes = await Promise.all(ids.map(start))
  await allFeatures(nodes)
  await using client = new BalsaClient({ endpoints: nodes.map(({ clientAddress }) => clientAddress) })
  const leader = nodes[ids.indexOf((await client.status()).leader!)]!
  const [follower, survivor] = nodes.filter((node) => node !== leader) as [LiveNode, LiveNode]
  await call(leader, 'LeaseGrant', { ID: 7, TTL: 600 })
  return {
    leader,
    follower,
    survivor,
    async restart(node) {
      const restarted = await start(ids[nodes.indexOf(node)]!)
      nodes.push(restarted)
      return restarted
    },
    [Symbol.asyncDispose]: async () => void (await Promise.all(nodes.map((node) => node.kill()))),
  }
}

/** Calls a method of etcd's API with grpc-js, at the first of the nodes that accepts a connection. */
async function call<Response extends object>(
  nodes: LiveNode | LiveNode[],
  name: string,
  request: object,
): Promise<Response> {
  const addresses = [nodes].flat().map(({ clientAddress }) => clientAddress)
  using client = new UnaryClient(`ipv4:${addresses.join()}`)
  return await client.call<Response>(
    METHODS.findLast(({ path }) => path.endsWith(`/${name}`))!,
    request,
  )
}

describe('a rolling restart', () => {
  for (const role of ['follower', 'leader'] as const)
    it(`fails no call of any method while a ${role} stops`, async () => {
      await using cluster = await startCluster()
      // The nodes share one thread, and more calls would not finish in time on a loaded machine.
      await using stopping = new ConstantCalls(cluster[role].clientAddress, { maxInFlight: 8 })
      await using surviving = new ConstantCalls(cluster.survivor.clientAddress, { maxInFlight: 3 })
      await stopping.nextRound()
      await cluster[role].stop()
      await surviving.nextRound()
      assert.deepEqual([...stopping.failures], [])
      assert.deepEqual([...surviving.failures], [])
    })

  it('fails no call of any method at a node that has just started', async () => {
    await using cluster = await startCluster()
    await cluster.follower.stop()
    await using starting = new ConstantCalls((await cluster.restart(cluster.follower)).clientAddress)
    await starting.nextRound()
    assert.deepEqual([...starting.failures], [])
  })

  it('moves the waits for a lock and an election to another node', async () => {
    await using cluster = await startCluster()
    const { follower, survivor } = cluster
    await call(survivor, 'LeaseGrant', { ID: 8, TTL: 600 })
    const acquireBoth = (nodes: LiveNode[], lease: number): Promise<object[]> =>
      Promise.all(['Lock', 'Campaign'].map((name) => call(nodes, name, { name: Buffer.from(name), lease })))
    const waiters = async (): Promise<number> =>
      (await call<{ keys: unknown[] }>(survivor, 'LeaseTimeToLive', { ID: 8, keys: true })).keys.length
    await acquireBoth([survivor], 7)
    const acquired = acquireBoth([follower, survivor], 8)
    await until('both calls to wait', async () => (await waiters()) === 2)
    await follower.stop()
    await call(survivor, 'LeaseRevoke', { ID: 7 })
    await acquired
    assert.equal(await waiters(), 2)
  })

  it('logs in a user who was added while the node was down', async () => {
    await using cluster = await startCluster()
    const login = { name: 'root', password: 'secret' }
    await cluster.follower.stop()
    await call(cluster.leader, 'UserAdd', login)
    await call(cluster.leader, 'UserGrantRole', { user: 'root', role: 'root' })
    await call(cluster.leader, 'AuthEnable', {})
    const { token } = await call<{ token: string }>(
      await cluster.restart(cluster.follower),
      'Authenticate',
      login,
    )
    assert.notEqual(token, '')
  })
})

describe("a leader's death", () => {
  it('fails no call of any method at another node', async () => {
    await using cluster = await startCluster()
    // `hasleader` asks for an error after three election timeouts. Two split votes can take that long, and they are
    // common among nodes that share a thread.
    await using surviving = new ConstantCalls(cluster.survivor.clientAddress, { requiresLeader: false })
    await surviving.nextRound()
    await cluster.leader.kill()
    await call(cluster.survivor, 'LeaseGrant', { TTL: 600 })
    await surviving.nextRound()
    assert.deepEqual([...surviving.failures], [])
  })
})
