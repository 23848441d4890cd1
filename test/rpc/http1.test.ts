import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import {
  Agent,
  createServer,
  request,
  type IncomingMessage,
  type Server as HttpServer,
  type ServerResponse,
} from 'node:http'
import { connect } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { closeAll, closeLater, dialByGrpc, testServer } from './support.ts'

const MiB = 1024 * 1024

/**
 * Responds with the method and the body's length and hash, so that a lost byte is detected. Briefly leaves large
 * bodies unread, so that the socket pauses and must resume.
 */
function hashing(): HttpServer {
  const respond = async (incoming: IncomingMessage, answer: ServerResponse): Promise<void> => {
    if (Number(incoming.headers['content-length']) > MiB) await setTimeout(20)
    const hash = createHash('sha256')
    let bytes = 0
    incoming.on('data', (piece: Buffer) => {
      hash.update(piece)
      bytes += piece.length
    })
    incoming.on('end', () => answer.end(`${incoming.method} ${bytes} ${hash.digest('hex')}`))
  }
  return createServer((incoming, answer) => void respond(incoming, answer))
}

function expected(method: string, body: Uint8Array): string {
  return `${method} ${body.length} ${createHash('sha256').update(body).digest('hex')}`
}

describe('HTTP/1.1 on the port of a gRPC server', () => {
  let port: number
  const agent = new Agent({ keepAlive: true, maxSockets: 1 })

  before(async () => {
    const server = testServer({ pages: hashing() })
    closeLater(() => server.destroy())
    port = await server.listen('127.0.0.1', 0)
  })
  after(() => {
    agent.destroy()
    closeAll()
  })

  async function ask(method: string, body: Uint8Array): Promise<{ text: string; reused: boolean }> {
    const outgoing = request({ host: '127.0.0.1', port, method, agent })
    outgoing.end(body)
    const [answer] = (await once(outgoing, 'response')) as [AsyncIterable<Buffer>]
    const pieces: Buffer[] = []
    for await (const piece of answer) pieces.push(piece)
    return { text: Buffer.concat(pieces).toString(), reused: outgoing.reusedSocket }
  }

  it('receives large and small bodies in full, in sequence on one connection', async () => {
    for (const [round, bytes] of [0, 1, 4 * MiB, 10, 100_000].entries()) {
      const body = randomBytes(bytes)
      assert.deepEqual(await ask('POST', body), { text: expected('POST', body), reused: round > 0 })
    }
  })

  for (const at of [1, 2, 3, 4, 20]) {
    it(`accepts a request split into two chunks, the first of ${at} bytes`, async () => {
      // "POST" and "PUT" start with the same letter as the HTTP/2 preface.
      for (const method of ['POST', 'PUT', 'GET']) {
        const text = `${method} / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 5\r\n\r\nhello`
        const socket = connect({ host: '127.0.0.1', port, noDelay: true })
        socket.write(text.slice(0, at))
        await setTimeout(5)
        socket.write(text.slice(at))
        const pieces: Buffer[] = []
        for await (const piece of socket) pieces.push(piece as Buffer)
        assert.ok(
          Buffer.concat(pieces)
            .toString()
            .endsWith(expected(method, Buffer.from('hello'))),
        )
      }
    })
  }

  it('accepts pipelined requests that arrive together', async () => {
    const socket = connect({ host: '127.0.0.1', port })
    const one = 'GET / HTTP/1.1\r\nHost: x\r\n\r\n'
    socket.write(one.repeat(99) + one.replace('\r\n\r\n', '\r\nConnection: close\r\n\r\n'))
    const pieces: Buffer[] = []
    for await (const piece of socket) pieces.push(piece as Buffer)
    assert.equal(Buffer.concat(pieces).toString().split('HTTP/1.1 200').length - 1, 100)
  })

  it('completes in-flight requests when the server closes', async () => {
    let answer = (): void => {}
    const pages = createServer((_, response) => (answer = () => response.end('late')))
    const server = testServer({ pages })
    const address = { host: '127.0.0.1', port: await server.listen('127.0.0.1', 0) }
    const idle = connect(address)
    await once(idle, 'connect')
    const response = once(request(address).end(), 'response')
    await once(pages, 'request')
    const closed = server.close(10_000)
    await once(idle, 'close')
    answer()
    const [{ statusCode }] = (await response) as [IncomingMessage]
    assert.equal(statusCode, 200)
    server.destroy()
    await closed
  })

  it('serves gRPC on the same port', async () => {
    const stream = dialByGrpc(`127.0.0.1:${port}`)
    const [error] = (await once(stream, 'error')) as [Error]
    assert.match(error.message, /UNIMPLEMENTED: Unknown method/)
  })
})
