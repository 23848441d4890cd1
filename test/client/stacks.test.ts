// Where grpc-js behaves differently by itself. `npm test -- --grpc-js` runs the library's other tests on it.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { constants, createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import { type AddressInfo, createServer as createTcpServer, type Server, type Socket } from 'node:net'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { after, before, describe, it, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { depsOf } from '../../src/client/client.ts'
import * as grpcJs from '../../src/grpc-js.ts'
import * as builtin from '../../src/index.ts'
import { pacedFrames } from '../../src/rpc/grpc-js/paced-frames.ts'
import { Flag, FrameType, uint32 } from '../../src/rpc/http2/frames.ts'
import { encodeHeaders } from '../../src/rpc/http2/hpack.ts'
import { status } from '../../src/rpc/status.ts'
import { type LiveNode, startLiveNode } from '../support/live-cluster.ts'

const GRPC = { 'content-type': 'application/grpc' }
const MESSAGE = Buffer.from([0, 0, 0, 0, 1, 7])

type Respond = (stream: ServerHttp2Stream) => void

function frame(type: number, flags: number, stream: number, payload: Uint8Array): Buffer {
  return Buffer.concat([uint32(payload.length).subarray(1), Buffer.of(type, flags), uint32(stream), payload])
}

async function serve(t: TestContext, Client: typeof builtin.BalsaClient, respond: Respond) {
  const requests: IncomingHttpHeaders[] = []
  const server = createServer().on('stream', (stream, headers) => {
    requests.push(headers)
    respond((stream as ServerHttp2Stream).on('error', () => {}).resume())
  })
  return { ...(await listen(t, Client, server)), requests, server }
}

/** Starts the server, and returns the runtime of a client for it. */
async function listen(t: TestContext, Client: typeof builtin.BalsaClient, server: Server) {
  server.on('connection', (socket: Socket) => t.after(() => socket.destroy()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  const endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const client = new Client({ endpoints: [endpoint] }).namespace('a/')
  return { ...depsOf(client).runtime, endpoint }
}

/** Resolves when the stream has ended. The request stays open. */
function read(open: (listener: builtin.MessageListener) => unknown) {
  return new Promise<Partial<builtin.StreamStatus> & { messages: number }>((resolve) => {
    let messages = 0
    open({ message: () => messages++, closed: (failure) => resolve({ ...failure, messages }) })
  })
}

let node: LiveNode
before(async () => (node = await startLiveNode()))
after(() => node.stop())

for (const [entry, { BalsaClient }] of [
  ['index', builtin],
  ['grpc-js', grpcJs],
] as const) {
  describe(`the library from ${entry}.ts`, () => {
    for (const limit of [12, 128])
      it(`opens more connections for its watches if a proxy allows ${limit} streams on each`, async (t) => {
        const server = createServer({ settings: { maxConcurrentStreams: limit } })
        let connections = 0
        server.on('connection', () => connections++)
        server.on('stream', (stream: ServerHttp2Stream) => {
          stream.on('error', () => {}).respond({ ':status': 200, ...GRPC })
          stream.resume().write(MESSAGE)
        })
        const { connector, endpoint } = await listen(t, BalsaClient, server)
        const watch = () =>
          new Promise<builtin.MessageStream>((resolve, reject) => {
            const stream = connector.watch(endpoint, { message: () => resolve(stream), closed: reject })
            stream.send(MESSAGE)
            stream.end()
            t.after(() => stream.abort())
          })
        await Promise.all(Array.from({ length: 2 * limit + 1 }, watch))
        for (let i = 0; i < limit; i++) (await watch()).abort()
        assert.equal(connections, 3)
      })

    for (const code of [status.OK, status.UNAVAILABLE, status.PERMISSION_DENIED]) {
      it(`delivers the messages that precede status ${code}`, async (t) => {
        // Node's HTTP/2 server would not send all of this in one packet.
        const response = Buffer.concat([
          frame(
            FrameType.Headers,
            Flag.EndHeaders,
            1,
            encodeHeaders([[':status', '200'], ...Object.entries(GRPC)]),
          ),
          frame(FrameType.Data, 0, 1, Buffer.alloc(100 * MESSAGE.length, MESSAGE)),
          frame(
            FrameType.Headers,
            Flag.EndHeaders | Flag.EndStream,
            1,
            encodeHeaders([['grpc-status', `${code}`]]),
          ),
        ])
        const server = createTcpServer((socket) => {
          socket.on('error', () => {}).write(frame(FrameType.Settings, 0, 0, Buffer.alloc(0)))
          socket.on('data', (bytes: Buffer) => bytes.includes('request') && socket.end(response))
        })
        const { connector, endpoint } = await listen(t, BalsaClient, server)
        const result = await read((listener) =>
          connector.watch(endpoint, listener).send(Buffer.from('request')),
        )
        assert.deepEqual([result.messages, result.code ?? status.OK], [100, code])
      })
    }

    for (const [http, type, code, details] of [
      [200, 'text/html', status.UNIMPLEMENTED, /web page/],
      [302, 'text/html', status.UNIMPLEMENTED, /redirected to \/login/],
      [401, undefined, status.UNAUTHENTICATED, /HTTP status 401/],
      [500, 'text/plain', status.UNAVAILABLE, /HTTP status 500/],
    ] as const) {
      it(`reports HTTP status ${http}, with and without a page`, async (t) => {
        for (const page of ['<html>a page</html>', undefined]) {
          const { connector, endpoint } = await serve(t, BalsaClient, (stream) => {
            stream.respond(
              { ':status': http, 'content-type': type, location: '/login' },
              { endStream: !page },
            )
            stream.end(page)
          })
          const result = await read((listener) => connector.connect(endpoint, listener))
          assert.match(result.details!, details)
          assert.equal(result.code, code)
        }
      })
    }

    const interruptions: Record<string, Respond> = {
      'a refused stream': (stream) => stream.close(constants.NGHTTP2_REFUSED_STREAM),
      'a canceled stream': (stream) => stream.close(constants.NGHTTP2_CANCEL),
      'a reset for overload': (stream) => stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM),
      'a lost connection': (stream) => stream.session!.destroy(),
      'a response without a status': (stream) => stream.respond(GRPC, { endStream: true }),
      'a response without a content type': (stream) => stream.respond({}, { endStream: true }),
    }
    for (const [name, respond] of Object.entries(interruptions)) {
      it(`sends a write once, and leaves its outcome unknown after ${name}`, async (t) => {
        const { connector, endpoint, requests } = await serve(t, BalsaClient, respond)
        const write = connector.transferLeadership(endpoint, '', 3_600_000)
        await assert.rejects(write, { code: 'UNAVAILABLE', outcomeUnknown: true })
        assert.equal(requests.length, 1)
      })
    }

    it('knows that a write was not executed if the connection is refused', async (t) => {
      const { connector, endpoint, server } = await serve(t, BalsaClient, () => {})
      await new Promise((resolve) => server.close(resolve))
      const write = connector.transferLeadership(endpoint, '', 3_600_000)
      await assert.rejects(write, { message: /ECONNREFUSED/, outcomeUnknown: false })
    })

    it('leaves no socket open if a stream is aborted before it connects', async (t) => {
      const { connector, endpoint, server } = await serve(t, BalsaClient, (stream) =>
        stream.close(constants.NGHTTP2_CANCEL),
      )
      connector.connect(endpoint, { message() {}, closed() {} }).abort()
      await read((listener) => connector.connect(endpoint, listener))
      await new Promise((resolve) => server.close(resolve))
    })

    it('lets a process exit without close(), and loads grpc-js only if it is used', async () => {
      const program = `
        import { createRequire } from 'node:module'
        import { BalsaClient } from '${new URL(`../../dist/${entry}.js`, import.meta.url).href}'
        const client = new BalsaClient({ endpoints: ['${node.clientAddress}'], timeoutMs: 60_000 })
        await client.put('k', 'v')
        await client.status()
        for await (const change of client.watch({ prefix: 'k' }, { fromRevision: 1 })) break
        console.log(Object.keys(createRequire(import.meta.url).cache).some((path) => path.includes('@grpc')))`
      const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])
      assert.equal(stdout, `${entry === 'grpc-js'}\n`)
    })
  })
}

describe('the grpc-js entry point', () => {
  it('shares its classes with the main one', () => {
    assert.deepEqual({ ...grpcJs, BalsaClient: builtin.BalsaClient }, { ...builtin })
    class Own extends grpcJs.BalsaClient {}
    const client = new grpcJs.BalsaClient({ endpoints: [node.clientAddress] })
    for (const each of [client, client.namespace('a/')]) {
      const found = [builtin.BalsaClient, grpcJs.BalsaClient, Own].map((type) => each instanceof type)
      assert.deepEqual(found, [true, true, false])
    }
  })

  it("passes on a server's bytes unchanged, wherever they are split", async () => {
    const types = [FrameType.Data, FrameType.Headers, FrameType.Data, FrameType.RstStream]
    const bytes = Buffer.concat(types.map((type) => frame(type, 0, 1, MESSAGE)))
    for (let at = 1; at < bytes.length; at++) {
      const socket = Readable.from([bytes.subarray(0, at), bytes.subarray(at)])
      assert.deepEqual(await buffer(pacedFrames(socket)), bytes)
    }
  })

  it('starts with a wide window, because that of grpc-js cannot grow', async (t) => {
    let windowBytes = 0
    const { connector, endpoint } = await serve(t, grpcJs.BalsaClient, ({ session }) => {
      windowBytes = session!.remoteSettings.initialWindowSize!
      session!.destroy()
    })
    await read((listener) => connector.connect(endpoint, listener))
    assert.ok(windowBytes >= 4_000_000)
  })

  it('uses grpc-js for calls, watches, administration and anonymous probes', async (t) => {
    const { connector, anonymous, endpoint, requests } = await serve(t, grpcJs.BalsaClient, (stream) =>
      stream.session!.destroy(),
    )
    await Promise.allSettled([
      read((listener) => connector.connect(endpoint, listener)),
      read((listener) => connector.watch(endpoint, listener)),
      read((listener) => anonymous!.connect(endpoint, listener)),
      connector.status(endpoint, 60_000),
      connector.transferLeadership(endpoint, '', 60_000),
    ])
    assert.ok(requests.length >= 5)
    for (const headers of requests) assert.match(headers['user-agent']!, /grpc-node-js/)
  })
})
