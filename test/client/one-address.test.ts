import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { UnavailableError } from '../../src/common/errors.ts'
import { status } from '../../src/rpc/status.ts'
import { watchResponse } from '../../src/wire/keys/watch.ts'
import { FakeCluster, FakeNode, Outcome } from './support.ts'

const FRONT = 'front:1'
const BROKEN = { code: status.UNAVAILABLE, details: 'the connection was reset' }
/** Enough for the worst seed, which picks the impaired node nine times in a row. */
const SEARCH_MS = 6500
const PROGRESS = watchResponse.encode({ revision: 1, events: [], error: undefined })

/** A client that has written through a balancer and the follower n2. Packets to the nodes' addresses are dropped. */
async function behindBalancer() {
  const cluster = new FakeCluster()
  const { clock, members, n2 } = cluster
  const firewall = Object.assign(new FakeNode(cluster, '', ''), { silent: true })
  for (const node of members) {
    node.knownMembers = members.map(({ endpoint }) => endpoint)
    cluster.nodes.set(node.endpoint, firewall)
  }
  let backends = [n2]
  /** Sets the nodes for the next connections. The last one gets all further ones. */
  const route = (...nodes: FakeNode[]): void => void (backends = nodes)
  const front = new FakeNode(cluster, FRONT, '')
  front.accept = (listener) => (backends.length > 1 ? backends.shift()! : backends[0]!).accept(listener)
  cluster.nodes.set(FRONT, front)
  const client = cluster.client({ endpoints: [FRONT] })
  const putsWithin = async (ms: number): Promise<void> => {
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(ms)
    assert.ok(put.value, String(put.error))
  }
  await putsWithin(400)
  const openWatches = () => cluster.watches.filter(({ endpoint, isOpen }) => isOpen && endpoint === FRONT)
  return { ...cluster, cluster, client, firewall, route, putsWithin, openWatches }
}

describe('a client behind one address', () => {
  it('finds the leader there after several connections to a paused node', async () => {
    const { n1, n2, route, putsWithin } = await behindBalancer()
    n2.silent = true
    route(n2, n2, n1)
    await putsWithin(1800)
  })

  it('replaces a paused follower with another, without waiting to reach the leader', async () => {
    const { n2, n3, route, putsWithin } = await behindBalancer()
    n2.silent = true
    route(n3)
    await putsWithin(1000)
  })

  it('follows a new leader through a follower, without waiting for dropped addresses', async () => {
    const { cluster, n1, n2, n3, putsWithin } = await behindBalancer()
    n1.silent = true
    cluster.elect(n3, 2)
    n2.breakStreams()
    await putsWithin(50)
  })

  it('outlasts a paused leader within the default timeout, whichever nodes the balancer picks', async () => {
    for (let seed = 1; seed <= 200; seed++) {
      const { client, clock, cluster, members, n1, n2, n3, route } = await behindBalancer()
      const rng = Rng.of(seed, 'balancer')
      route(...Array.from({ length: 200 }, () => rng.pick(members)))
      n1.silent = n2.forwardsSilence = n3.forwardsSilence = true
      n2.breakStreams()
      const put = new Outcome(client.put('k', 'v'))
      await clock.advance(2000)
      cluster.elect(n3, 2)
      n2.forwardsSilence = n3.forwardsSilence = false
      await clock.advance(3000)
      assert.ok(put.value, `seed ${seed}: ${put.error}`)
    }
  })

  it('finds a new leader soon, although the balancer also picks a node that is cut off', async () => {
    for (let seed = 1; seed <= 200; seed++) {
      const { client, clock, cluster, members, n1, n2, n3, route } = await behindBalancer()
      const rng = Rng.of(seed, 'balancer')
      route(...Array.from({ length: 200 }, () => rng.pick(members)))
      cluster.elect(undefined, 1)
      n2.breakStreams()
      const put = new Outcome(client.put('k', 'v'))
      await clock.advance(3000)
      cluster.elect(n3, 2)
      n1.leader = undefined
      await clock.advance(800)
      assert.ok(put.value, `seed ${seed}`)
    }
  })

  it('forwards through a stale node only if the address has never reached another', async () => {
    const { n2, n3, route, putsWithin } = await behindBalancer()
    n2.isStale = true
    n2.breakStreams()
    await putsWithin(600)
    const before = n2.requests.length
    route(n3, ...Array<FakeNode>(12).fill(n2), n3)
    n2.breakStreams()
    await putsWithin(1500)
    assert.equal(n2.requests.length, before)
  })

  it('moves its stale reads from a stale node soon, although the balancer picks a paused node in between', async () => {
    for (let staleSeconds = 10; staleSeconds <= 40; staleSeconds++) {
      const { client, clock, n1, n2, n3, route } = await behindBalancer()
      const readsAtN2 = async (seconds: number): Promise<number> => {
        const before = n2.requests.length
        for (let i = 0; i < 10 * seconds; i++) {
          new Outcome(client.get('k', { consistency: 'stale' }))
          await clock.advance(100)
        }
        return n2.requests.length - before
      }
      n2.isStale = true
      n2.leader = undefined
      n2.breakStreams()
      assert.ok((await readsAtN2(staleSeconds)) > 0)
      n3.silent = true
      route(n3, n1)
      await readsAtN2(11)
      assert.equal(await readsAtN2(1), 0, `after ${staleSeconds} s`)
    }
  })

  const FAULTS: Record<string, (cluster: FakeCluster, firewall: FakeNode) => FakeNode[]> = {
    'the follower in use is paused': ({ members, n2 }) => {
      n2.silent = true
      return [...members]
    },
    'its stream breaks, and only followers reach the leader': ({ n2, n3 }, firewall) => {
      n2.breakStreams()
      return [firewall, n2, n3]
    },
    'its stream stalls, and only followers reach the leader': ({ clock, n1, n2, n3 }, firewall) => {
      n1.handler = () => undefined
      clock.after(1000, () => (n1.handler = n1.defaultHandler))
      return [firewall, n2, n3]
    },
    'the leader is paused': (cluster) => {
      const { clock, members, n1, n2, n3 } = cluster
      n1.silent = n2.forwardsSilence = n3.forwardsSilence = true
      n1.handler = () => undefined
      clock.after(2000, () => {
        cluster.elect(n3, 2)
        n2.forwardsSilence = n3.forwardsSilence = false
      })
      return [...members]
    },
  }

  // With TLS, a hello takes three round trips.
  for (const helloMs of [0, 350, 700])
    for (const [fault, begin] of Object.entries(FAULTS))
      it(`reaches the leader again if a hello takes ${helloMs} ms and ${fault}`, async () => {
        for (let seed = 1; seed <= 40; seed++) {
          const { client, clock, cluster, firewall, members, route } = await behindBalancer()
          for (const node of members) node.helloMs = helloMs
          const [rng, backends] = [Rng.of(seed, 'balancer'), begin(cluster, firewall)]
          route(...Array.from({ length: 200 }, () => rng.pick(backends)))
          const put = new Outcome(client.put('k', 'v', { timeoutMs: SEARCH_MS }))
          await clock.advance(SEARCH_MS)
          assert.ok(put.value, `seed ${seed}: ${put.error}`)
        }
      })

  it('reports the failure of its own endpoint, not that of an advertised address', async () => {
    const { client, clock, firewall, n2 } = await behindBalancer()
    firewall.kill()
    n2.kill()
    const get = new Outcome(client.get('k'))
    await clock.advance(6000)
    assert.match(String(get.error), /front:1/)
  })

  it('fails fast while its tunnel is closed, without waiting for dropped addresses', async () => {
    const { client, clock, firewall, n2 } = await behindBalancer()
    n2.accept = (listener) => {
      clock.after(1, () => listener.closed({ ...BROKEN, diagnosis: 'CONNECTION_REFUSED' }))
      return firewall.accept(listener)
    }
    n2.breakStreams()
    for (let call = 0; call < 20; call++) {
      const get = new Outcome(client.get('k', { signal: client.failFastSignal }))
      await clock.advance(1500)
      assert.ok(get.error, `call ${call}`)
    }
  })

  it('reports that its proxy keeps refusing it, without waiting for dropped addresses', async () => {
    const { client, clock, firewall, n2 } = await behindBalancer()
    n2.accept = (listener) => {
      clock.after(1, () => listener.closed({ code: status.PERMISSION_DENIED, details: 'forbidden' }))
      return firewall.accept(listener)
    }
    n2.breakStreams()
    const get = new Outcome(client.get('k', { timeoutMs: 60_000 }))
    await clock.advance(11_000)
    assert.match(String(get.error), /forbidden/)
  })

  it('uses an advertised address that starts to work', async () => {
    const { cluster, n1, n2, putsWithin } = await behindBalancer()
    cluster.nodes.set(n1.endpoint, n1)
    n2.kill()
    await putsWithin(1000)
  })

  it('opens less than a connection per second while every node is silent', async () => {
    const { client, clock, n2 } = await behindBalancer()
    Object.assign(n2, { silent: true, connects: 0 })
    const get = new Outcome(client.get('k', { timeoutMs: 30_000 }))
    await clock.advance(31_000)
    assert.ok(get.error)
    assert.ok(n2.connects < 30, `${n2.connects} connections`)
  })

  it('lists the members although the first request reaches a paused node', async () => {
    const { client, clock, cluster, n2, n3, route } = await behindBalancer()
    route(n2, n3)
    let requests = 0
    Object.assign(cluster, {
      askMembers: async () => (requests++ === 0 ? new Promise(() => {}) : { members: [] }),
    })
    const members = new Outcome(client.members())
    await clock.advance(600)
    assert.deepEqual(members.value, [])
  })

  for (const outcomeUnknown of [false, true])
    it(`${outcomeUnknown ? 'never repeats a change that may have run' : 'repeats a refused change'}`, async (t) => {
      const { client, clock, cluster } = await behindBalancer()
      const { mock } = t.mock.method(cluster, 'transferLeadership', async () => ({ leader: 'n3', term: 2 }))
      mock.mockImplementationOnce(() => Promise.reject(new UnavailableError('no leader', { outcomeUnknown })))
      const transfer = new Outcome(client.transferLeader('n3'))
      await clock.advance(1000)
      assert.deepEqual(
        [transfer.value?.leader, mock.callCount()],
        outcomeUnknown ? [undefined, 1] : ['n3', 2],
      )
    })

  it('does not take the status of a cut-off node for that of the cluster', async (t) => {
    const { client, clock, cluster, n1 } = await behindBalancer()
    cluster.statuses.set(FRONT, { id: 'n1', role: 'leader', leader: 'n1', clusterId: n1.clusterId })
    const cutOff = { ...(await cluster.status(FRONT)), id: 'n2', role: 'follower', leader: '' }
    t.mock.method(cluster, 'status', async () => cutOff, { times: 1 })
    const report = new Outcome(client.status())
    await clock.advance(100)
    assert.equal(report.value?.leader, 'n1')
  })

  it('resumes a watch as soon as the address is back', async () => {
    const { client, clock, openWatches } = await behindBalancer()
    client.watch({ key: 'k' }, { fromRevision: 1 })
    for (let refusals = 0; refusals < 20; refusals++) {
      for (let ms = 0; ms < 600 && openWatches().length === 0; ms += 10) await clock.advance(10)
      assert.equal(openWatches().length, 1)
      openWatches()[0]!.listener.closed(BROKEN)
    }
  })

  it('races the attempts of a watch after silence, and keeps only the one that responds', async () => {
    const { client, clock, cluster, openWatches } = await behindBalancer()
    const watch = client.watch({ key: 'k' }, { fromRevision: 1 })
    await clock.advance(2000)
    assert.equal(cluster.watches.length, 1)
    openWatches()[0]!.listener.message(PROGRESS)
    await clock.advance(7500)
    const winner = openWatches()[2]!
    winner.listener.message(PROGRESS)
    await clock.advance(3000)
    assert.ok(watch.connected)
    assert.deepEqual(
      cluster.watches.filter(({ isOpen }) => isOpen),
      [winner],
    )
  })
})
