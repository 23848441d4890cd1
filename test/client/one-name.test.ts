import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type ServerHttp2Stream } from 'node:http2'
import { type AddressInfo, connect, Socket } from 'node:net'
import { describe, it, type TestContext } from 'node:test'
import { openBackup } from '../../src/client/admin/backup.ts'
import { BalsaClient } from '../../src/client/client.ts'
import { dialUntilResponding } from '../../src/client/network/responding-connection.ts'
import { grpcConnector } from '../../src/client/network/grpc-connector.ts'
import { systemClock } from '../../src/common/clock.ts'
import { Hosts } from '../../src/rpc/hosts.ts'
import { status } from '../../src/rpc/status.ts'
import { exchangeMethod, statusMethod } from '../../src/wire/services.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { until } from '../support/until.ts'
import { FakeCluster } from './support.ts'

const NAME = 'name:1'

function respond(stream: ServerHttp2Stream, message: Uint8Array): void {
  const prefix = Buffer.alloc(5)
  prefix.writeUInt32BE(message.length, 1)
  stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true })
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': status.OK }))
  stream.write(Buffer.concat([prefix, message]))
}

/** A name whose addresses all lead to a node that responds promptly, but has no leader. */
async function cutOffNodes(t: TestContext, addresses: string[]) {
  const cluster = new FakeCluster()
  cluster.elect(undefined, 1)
  const server = createServer().on('stream', (stream: ServerHttp2Stream, { ':path': path }) => {
    stream.on('error', () => {}).resume()
    if (path === exchangeMethod.path) return respond(stream, cluster.n1.hello())
    if (path === statusMethod.path) respond(stream, Buffer.alloc(0))
    else stream.respond({ ':status': 200, 'grpc-status': status.UNAVAILABLE }, { endStream: true })
    stream.end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  const dialed: string[] = []
  const hosts = new Hosts({
    clock: cluster.clock,
    lookup: async () => addresses,
    connect(address) {
      dialed.push(address)
      return connect(port, '127.0.0.1')
    },
  })
  const connector = grpcConnector(undefined, undefined, hosts)
  const client = new BalsaClient({ endpoints: [NAME] }, { connector, clock: systemClock(), random: () => 0 })
  t.after(async () => {
    await client.close()
    server.close()
  })
  return { client, connector, dialed, hosts }
}

type Nodes = Awaited<ReturnType<typeof cutOffNodes>>

const CALLS: Record<string, (nodes: Nodes, signal: AbortSignal) => Promise<unknown>> = {
  'a read': ({ client }, signal) => client.get('k', { signal }),
  'a watch': async ({ client }, signal) => client.watch({ key: 'k' }, { fromRevision: 1, signal }),
  'a status': ({ client }, signal) => client.status({ signal, timeoutMs: 60_000 }),
  'a backup': ({ hosts }, signal) => openBackup([NAME], { hosts, signal }),
  async 'a unary call'({ connector }, signal) {
    while (!signal.aborted) await assert.rejects(connector.transferLeadership(NAME, '', 60_000, signal))
  },
}

describe('a name with several addresses', () => {
  for (const [name, call] of Object.entries(CALLS))
    it(`leads ${name} past nodes that are cut off`, async (t) => {
      const nodes = await cutOffNodes(t, ['a', 'b', 'c'])
      const done = new AbortController()
      call(nodes, done.signal).catch(() => {})
      await until('several connections', () => nodes.dialed.length >= 8 || nodes.dialed.includes('c'))
      done.abort()
      assert.deepEqual([...new Set(nodes.dialed)], ['a', 'b', 'c'])
    })

  it('keeps the working address of a host that has one of each family', async (t) => {
    const { client, dialed } = await cutOffNodes(t, ['127.0.0.1', '::1'])
    await client.status()
    assert.deepEqual([...new Set(dialed)], ['127.0.0.1'])
  })
})

describe('the connection for a change', () => {
  it('outlasts the refusal of further ones, as under a connection limit', async () => {
    const clock = new ManualClock()
    const sockets: Socket[] = []
    const open = (): Socket => {
      sockets.push(new Socket())
      return sockets.at(-1)!
    }
    const hosts = new Hosts({ clock, lookup: async () => ['a'], connect: open })
    const failures: unknown[] = []
    dialUntilResponding(NAME, { hosts }, clock, {
      responded: () => assert.fail('nothing has connected'),
      failed: ({ unprocessed }) => failures.push(unprocessed),
    })
    await clock.advance(600)
    sockets[1]!.emit('error', new Error('refused'))
    await clock.advance(10_000)
    assert.deepEqual([failures, sockets[0]!.destroyed, sockets.length], [[], false, 8])
    for (const socket of sockets) if (socket !== sockets[1]) socket.emit('error', new Error('refused'))
    await clock.advance(1)
    assert.deepEqual(failures, [true])
  })
})
