import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import {
  connect as connectHttp2,
  createServer as createHttp2Server,
  type ClientHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2'
import { connect, createServer, type AddressInfo, type Server } from 'node:net'
import { after, describe, it } from 'node:test'
import { connect as connectTls, createServer as createTlsServer } from 'node:tls'
import { Connection } from '../../../src/rpc/http2/connection.ts'
import type { Headers } from '../../../src/rpc/http2/headers.ts'
import { encodeHeaders, type Field } from '../../../src/rpc/http2/hpack.ts'
import type { Http2Stream, StreamListener } from '../../../src/rpc/http2/stream.ts'

const NO_BYTES = new Uint8Array(0)
/** For 127.0.0.1 and localhost, valid until 2126. */
const [key, cert] = ['key', 'cert'].map((name) =>
  readFileSync(new URL(`../../support/tls/${name}.pem`, import.meta.url)),
)
const closing: (() => void)[] = []

/** Names and values of varied length and content, some of them repeated. */
function oddHeaders(round: number): Record<string, string> {
  return {
    [`x-${round % 7}`]: 'é~ \t!"'.repeat(round % 13) + '.',
    [`y-${round}`]: 'value'.repeat((round * 31) % 80) + '.',
    cookie: `a=${round}`,
    'x-same': 'the same',
  }
}

/** Our server: responds with the same unusual headers, the request data, and trailers. */
function echo(stream: Http2Stream, request: Headers): StreamListener {
  const odd = request.fields.filter(([name]) => /^([xy]-|cookie)/.test(name))
  stream.headers(encodeHeaders([[':status', '200'], ...odd]), false)
  return {
    headers: () => {},
    data: (bytes, from, to) => stream.data(NO_BYTES, Buffer.from(bytes.subarray(from, to))),
    ended: () => stream.headers(encodeHeaders([['x-last', 'word']]), true),
    closed: () => {},
  }
}

const accept = (socket: Parameters<typeof Connection.accept>[0]): void => {
  Connection.accept(socket, { requested: echo, closed: () => {} }, { windowBytes: 100_000 })
}

async function listen(server: Server): Promise<number> {
  server.listen(0, '127.0.0.1')
  closing.push(() => server.close())
  await once(server, 'listening')
  return (server.address() as AddressInfo).port
}

/** Sends a request with Node's client, and checks the response. */
async function requestWithNodeClient(
  session: ClientHttp2Session,
  round: number,
  bytes: number,
): Promise<void> {
  const odd = oddHeaders(round)
  const stream = session.request({ ':method': 'POST', ':path': '/', ...odd })
  const body = Buffer.alloc(bytes, `${round} `)
  stream.end(body)
  const [[headers], [trailers], chunks] = (await Promise.all([
    once(stream, 'response'),
    once(stream, 'trailers'),
    stream.toArray(),
  ])) as [[Record<string, string>], [Record<string, string>], Buffer[]]
  for (const [name, value] of Object.entries(odd)) assert.equal(headers[name], value, name)
  assert.equal(trailers['x-last'], 'word')
  assert.ok(Buffer.concat(chunks).equals(body))
}

/** Sends a request with our client, and resolves to the response. */
function requestWithOurClient(
  connection: Connection,
  fields: Field[],
  body: Buffer,
): Promise<{ headers: Headers[]; body: Buffer }> {
  return new Promise((resolve, reject) => {
    const headers: Headers[] = []
    const chunks: Buffer[] = []
    const block = encodeHeaders([
      [':method', 'POST'],
      [':scheme', 'http'],
      [':path', '/'],
      [':authority', 'a'],
      ...fields,
    ])
    const stream = connection.request(block, false, {
      headers: (each) => headers.push(each),
      data: (bytes, from, to) => chunks.push(Buffer.from(bytes.subarray(from, to))),
      ended: () => resolve({ headers, body: Buffer.concat(chunks) }),
      closed: (code) => reject(new Error(`it broke off with ${code}`)),
    })
    stream.data(NO_BYTES, body)
    stream.end()
  })
}

describe("interoperability with Node's HTTP/2", () => {
  after(() => {
    for (const close of closing.reverse()) close()
  })

  for (const [name, table] of [
    ['a table of the usual size', 4096],
    ['a small table', 200],
    ['no table', 0],
  ] as const) {
    it(`works with Node's client with ${name}`, async () => {
      const port = await listen(createServer(accept))
      const session = connectHttp2(`http://127.0.0.1:${port}`, { maxDeflateDynamicTableSize: table })
      closing.push(() => session.destroy())
      for (let round = 0; round < 60; round++) await requestWithNodeClient(session, round, round)
      await Promise.all(Array.from({ length: 20 }, (_, i) => requestWithNodeClient(session, i, i * 20_000)))
    })
  }

  it("signals an empty table to Node's client whenever the client lowers the table size", async () => {
    const port = await listen(createServer(accept))
    const session = connectHttp2(`http://127.0.0.1:${port}`, { settings: { headerTableSize: 0 } })
    closing.push(() => session.destroy())
    await requestWithNodeClient(session, 1, 1)
    for (const headerTableSize of [8192, 100, 4096, 0]) {
      await new Promise((resolve) => session.settings({ headerTableSize }, resolve))
      await Promise.all([2, 3].map((round) => requestWithNodeClient(session, round, round)))
    }
  })

  it("signals the same to Node's server", async () => {
    const server = createHttp2Server({ settings: { headerTableSize: 0 } })
    server.on('stream', (stream: ServerHttp2Stream) =>
      stream.respond({ ':status': 200 }, { endStream: true }),
    )
    const connection = Connection.dial({ closed: () => {} }, {})
    connection.attach(connect(await listen(server), '127.0.0.1'))
    closing.push(() => connection.destroy())
    for (let round = 0; round < 3; round++) {
      const { headers } = await requestWithOurClient(connection, [], Buffer.alloc(0))
      assert.equal(headers[0]!.get(':status'), '200')
    }
  })

  it("works with Node's server", async () => {
    const server = createHttp2Server().on('stream', (stream: ServerHttp2Stream, headers) => {
      const odd = Object.fromEntries(Object.entries(headers).filter(([name]) => /^[xy]-/.test(name)))
      stream.respond({ ':status': 200, ...odd }, { waitForTrailers: true })
      stream.on('wantTrailers', () => stream.sendTrailers({ 'x-last': 'word' }))
      stream.pipe(stream)
    })
    const port = await listen(server)
    const connection = Connection.dial({ closed: () => {} }, {})
    connection.attach(connect(port, '127.0.0.1'))
    closing.push(() => connection.destroy())
    const one = async (round: number, bytes: number): Promise<void> => {
      const odd = oddHeaders(round)
      const sent = Buffer.alloc(bytes, `${round} `)
      const { headers, body } = await requestWithOurClient(connection, Object.entries(odd), sent)
      assert.equal(headers.length, 2)
      for (const [name, value] of Object.entries(odd)) {
        if (name !== 'cookie') assert.equal(headers[0]!.get(name), value, name)
      }
      assert.equal(headers[1]!.get('x-last'), 'word')
      assert.ok(body.equals(sent))
    }
    for (let round = 0; round < 60; round++) await one(round, round)
    await Promise.all(Array.from({ length: 20 }, (_, i) => one(i, i * 20_000)))
  })

  it('works over TLS, as client and as server', async () => {
    const port = await listen(createTlsServer({ key: key!, cert: cert!, ALPNProtocols: ['h2'] }, accept))
    const session = connectHttp2(`https://localhost:${port}`, { ca: cert! })
    closing.push(() => session.destroy())
    await Promise.all([1, 2, 3].map((i) => requestWithNodeClient(session, i, i * 100_000)))

    const connection = Connection.dial({ closed: () => {} }, {})
    closing.push(() => connection.destroy())
    const socket = connectTls({ port, host: 'localhost', ca: cert!, ALPNProtocols: ['h2'] })
    await once(socket, 'secureConnect')
    connection.attach(socket)
    const sent = Buffer.alloc(200_000, 'secret ')
    const answers = await Promise.all(
      [1, 2, 3].map(() => requestWithOurClient(connection, [['x-a', 'b']], sent)),
    )
    for (const { headers, body } of answers) {
      assert.equal(headers[0]!.get('x-a'), 'b')
      assert.ok(body.equals(sent))
    }
  })
})
