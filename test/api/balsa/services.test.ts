import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type IncomingHttpHeaders } from 'node:http2'
import { after, before, describe, it, type TestContext } from 'node:test'
import { Client, credentials, status, type ClientDuplexStream, type ServiceError } from '@grpc/grpc-js'
import { grpcFrame } from '../../../bench/etcd/h2load.ts'
import { BalsaClient } from '../../../src/index.ts'
import type { RunningNode } from '../../../src/server/node.ts'
import {
  decodeServerFrame,
  encodeClientFrame,
  encodeClientHello,
  type ClientRequest,
  type ServerResponse,
} from '../../../src/wire/exchange/frames.ts'
import { loadProtos } from '../../../src/wire/proto.ts'
import { exchangeMethod, kvMethods } from '../../../src/wire/services.ts'
import { getManyRequest, getRequest } from '../../../src/wire/unary/reads.ts'
import { clientOnManualClock, realConnector } from '../../support/client-stack.ts'
import { startLiveNode } from '../../support/live-cluster.ts'
import { until } from '../../support/until.ts'
import { healthClient, PlainClient } from '../../requests/support/plain-client.ts'

const HELLO = { protocolMin: 1, protocolMax: 1, forward: false, clusterId: new Uint8Array(0) }
const GET_LARGE = { key: Buffer.from('large'), consistency: 'linearizable', revision: 0 } as const
const MiB = 1024 * 1024

describe("a node's services", () => {
  let node: RunningNode
  let client: BalsaClient
  const plain: { close(): void }[] = []

  before(async () => {
    node = await startLiveNode()
    client = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.put('large', new Uint8Array(MiB))
  })
  after(async () => {
    for (const each of plain) each.close()
    await client.close()
    await node.stop()
  })

  function exchange(): ClientDuplexStream<Uint8Array, Uint8Array> {
    const { path, requestSerialize, responseDeserialize } = exchangeMethod
    const options = { 'grpc.max_receive_message_length': -1, 'grpc.use_local_subchannel_pool': 1 }
    const channel = new Client(node.clientAddress, credentials.createInsecure(), options)
    plain.push(channel)
    const stream = channel.makeBidiStreamRequest(path, requestSerialize, responseDeserialize)
    stream.write(encodeClientHello(HELLO))
    return stream
  }

  it('respond to all requests sent before a half-close, then end the stream', async () => {
    const stream = exchange()
    const responses: ServerResponse[] = []
    stream.on('data', (frame: Uint8Array) => responses.push(...decodeServerFrame(frame).responses))
    const ended = new Promise<void>((resolve, reject) => stream.on('end', resolve).on('error', reject))
    const requests: ClientRequest[] = [
      { id: 1, body: { type: 'openSession', ttlMs: 0 } },
      {
        id: 2,
        body: { type: 'read', keys: [Buffer.from('large')], consistency: 'linearizable', revision: 0 },
      },
      { id: 3, body: { type: 'read', keys: [Buffer.alloc(0)], consistency: 'linearizable', revision: 0 } },
    ]
    stream.write(encodeClientFrame(requests))
    stream.end()
    await ended
    const answers = responses.map(({ id, body }) => [id, body.type]).sort()
    assert.deepEqual(answers, [
      [1, 'result'],
      [2, 'read'],
      [3, 'error'],
    ])
  })

  it('end a stream that is half-closed without a request', async () => {
    const stream = exchange()
    stream.resume()
    const ended = new Promise<void>((resolve, reject) => stream.on('end', resolve).on('error', reject))
    stream.end()
    await ended
  })

  it('buffer a limited amount for a client that does not read, and refuse the rest', async () => {
    const stream = exchange()
    const key = Buffer.from('large')
    for (let id = 1; id <= 160; id++) {
      stream.write(
        encodeClientFrame([{ id, body: { type: 'read', keys: [key], consistency: 'stale', revision: 0 } }]),
      )
      await new Promise((resolve) => setImmediate(resolve))
    }
    // Now read what has arrived. Each response is 1 MiB.
    const kinds = new Map<number, string>()
    await new Promise<void>((resolve, reject) => {
      stream.on('error', reject)
      stream.on('data', (frame: Uint8Array) => {
        for (const { id, body } of decodeServerFrame(frame).responses) {
          kinds.set(id, body.type === 'error' ? body.error.code : body.type)
        }
        if (kinds.size === 160) resolve()
      })
    })
    const served = [...kinds.values()].filter((kind) => kind === 'read').length
    assert.ok(served >= 16 && served < 80, `${served} answers were kept for it, or on their way`)
    assert.ok([...kinds.values()].every((kind) => kind === 'read' || kind === 'RESOURCE_EXHAUSTED'))
    assert.equal((await client.get('large'))?.value.length, MiB, 'others are served')
  })

  it('abort a multi-key response that gets too large, however it was requested', async () => {
    const keys = Array<Buffer>(5).fill(Buffer.from('large'))
    const wanted = /the response would exceed 4194304 bytes: request fewer keys at a time$/
    const { revision } = await client.put('other', '')
    for (const options of [{}, { consistency: 'stale' }, { revision }] as const) {
      await assert.rejects(client.getMany(keys, options), { code: 'INVALID_ARGUMENT', message: wanted })
    }
    assert.equal((await client.getMany(keys.slice(0, 3))).length, 3)
    const { path, requestSerialize, responseDeserialize } = kvMethods.GetMany
    const channel = new Client(node.clientAddress, credentials.createInsecure())
    plain.push(channel)
    const request = getManyRequest.encode({ keys, consistency: 'linearizable', revision: 0 })
    const { code, details } = await new Promise<ServiceError>((resolve, reject) => {
      channel.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error) =>
        error === null ? reject(new Error('it was answered')) : resolve(error),
      )
    })
    assert.equal(code, status.INVALID_ARGUMENT)
    assert.match(details, wanted)
  })

  it("buffer a limited amount for a client's unread unary calls, and refuse its further reads", async () => {
    const session = connect(`http://${node.clientAddress}`, { settings: { initialWindowSize: 0 } })
    session.on('error', () => {})
    const codes: (string | undefined)[] = []
    const refused = new Promise<void>((resolve) => {
      const note = (headers: IncomingHttpHeaders): void => {
        codes.push(headers['grpc-status'] as string | undefined)
        if (codes.length === 60) resolve()
      }
      for (let i = 0; i < 60; i++) {
        const path = { ':method': 'POST', ':path': kvMethods.Get.path }
        const stream = session.request({ ...path, 'content-type': 'application/grpc', te: 'trailers' })
        stream.on('error', () => {})
        stream.on('response', note)
        stream.end(grpcFrame(getRequest.encode(GET_LARGE)))
      }
    })
    await refused
    const busy = codes.filter((code) => code === String(status.RESOURCE_EXHAUSTED)).length
    assert.deepEqual([busy, codes.filter((code) => code === undefined).length], [44, 16])
    assert.equal((await client.get('large'))?.value.length, MiB, 'others are served')
    session.destroy()
  })

  it('serve unary calls without grpc-js, and report that the peer port is not for clients', async () => {
    const request = grpcFrame(getRequest.encode(GET_LARGE))
    const ports = [
      [node.clientAddress, status.OK],
      [node.peerAddress, status.INVALID_ARGUMENT],
    ] as const
    for (const [address, expected] of ports) {
      const session = connect(`http://${address}`)
      const stream = session.request(
        {
          ':method': 'POST',
          ':path': '/balsa.v1.Kv/Get',
          'content-type': 'application/grpc',
          te: 'trailers',
        },
        { endStream: false },
      )
      const said: IncomingHttpHeaders = {}
      for (const event of ['response', 'trailers']) {
        stream.on(event, (headers: IncomingHttpHeaders) => Object.assign(said, headers))
      }
      stream.resume().end(request)
      await once(stream, 'end')
      assert.equal(said['grpc-status'], String(expected), address)
      // grpc-js lists these in a different order.
      assert.equal(said['grpc-accept-encoding'], 'identity,gzip,deflate', `grpc-js answers on ${address}`)
      session.destroy()
    }
  })

  it('serve a large burst of requests in full, without resetting any stream', async () => {
    const stream = exchange()
    let failed: Error | undefined
    stream.on('error', (error: Error) => (failed = error))
    const answers = new Map<number, string>()
    const key = Buffer.from('large')
    const read = (id: number): ClientRequest => {
      return { id, body: { type: 'read', keys: [key], consistency: 'linearizable', revision: 0 } }
    }
    const all = new Promise<void>((resolve) => {
      stream.on('data', (frame: Uint8Array) => {
        for (const { id, body } of decodeServerFrame(frame).responses) {
          answers.set(id, body.type === 'error' ? body.error.code : body.type)
        }
        if (answers.size === 100) resolve()
      })
    })
    stream.write(encodeClientFrame(Array.from({ length: 100 }, (_, i) => read(i + 1))))
    await all
    const kinds = new Set(answers.values())
    assert.deepEqual(kinds, new Set(['read', 'RESOURCE_EXHAUSTED']), 'some at once, the others later')
    assert.equal(failed, undefined)

    const values = await Promise.all(
      Array.from({ length: 100 }, () => client.get('large', { timeoutMs: 30_000 })),
    )
    assert.ok(values.every((entry) => entry?.value.length === MiB))
  })

  it('report their status to a generic grpc.health.v1 client', async () => {
    const health = healthClient(node.clientAddress)
    plain.push(health)
    for (const service of ['', 'balsa.v1.Kv']) {
      assert.deepEqual(await health.call('Check', { service }), { status: 'SERVING' })
    }
  })
})

describe('a node at its client limit', () => {
  /** Times out right after the node has refused the connection, however long that takes. */
  async function getUntilRefused(t: TestContext, endpoint: string): Promise<void> {
    const connector = realConnector()
    const { client, clock } = clientOnManualClock(endpoint, connector)
    await using _client = client
    const connect = connector.connect.bind(connector)
    t.mock.method(connector, 'connect', (...[to, listener, ...rest]: Parameters<typeof connect>) => {
      const closed: typeof listener.closed = (why) => {
        listener.closed(why)
        setImmediate(() => clock.pass(300))
      }
      return connect(to, { message: (bytes) => listener.message(bytes), closed }, ...rest)
    })
    await client.get('a', { timeoutMs: 300 })
  }

  it('refuses new clients with a message in any protocol, keeps serving existing ones, and reports healthy', async (t) => {
    const node = await startLiveNode({ maxConnections: '1' })
    const words = /reached its limit of 1 client connections \(--max-connections/
    const connect = () => new BalsaClient({ endpoints: [node.clientAddress] })
    const [first, second] = [connect(), connect()]
    const plain = new PlainClient(node.clientAddress, loadProtos(), 'balsa.v1.Kv')
    const health = healthClient(node.clientAddress)
    try {
      await first.put('a', '1')
      await assert.rejects(getUntilRefused(t, node.clientAddress), words)
      await assert.rejects(plain.call('Get', { key: Buffer.from('a') }), (error: ServiceError) => {
        assert.equal(error.code, status.UNAVAILABLE)
        return words.test(error.details)
      })
      assert.deepEqual(await health.call('Check', { service: '' }), { status: 'SERVING' })
      assert.equal((await second.status()).nodes[0]!.health, 'serving')
      assert.equal((await first.get('a'))?.text(), '1')
      await first.close()
      assert.equal((await second.get('a'))?.text(), '1')
    } finally {
      for (const each of [first, second, plain, health]) await each.close()
      await node.stop()
    }
  })
})

describe('a node that stops while its process keeps running', () => {
  it('closes a connection even if the client keeps a stream open', async () => {
    const node = await startLiveNode()
    const session = connect(`http://${node.clientAddress}`)
    try {
      const headers = { ':method': 'POST', 'content-type': 'application/grpc', te: 'trailers' }
      const stream = session.request({ ...headers, ':path': exchangeMethod.path }, { endStream: false })
      stream.on('error', () => {})
      stream.write(grpcFrame(Buffer.from(encodeClientHello(HELLO))))
      await once(stream, 'data')
      await node.stop()
      await until('the connection to close', () => session.destroyed)
    } finally {
      session.destroy()
    }
  })
})
