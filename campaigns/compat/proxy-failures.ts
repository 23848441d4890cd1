import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type ClientHttp2Session, connect } from 'node:http2'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type ServiceError, status } from '@grpc/grpc-js'
import { type BalsaCluster, startBalsa } from '../../bench/clusters/balsa.ts'
import { eventually, fill } from '../../bench/clusters/cluster.ts'
import { ETCD_KV } from '../../bench/clusters/node.ts'
import { methodsOf, UnaryClient } from '../../bench/clusters/unary.ts'
import { BalsaClient } from '../../src/index.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { until } from '../../test/support/until.ts'
import { Forwarder } from './forwarder.ts'
import { PlaintextProxy, PROXIES, RISE_MS } from './proxy-recipes.ts'
import type { Suite } from './suite.ts'

/** Longer than any recipe takes to mark a node down. */
const ELECTION_MS = 7000
/** Deleting them takes several seconds. */
const LONG_ENTRY_KEYS = 500_000
/** How long a call may stay open at a silent node. */
const BOUND_MS = 15_000
const CALL_MS = 5000
const LONG_LEASE = Object.freeze({ ttlMs: 300_000 })
const EMPTY_MESSAGE = Buffer.alloc(5)

const LOCK = {
  balsa: methodsOf('balsa/v1/locks.proto', 'balsa.v1.Locks').Lock!,
  etcd: methodsOf('etcd/lock.proto', 'v3lockpb.Lock').Lock!,
}

/** A proxy with its own links to the nodes, and a gRPC client that repeats nothing. */
interface Route {
  readonly cluster: BalsaCluster
  readonly proxy: PlaintextProxy
  readonly links: readonly Forwarder[]
  readonly grpc: UnaryClient
}

/** Tests what the recipes in docs/proxies.md do when nodes fail. All proxies share one cluster. */
export const proxyFailures: Suite = {
  name: 'proxy-failures',
  needs: 'Linux, and all four proxies or micromamba to install them',
  known: {
    "nginx: etcd's Lock ends at a silent node":
      'nginx has only TCP keepalive for that, and the kernel of this node still responds',
  },
  async run(checks) {
    // Clients must not bypass the proxies, so the nodes advertise an address where nothing listens.
    const [nobody] = await reservePorts(1)
    await using cluster = await startBalsa({
      hasNetwork: true,
      launcher: (_id, command) => command.with(command.indexOf('--advertise') + 1, `127.0.0.1:${nobody}`),
    })
    await fill(cluster, LONG_ENTRY_KEYS, 1)
    const routes: Route[] = []
    const checkEach = (what: string, attempt: (route: Route) => Promise<unknown>) =>
      Promise.all(routes.map((route) => checks.check(`${route.proxy.name}: ${what}`, () => attempt(route))))
    const checkDuring = async (what: string, event: () => Promise<unknown>): Promise<void> => {
      const clients = await Promise.all(routes.map(startClients))
      const finished = event()
      await checkEach(`${what} costs no node, stream or lock`, (route) =>
        clients[routes.indexOf(route)]!(finished),
      )
      await finished
    }
    try {
      for (const { name } of PROXIES) routes.push(await startRoute(name, cluster))
      await checkDuring('a long election', () => holdLongElection(cluster))
      await checkDuring('a long entry', () => cluster.client.deleteRange({ prefix: 'key-' }))
      await checkEach('a write that reached a node is not repeated', checkNoRepeat)
      await checkEach('calls skip a node that refuses connections', checkRefusal)
      await checkEach('a waiter keeps its place', checkLongWait)

      const waiters = await Promise.all(routes.map(waitAtFirstNode))
      await Promise.all(routes.map(({ links }) => links[0]!.unplug()))
      await Promise.all([
        checkEach('Lock ends at a silent node', (route) =>
          assertEnds(route, waiters[routes.indexOf(route)]!.balsa),
        ),
        checkEach("etcd's Lock ends at a silent node", (route) =>
          assertEnds(route, waiters[routes.indexOf(route)]!.etcd),
        ),
      ])
      await checkEach('calls skip an unplugged node', putAtEachNode)
    } finally {
      for (const { grpc, links, proxy } of routes) {
        grpc[Symbol.dispose]()
        for (const link of links) link.close()
        await proxy.close()
      }
    }
  },
}

async function startRoute(name: string, cluster: BalsaCluster): Promise<Route> {
  const links = await Promise.all(cluster.nodes.map(({ address }) => Forwarder.start([address])))
  const targets = links.map(({ address }) => address)
  const proxy = await PlaintextProxy.start(name, targets, join(temporaryDirectory(), name))
  const route = { cluster, proxy, links, grpc: new UnaryClient(proxy.address) }
  // Traefik listens before it has read its routes.
  await eventually(() => putAtEachNode(route).then(() => true))
  return route
}

/** Takes a lock and opens a stream to each node. The result checks them, and the proxy, until an event has finished. */
async function startClients({ proxy, links }: Route): Promise<(event: Promise<unknown>) => Promise<void>> {
  const client = new BalsaClient({ endpoints: [proxy.address] })
  // No lease can be renewed during the election.
  const lock = await client.lock(`held/${proxy.name}`, { ttlMs: 3 * ELECTION_MS })
  const sessions = links.map(() => connect(`http://${proxy.address}`).on('error', () => {}))
  // A node ends its other streams by itself once it is stale.
  const headers = {
    ':method': 'POST',
    ':path': '/grpc.health.v1.Health/Watch',
    'content-type': 'application/grpc',
  }
  const streams = sessions.map((session) =>
    session
      .request(headers)
      .on('error', () => {})
      .end(EMPTY_MESSAGE),
  )
  await Promise.all(streams.map((stream) => once(stream, 'data')))
  return async (event) => {
    try {
      const finished = event.then(() => true)
      do assert.equal(await statusOf(sessions[0]!, '/livez'), 200)
      while (!(await Promise.race([finished, sleep(100, false)])))
      assert.ok(!streams.some(({ closed }) => closed), 'a stream was cut')
      lock.signal.throwIfAborted()
      await lock.release()
    } finally {
      for (const session of sessions) session.destroy()
      await client.close()
    }
  }
}

async function statusOf(session: ClientHttp2Session, path: string): Promise<number> {
  const request = session.request({ ':path': path }).resume()
  const [headers] = (await once(request, 'response', { signal: AbortSignal.timeout(CALL_MS) })) as [
    { ':status': number },
  ]
  return headers[':status']
}

async function holdLongElection(cluster: BalsaCluster): Promise<void> {
  for (const node of cluster.nodes) cluster.network.setLinksOf(node, { isCut: true })
  await sleep(ELECTION_MS)
  for (const node of cluster.nodes) cluster.network.setLinksOf(node, {})
  await cluster.ready()
}

async function putAtEachNode({ grpc, links }: Route): Promise<void> {
  for (let i = 0; i < 2 * links.length; i++)
    await grpc.call(ETCD_KV.Put!, { key: Buffer.from('put') }, CALL_MS)
}

/** A `Lock` is a write that stays open. If the proxy repeated it, it would go on waiting at the next node. */
async function checkNoRepeat(route: Route): Promise<void> {
  const { etcd } = await waitAtFirstNode(route)
  route.links[0]!.close()
  await route.links[0]!.open()
  await assertEnds(route, etcd)
}

async function checkRefusal(route: Route): Promise<void> {
  await openAll(route)
  await closeLinks(route.links.slice(0, 1))
  await putAtEachNode(route)
  await openAll(route)
}

/** The wait outlasts the recipes' timeouts, and the caller repeats its call as the manual says. */
async function checkLongWait(route: Route): Promise<void> {
  const waiter = await startWaiter(route, 'balsa')
  const repeat = async (): Promise<void> => {
    let code = await waiter.ended
    while (code === status.UNAVAILABLE) code = await waiter.call()
    assert.equal(code, status.OK)
  }
  const queue = async (): Promise<number[]> => {
    const entries = await route.cluster.client.scan({ prefix: `${waiter.name}/` }).toArray()
    return entries.map(({ createRevision }) => createRevision)
  }
  const before = await queue()
  const release = async (): Promise<void> => {
    await sleep(BOUND_MS + 1000)
    assert.deepEqual(await queue(), before)
    await waiter.blocker.release()
  }
  await Promise.all([repeat(), release()])
}

async function waitAtFirstNode(route: Route): Promise<Record<keyof typeof LOCK, Waiter>> {
  await closeLinks(route.links.slice(1))
  // A call's few retries may all go to closed links, until the health checks have found them.
  await sleep(RISE_MS)
  const waiters = { balsa: await startWaiter(route, 'balsa'), etcd: await startWaiter(route, 'etcd') }
  await openAll(route)
  return waiters
}

interface Waiter {
  readonly name: string
  readonly blocker: { release(): Promise<unknown> }
  /** The result of its first call. */
  readonly ended: Promise<status>
  call(): Promise<status>
}

async function startWaiter(
  { cluster: { client }, grpc, proxy }: Route,
  api: keyof typeof LOCK,
): Promise<Waiter> {
  const lease = await client.lease(LONG_LEASE)
  const name = `awaited/${lease.id}`
  const blocker = await client.lock(name, LONG_LEASE)
  const request = { name: api === 'etcd' ? Buffer.from(name) : name, lease: lease.id }
  const call = () =>
    grpc.call(LOCK[api], request, LONG_LEASE.ttlMs).then(
      () => status.OK,
      ({ code }: ServiceError) => code,
    )
  const ended = call()
  await until(
    `the waiter behind ${proxy.name}`,
    async () => (await client.count({ prefix: `${name}/` })) === 2,
    { evidence: () => proxy.log },
  )
  return { name, blocker, ended, call }
}

async function assertEnds({ proxy }: Route, { ended }: Waiter): Promise<void> {
  const outcome = await Promise.race([ended.then((code) => status[code]), sleep(BOUND_MS, 'still open')])
  // Traefik responds with HTTP status 500.
  assert.match(outcome, proxy.name === 'traefik' ? /UNAVAILABLE|UNKNOWN/ : /UNAVAILABLE/)
}

async function closeLinks(links: readonly Forwarder[]): Promise<void> {
  for (const link of links) link.close()
  // Until the proxy has seen its idle connections close, it may send a call on one.
  await sleep(100)
}

async function openAll({ links }: Route): Promise<void> {
  for (const link of links) await link.open()
  await sleep(RISE_MS)
}
