import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { clusterStatus } from '../../src/client/admin/status.ts'
import { conditionOf } from '../../src/health/problems.ts'
import { ResourceExhaustedError, InvalidArgumentError, UnavailableError } from '../../src/common/errors.ts'
import { statusResponse, type StatusResponse } from '../../src/wire/admin/cluster.ts'
import { fakeWorld } from '../cli/support/fake-context.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { FakeCluster } from './support.ts'

const PEERS = Object.freeze(
  ['n1', 'n2', 'n3'].map((id, index) => ({
    id,
    peerAddress: `${id}:8001`,
    clientAddress: ['a:1', 'b:1', 'c:1'][index]!,
    connected: true,
    refusal: '',
    progress: '',
    matchIndex: 0,
    nextIndex: 0,
    inFlightBytes: 0,
  })),
)

function serving(cluster: FakeCluster, endpoint: string, id: string, part: object): void {
  const peers = PEERS.filter((peer) => peer.id !== id)
  const peerAddress = `${id}:8001`
  cluster.statuses.set(endpoint, { id, clientAddress: endpoint, peerAddress, term: 7, peers, ...part })
}

describe('status', () => {
  it("queries all endpoints and shows each node's own report", async () => {
    const cluster = new FakeCluster()
    serving(cluster, 'a:1', 'n1', { leader: 'n2' })
    const log = { commitIndex: 9, lastApplied: 8, firstIndex: 1, lastIndex: 10, revision: 5 }
    const fastWrites = { held: 5, refused: 6, pending: 7 }
    const disk = {
      logBytes: 1,
      stateBytes: 2,
      freeBytes: 3,
      totalBytes: 4,
      lowOnSpace: false,
      checkpointAgeMs: 5,
      stateSpace: { liveBytes: 1, historyBytes: 2, reclaimableBytes: 3 },
    }
    const cache = { bytes: 6, hits: 7, misses: 8 }
    const certificates = [{ port: 'clients', expiresAtMs: 9, warning: 'soon' }]
    const levels = { featureLevel: 2, fastWrites, certificates }
    const kept = { compactedRevision: 3, checkpointIndex: 8, disk, cache, ...levels }
    const self = { pid: 42, version: '0.1.0', buildCommit: 'c0', dataDir: '/data', stateHash: 'abc', ...kept }
    serving(cluster, 'b:1', 'n2', { role: 'leader', leader: 'n2', ...log, ...self })
    serving(cluster, 'c:1', 'n3', { leader: 'n2' })
    const status = await cluster.client().status()
    assert.equal(status.leader, 'n2')
    assert.equal(status.term, 7)
    assert.deepEqual(
      status.nodes.map(({ id, reachable }) => [id, reachable]),
      [
        ['n1', true],
        ['n2', true],
        ['n3', true],
      ],
    )
    assert.deepEqual(status.nodes[1], {
      id: 'n2',
      clientAddress: 'b:1',
      peerAddress: 'n2:8001',
      reachable: true,
      role: 'leader',
      term: 7,
      health: 'serving',
      ...log,
      ...self,
    })
  })

  it('shows one cluster, and lists the endpoints that belong to another', async () => {
    const cluster = new FakeCluster()
    const [own, other] = [Buffer.from('own'), Buffer.from('other')]
    // The nodes of the other cluster have the same IDs.
    serving(cluster, 'a:1', 'n1', { clusterId: other, clusterName: 'staging', role: 'leader', term: 99 })
    serving(cluster, 'b:1', 'n2', { clusterId: own, role: 'leader', leader: 'n2' })
    serving(cluster, 'c:1', 'n3', { clusterId: own, leader: 'n2' })
    const status = await cluster.client().status()
    assert.deepEqual([status.leader, status.term], ['n2', 7])
    assert.deepEqual(
      status.nodes.map(({ id, health }) => [id, health]),
      [
        ['n1', 'unreachable: a:1 belongs to another cluster'],
        ['n2', 'serving'],
        ['n3', 'serving'],
      ],
    )
    assert.deepEqual(status.strayEndpoints, [{ endpoint: 'a:1', nodeId: 'n1', clusterName: 'staging' }])
  })

  it("reports another cluster in a member's place, also if only a node can reach it", async () => {
    const cluster = new FakeCluster()
    const clusterId = Buffer.from('own')
    const peers = PEERS.slice(1).map((peer) => ({ ...peer, connected: false }))
    serving(cluster, 'a:1', 'n1', { clusterId, peers, rivals: [{ id: 'n3', peerAddress: 'n3:8001' }] })
    serving(cluster, 'b:1', 'n2', { clusterId: Buffer.from('other'), clusterName: 'restored' })
    const { nodes, strayEndpoints } = await clusterStatus(cluster, ['a:1'], 100)
    assert.deepEqual(nodes.map(conditionOf), ['serving', 'other cluster', 'other cluster'])
    assert.deepEqual(strayEndpoints, [
      { endpoint: 'b:1', nodeId: 'n2', clusterName: 'restored' },
      { endpoint: 'n3:8001', nodeId: 'n3', clusterName: '' },
    ])
  })

  it('discovers nodes that are not endpoints through those that are', async () => {
    const cluster = new FakeCluster()
    serving(cluster, 'a:1', 'n1', {})
    serving(cluster, 'b:1', 'n2', {})
    serving(cluster, 'c:1', 'n3', { role: 'leader' })
    const status = await clusterStatus(cluster, ['a:1'], 100)
    assert.deepEqual(
      status.nodes.map(({ id, reachable }) => [id, reachable]),
      [
        ['n1', true],
        ['n2', true],
        ['n3', true],
      ],
    )
    assert.equal(status.leader, 'n3')
  })

  it('lists an unresponsive node once as unreachable, with what the others know about it', async () => {
    const cluster = new FakeCluster()
    serving(cluster, 'a:1', 'n1', { role: 'leader' })
    serving(cluster, 'c:1', 'n3', {})
    const status = await cluster.client().status()
    assert.equal(status.nodes.length, 3)
    const [, lost] = status.nodes
    assert.deepEqual(lost, {
      id: 'n2',
      clientAddress: 'b:1',
      peerAddress: 'n2:8001',
      reachable: false,
      role: null,
      term: null,
      commitIndex: null,
      lastApplied: null,
      firstIndex: null,
      lastIndex: null,
      revision: null,
      health: 'unreachable: b:1 cannot be reached',
      stateHash: null,
      pid: null,
      version: null,
      dataDir: null,
      compactedRevision: null,
      checkpointIndex: null,
      disk: null,
      cache: null,
      featureLevel: null,
      fastWrites: null,
      certificates: null,
    })
  })

  it('lists the endpoints and no leader if no node responds', async () => {
    const status = await new FakeCluster().client().status()
    assert.equal(status.leader, null)
    assert.equal(status.term, 0)
    assert.deepEqual(
      status.nodes.map(({ id, clientAddress }) => [id, clientAddress]),
      [
        ['', 'a:1'],
        ['', 'b:1'],
        ['', 'c:1'],
      ],
    )
  })

  it('throws on a client-side error instead of reporting a node as unreachable', async () => {
    const cluster = new FakeCluster()
    serving(cluster, 'a:1', 'n1', { role: 'leader' })
    const mistake = new TypeError('a file of this program is missing')
    cluster.status = () => Promise.reject(mistake)
    await assert.rejects(cluster.client().status(), mistake)
    cluster.status = () => Promise.reject(new ResourceExhaustedError('no file descriptor is left'))
    await assert.rejects(cluster.client().status(), { message: 'status: no file descriptor is left' })
  })

  it('throws if no endpoint is usable, but only lists an unusable one among others', async () => {
    const cluster = new FakeCluster()
    const refusal = new InvalidArgumentError('a:2: this is the peer port')
    const ask = cluster.status.bind(cluster)
    cluster.status = (endpoint: string) => (endpoint.endsWith(':2') ? Promise.reject(refusal) : ask(endpoint))
    await assert.rejects(clusterStatus(cluster, ['a:2', 'b:2'], 100), refusal)
    const { nodes } = await clusterStatus(cluster, ['a:2', 'b:1'], 100)
    assert.equal(nodes[0]!.health, `unreachable: ${refusal.message}`)
  })

  it('does not mistake a deposed leader for the leader', async () => {
    const cluster = new FakeCluster()
    serving(cluster, 'a:1', 'n1', { role: 'leader', leader: 'n1', term: 6 })
    serving(cluster, 'b:1', 'n2', { role: 'candidate', term: 7 })
    serving(cluster, 'c:1', 'n3', { term: 7 })
    assert.equal((await cluster.client().status()).leader, null)
  })

  it('reports a leader that only its followers can reach, but not a node that denies being leader', async () => {
    const cluster = new FakeCluster()
    serving(cluster, 'a:1', 'n1', { leader: 'n2' })
    serving(cluster, 'c:1', 'n3', { leader: 'n2' })
    assert.equal((await cluster.client().status()).leader, 'n2')
    serving(cluster, 'b:1', 'n2', { role: 'follower' })
    assert.equal((await cluster.client().status()).leader, null)
  })
})

describe('status through one address', () => {
  type Respond = () => Promise<StatusResponse>
  const silent: Respond = () => new Promise(() => {})
  const unresolved: Respond = () => Promise.reject(new UnavailableError('ENOTFOUND'))
  const foreign: Respond = async () => ({ ...report('n2'), clusterId: Buffer.from('other') })

  /** The leader is n2. */
  function report(id: string, down = ''): StatusResponse {
    return {
      ...statusResponse.decode(new Uint8Array()),
      ...{ id, clusterId: Buffer.from('own'), term: 7, leader: 'n2', health: 'serving' },
      clientAddress: PEERS.find((peer) => peer.id === id)!.clientAddress,
      role: id === 'n2' ? 'leader' : 'follower',
      peers: PEERS.filter((peer) => peer.id !== id).map((peer) => ({ ...peer, connected: peer.id !== down })),
    }
  }

  function surveying(ids: readonly string[], down = ''): Respond {
    return async () => ({
      ...report('n1', down),
      survey: { statuses: ids.map((id) => report(id, down)), learners: [] },
    })
  }

  /** Each connection to the address gets the next of `backends`. Fails after a second. */
  async function statusThrough(backends: Respond[], advertised: Respond, endpoints = ['front:1']) {
    const clock = new ManualClock()
    const connector = {
      status: (address: string) => (address === 'front:1' ? backends.shift()! : advertised)(),
    }
    const pending = clusterStatus(connector, endpoints, 2000, { clock, discovered: ['a:1', 'b:1', 'c:1'] })
    for (let i = 0; i < 10; i++) await clock.advance(100)
    const status = await Promise.race([pending, Promise.resolve(undefined)])
    assert.ok(status, 'it is still waiting')
    const run = async (...args: string[]): Promise<string> => {
      const world = fakeWorld({ methods: { status: () => pending } })
      return `${await world.run(...args)} ${world.stdout.text}${world.stderr.text}`
    }
    return { ...status, run }
  }

  for (const [name, advertised] of Object.entries({ silent, unresolved, foreign }))
    it(`ignores advertised addresses that are ${name}`, async () => {
      const { nodes, run } = await statusThrough([surveying(['n2', 'n3'])], advertised)
      assert.deepEqual(
        nodes.map(({ reportedBy }) => reportedBy),
        [undefined, 'n1', 'n1'],
      )
      assert.match(await run('status'), /^0 .*3 of 3 nodes reachable/s)
    })

  it("gives the cluster's reason why a node is missing", async () => {
    for (const advertised of [silent, unresolved]) {
      const killed = await statusThrough([surveying(['n2'], 'n3')], advertised)
      assert.equal(killed.nodes[2]!.health, 'unreachable: n1 has no connection to it')
      const paused = await statusThrough([surveying(['n2'])], advertised)
      assert.equal(paused.nodes[2]!.health, 'unreachable: it did not respond to n1 in time')
    }
  })

  it('says that the leader is lost while its followers still name it', async () => {
    const { run } = await statusThrough([surveying(['n3'])], unresolved)
    assert.match(await run('status'), /n2, the leader of term 7, is unreachable/)
    assert.match(await run('follow'), /^3 .*n2, the leader of term 7, is unreachable/)
  })

  it('dials again if a load balancer picks a node that is paused or down', async () => {
    const { leader } = await statusThrough([unresolved, silent, surveying(['n2', 'n3'])], silent)
    assert.equal(leader, 'n2')
  })

  it('mentions the failed endpoint of a running node', async () => {
    const { run } = await statusThrough([surveying(['n2', 'n3'])], unresolved, ['front:1', 'c:1'])
    assert.match(await run('status'), /n3 responds to n1, but not from here: ENOTFOUND/)
  })

  it('names the nodes that an older node cannot report on, and does not blame them', async () => {
    for (const advertised of [unresolved, foreign]) {
      const { run } = await statusThrough([async () => report('n1')], advertised)
      const text = await run('status', '--wide')
      assert.match(text, /^0 .*add an address of n3.*2 more connected/s)
      assert.doesNotMatch(text, /unreachable|restart|ENOTFOUND/)
      assert.match(await run('follow'), /^3 .*needs the leader, n2/)
      assert.match(await run('archive', 'status'), /^3 .*needs the leader, n2/)
    }
  })
})
