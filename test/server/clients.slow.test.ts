import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import type { Login } from '../../src/client/access/credentials.ts'
import { callAsOperator } from '../../src/client/admin/operator-call.ts'
import { Channel } from '../../src/rpc/channel.ts'
import {
  type ClientInfo,
  clientsMethod,
  type ClientsReport,
  killClientMethod,
} from '../../src/wire/admin/clients.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { encodeClientFrame, encodeClientHello } from '../../src/wire/exchange/frames.ts'
import { loadProtos } from '../../src/wire/proto.ts'
import { exchangeMethod } from '../../src/wire/services.ts'
import { commandOf, NO_SESSION } from '../../src/wire/unary/header.ts'
import { ETCD_PROTOS } from '../api/etcd/support/etcd-client.ts'
import { Watching } from '../api/etcd/support/watching.ts'
import { PlainClient } from '../requests/support/plain-client.ts'
import { callConsole } from '../support/console.ts'
import { logInAsRootAndReader, PASSWORD } from '../support/console-users.ts'
import { allFeatures, LiveCluster } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

const bytes = (key: string): Buffer => Buffer.from(key)
const text = (key: Uint8Array): string => Buffer.from(key).toString()
const OWN_CONNECTION = { 'grpc.use_local_subchannel_pool': 1 }
const ADDRESS = /^127\.0\.0\.1:\d+$/

describe('the clients of a cluster', () => {
  const lines: Record<string, unknown>[] = []
  const plainClients: PlainClient[] = []
  let cluster: LiveCluster
  let leader: string
  let follower: string
  let third: string

  const options = (login?: Login) => ({ endpoints: [third], timeoutMs: 10_000, login })
  const report = (login?: Login): Promise<ClientsReport> =>
    callAsOperator(clientsMethod, { limit: 0 }, options(login))
  const kill = async (id: string, login?: Login): Promise<boolean> =>
    (await callAsOperator(killClientMethod, { id }, options(login))).killed
  const named = ({ clients }: ClientsReport, name: string): ClientInfo[] =>
    clients.filter((each) => each.name === name)

  function connect(address: string, service: string, name: string): PlainClient {
    const protos = service.startsWith('balsa') ? loadProtos() : ETCD_PROTOS
    const client = new PlainClient(address, protos, service, { 'balsa-client-name': name }, OWN_CONNECTION)
    plainClients.push(client)
    return client
  }

  before(async () => {
    const log = { write: (line: string) => void lines.push(JSON.parse(line) as Record<string, unknown>) }
    const settings = { audit: 'on', slowMs: '1', electionMs: '2000' }
    cluster = await LiveCluster.start(temporaryDirectory(), 3, 'clients', settings, log)
    await allFeatures(cluster.nodes)
    const { nodes } = await cluster.client.status()
    leader = nodes.find(({ role }) => role === 'leader')!.clientAddress
    ;[follower, third] = cluster.addresses.filter((address) => address !== leader) as [string, string]
  })

  after(async () => {
    for (const client of plainClients) client.close()
    await cluster[Symbol.asyncDispose]()
  })

  it('include the library, with its watches and leases', async () => {
    await using client = new BalsaClient({ endpoints: [leader], name: 'café' })
    await using lease = await client.lease({ ttlMs: 60_000 })
    await client.put('app/a', '1', { leaseId: lease.id })
    const watch = client.watch({ prefix: 'app/' })
    const event = watch[Symbol.asyncIterator]().next()
    const total = async (count: 'watches' | 'leases'): Promise<number> =>
      named(await report(), 'café').reduce((sum, each) => sum + each[count], 0)
    await until('the watch', async () => (await total('watches')) === 1)
    assert.equal(await total('leases'), 1)
    const main = named(await report(), 'café').find(({ leases }) => leases === 1)!
    assert.match(main.address, ADDRESS)
    assert.equal(main.api, 'balsa')
    assert.ok(main.requests >= 2 && main.bytesInPerSecond > 0 && main.costMicrosPerSecond > 0)
    await client.put('app/b', '2')
    await event
  })

  it('are charged once for a forwarded write, which the audit log attributes to them', async () => {
    const [etcd, unary] = [
      connect(follower, 'etcdserverpb.KV', 'etcd'),
      connect(third, 'balsa.v1.Kv', 'unary'),
    ]
    for (let i = 0; i < 3; i++) await etcd.call('Put', { key: bytes('fw/etcd'), value: bytes('v') })
    // Too large for the shared stream, so it is forwarded in a call of its own.
    await unary.call('Put', { key: bytes('fw/unary'), value: Buffer.alloc(300_000) })
    const all = await report()
    assert.deepEqual(all.missingNodes, [])
    for (const [name, api, count] of [
      ['etcd', 'etcd', 3],
      ['unary', 'balsa', 1],
    ] as const) {
      const [client, ...others] = named(all, name)
      assert.deepEqual([client!.api, client!.requests, others], [api, count, []])
      const audited = () => lines.filter(({ audit, keys }) => audit === true && String(keys) === `fw/${name}`)
      await until('all nodes to apply it', () => audited().length === 3 * count)
      assert.deepEqual(new Set(audited().map(({ address }) => address)), new Set([client!.address]))
    }
    const slow = all.slowRequests.filter(({ key }) => text(key) === 'fw/unary')
    assert.deepEqual(
      slow.map(({ name, method, stages, address }) => [name, method, stages[0]!.name, address]),
      [['unary', 'Put', 'forward', named(all, 'unary')[0]!.address]],
    )
  })

  it('are charged at their own node for a stream that is relayed to the leader', async () => {
    const channel = new Channel(follower, {})
    const stream = channel.stream(exchangeMethod.path, { message() {}, closed() {} }, [
      ['balsa-client-name', 'far'],
    ])
    try {
      const command = encodeCommand(
        commandOf(NO_SESSION, { type: 'put', key: bytes('far/k'), value: bytes('v') }),
      )
      stream.send(encodeClientHello({ protocolMin: 1, protocolMax: 1, forward: true, clusterId: bytes('') }))
      stream.send(
        encodeClientFrame(
          Array.from({ length: 600 }, (_, i) => ({ id: i + 1, body: { type: 'command', command } })),
        ),
      )
      const all = await until('the requests', async () => {
        const latest = await report()
        return named(latest, 'far')[0]?.requests ? latest : undefined
      })
      const [client] = named(all, 'far')
      assert.equal(client!.requests, 600)
      assert.equal(all.hotKeys.find(({ key }) => text(key) === 'far/k')?.clients[0]?.id, client!.id)
      const audited = await until('the writes', () => lines.find(({ keys }) => String(keys) === 'far/k'))
      assert.equal(audited['address'], client!.address)
    } finally {
      channel.close()
    }
  })

  it("include etcd's streams, the JSON API and the console", async () => {
    using watching = new Watching(third)
    for (const key of ['w/1', 'w/2', 'w/3']) await watching.create({ key: bytes(key) })
    const { ID } = (await connect(leader, 'etcdserverpb.Lease', 'granter').call('LeaseGrant', {
      TTL: 60,
    })) as { ID: string }
    await connect(follower, 'etcdserverpb.Lease', 'renewer').stream('LeaseKeepAlive', [{ ID }, { ID }])
    const body = JSON.stringify({ key: btoa('json/k'), value: btoa('v') })
    const headers = { 'user-agent': 'script/1' }
    await (await fetch(`http://${follower}/v3/kv/put`, { method: 'POST', headers, body })).text()
    await callConsole(leader, 'session', {})
    const all = await report()
    assert.equal(all.clients.filter(({ api, watches }) => api === 'etcd' && watches === 3).length, 1)
    assert.deepEqual(
      ['granter', 'renewer'].map((name) => named(all, name)[0]?.leases),
      [1, 1],
    )
    assert.deepEqual(
      named(all, 'script/1').map(({ api, requests }) => [api, requests]),
      [['http', 1]],
    )
    assert.ok(all.clients.some(({ api }) => api === 'console'))
  })

  it('show a lister by its cost and bytes, and a hammer by its rate', async () => {
    for (let batch = 0; batch < 4; batch++)
      await cluster.client.putMany(
        Array.from({ length: 1000 }, (_, i) => [`pods/${batch}-${i}`, 'v'.repeat(500)] as const),
      )
    const lister = connect(follower, 'etcdserverpb.KV', 'lister')
    await using hammer = new BalsaClient({ endpoints: [leader], name: 'hammer' })
    for (let round = 0; round < 10; round++) {
      await lister.call('Range', { key: bytes('pods/'), range_end: bytes('pods0') })
      await Promise.all(Array.from({ length: 300 }, () => hammer.get('flags/dark')))
    }
    const all = await report()
    const top = (rate: 'requestsPerSecond' | 'bytesOutPerSecond'): string =>
      all.clients.reduce((a, b) => (b[rate] > a[rate] ? b : a)).name
    assert.deepEqual([top('requestsPerSecond'), top('bytesOutPerSecond')], ['hammer', 'lister'])
    const costPerRequest = (name: string): number => {
      const { costMicrosPerSecond, requestsPerSecond } = named(all, name).find(
        ({ requests }) => requests >= 10,
      )!
      return costMicrosPerSecond / requestsPerSecond
    }
    assert.equal(named(all, 'lister')[0]!.requests, 10)
    assert.ok(costPerRequest('lister') > costPerRequest('hammer'))
    assert.deepEqual([text(all.hotKeys[0]!.key), all.hotKeys[0]!.clients[0]!.name], ['flags/dark', 'hammer'])
    assert.equal(text(all.hotPrefixes[0]!.key), 'pods/')
    assert.ok(
      all.hotPrefixes[0]!.clients.some(({ name, listsPerSecond }) => name === 'lister' && listsPerSecond),
    )
  })

  it('can be killed through any node, but not through a proxy', async () => {
    await connect(follower, 'etcdserverpb.KV', 'doomed').call('Range', { key: bytes('k') })
    const { id } = named(await report(), 'doomed')[0]!
    const proxied = new PlainClient(third, loadProtos(), 'balsa.v1.Cluster', {
      'x-forwarded-for': '192.0.2.1',
    })
    plainClients.push(proxied)
    await assert.rejects(proxied.call('KillClient', { id }), /only allowed from the node's own machine/)
    assert.equal(await kill(id), true)
    await until('it to close', async () => (await report()).clients.every((client) => client.id !== id))
    for (const unknown of [id, 'n9-1', 'nonsense', '']) assert.equal(await kill(unknown), false)
  })

  it('are visible only to their user and to root', async () => {
    await logInAsRootAndReader(cluster.client, leader)
    const [root, reader] = [
      { user: 'root', password: PASSWORD },
      { user: 'reader', password: PASSWORD },
    ]
    await using admin = new BalsaClient({ endpoints: [leader], name: 'admin', login: root })
    await using app = new BalsaClient({ endpoints: [leader], name: 'app', login: reader })
    await admin.put('secret/k', 'v')
    await Promise.all(
      Array.from({ length: 500 }, () => [
        admin.get('secret/k'),
        admin.get('open/k'),
        app.get('open/k'),
      ]).flat(),
    )
    await assert.rejects(report(), { code: 'UNAUTHENTICATED' })

    const own = await report(reader)
    const everyone = [...own.clients, ...own.slowRequests, ...own.hotKeys.flatMap(({ clients }) => clients)]
    assert.deepEqual(new Set(everyone.map(({ user }) => user)), new Set(['reader']))
    assert.equal(own.totalClients, own.clients.length)
    assert.deepEqual(
      [...own.hotKeys, ...own.hotPrefixes].map(({ key }) => text(key)),
      ['open/k', 'open/'],
    )
    const asRoot = await callAsOperator(clientsMethod, { limit: 0, user: 'root' }, options(reader))
    assert.deepEqual(named(asRoot, 'admin'), [])

    const all = await report(root)
    assert.ok(all.hotKeys.some(({ key }) => text(key) === 'secret/k'))
    const { id } = named(all, 'app').find(({ user }) => user === 'reader')!
    await assert.rejects(kill(id, reader), { code: 'PERMISSION_DENIED' })
    assert.equal(await kill(id, root), true)
    assert.equal(await app.get('open/k'), undefined)
  })

  it('are listed without a majority, along with the nodes that are missing', async () => {
    await Promise.all(
      cluster.nodes.filter(({ clientAddress }) => clientAddress !== third).map((node) => node.kill()),
    )
    const { clients, missingNodes } = await report({ user: 'root', password: PASSWORD })
    assert.ok(clients.length > 0)
    assert.deepEqual(
      missingNodes.map(({ reason }) => reason),
      ['unreachable', 'unreachable'],
    )
  })
})
