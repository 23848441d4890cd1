import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect, constants, type ClientHttp2Session, type IncomingHttpHeaders } from 'node:http2'
import { after, before, beforeEach, describe, it } from 'node:test'
import type { PlainHandler, PlainRequest, PlainResponse } from '../../src/rpc/plain-request.ts'
import { kvMethods } from '../../src/wire/services.ts'
import { http2Request } from '../support/http2-requests.ts'
import { until } from '../support/until.ts'
import { closeAll, closeLater, testServer } from './support.ts'

const MiB = 1024 * 1024

describe('non-gRPC HTTP/2 requests', () => {
  let session: ClientHttp2Session
  let handler: PlainHandler
  let last: { readonly request: PlainRequest; readonly response: PlainResponse }

  before(async () => {
    const pages = createServer()
    pages.on('request', (request: PlainRequest, response: PlainResponse) => {
      last = { request, response }
      handler(request, response)
    })
    const server = testServer({ pages })
    server.addUnaryHandlers(new Map([[kvMethods.Put.path, (call) => call.respond(call.request)]]))
    closeLater(() => server.destroy())
    session = connect(`http://127.0.0.1:${await server.listen('127.0.0.1', 0)}`)
    closeLater(() => session.destroy())
  })
  beforeEach(() => {
    handler = (request, response) => void request.pipe(response)
  })
  after(closeAll)

  it('have the method, the path and the headers', async () => {
    handler = ({ method, url, headers }, response) => {
      response.writeHead(201, { 'Content-Type': 'application/json', 'X-Count': 5 })
      response.end(JSON.stringify([method, url, headers]))
    }
    const asked = {
      ':method': 'PUT',
      ':path': '/a?b=c',
      ':authority': 'node',
      'x-name': 'value',
      'content-type': 'text/plain',
    }
    const { status, headers, body } = await http2Request(session, asked, 'body')
    assert.deepEqual([status, headers['content-type'], headers['x-count']], [201, 'application/json', '5'])
    assert.ok(Math.abs(Date.now() - Date.parse(headers.date!)) < 10_000)
    assert.deepEqual(JSON.parse(body.toString()), [
      'PUT',
      '/a?b=c',
      { host: 'node', 'x-name': 'value', 'content-type': 'text/plain' },
    ])
  })

  it('and their responses carry bodies of any size, concurrently', async () => {
    const sizes = [0, 1, 100_000, 5 * MiB, 10, 3 * MiB]
    await Promise.all(
      sizes.map(async (size) => {
        const sent = randomBytes(size)
        const { body } = await http2Request(session, { ':method': 'POST' }, sent)
        assert.ok(body.equals(sent), `${size} bytes`)
      }),
    )
  })

  it('get only headers in response to HEAD', async () => {
    handler = (_, response) => {
      response.writeHead(200, { 'Content-Length': 4 })
      response.end('text')
    }
    const { status, headers, body } = await http2Request(session, { ':method': 'HEAD' })
    assert.deepEqual([status, headers['content-length'], body.length], [200, '4', 0])
  })

  it('apply backpressure for a slow handler or a slow client', async () => {
    handler = () => {}
    const stream = session.request({ ':method': 'POST' })
    const sent = Buffer.alloc(4 * MiB, 'x')
    stream.end(sent)
    await until('a request that waits', () => last?.request.readableLength > 0)
    assert.ok(last.request.readableLength < MiB)
    last.request.pipe(last.response)
    await once(stream, 'response')
    // The response is not being read yet.
    await until('an answer that waits', () => last.response.writableNeedDrain)
    assert.ok(
      (await stream.toArray()).reduce((sum: number, { length }: Buffer) => sum + length, 0) === sent.length,
    )
  })

  it('can get a response before they end, which ends them', async () => {
    handler = (_, response) => response.end('enough')
    const stream = session.request({ ':method': 'POST' })
    stream.write(Buffer.alloc(MiB))
    const pieces = (await stream.toArray()) as Buffer[]
    assert.equal(Buffer.concat(pieces).toString(), 'enough')
    assert.equal(stream.rstCode, constants.NGHTTP2_NO_ERROR)
    assert.ok(last.response.writableFinished)
  })

  it('notify the handler when the client disconnects', async () => {
    handler = (request, response) => {
      request.resume()
      response.write('one')
    }
    const stream = session.request({ ':method': 'POST' }, { endStream: true })
    await once(stream, 'data')
    stream.close(constants.NGHTTP2_CANCEL)
    await once(last.response, 'close')
    assert.equal(last.response.writableFinished, false)
    // Writing now is harmless.
    last.response.end('two')
    handler = (_, response) => response.end()
    assert.equal((await http2Request(session, { ':method': 'POST' }, 'x')).status, 200)
  })

  it('are aborted for the client if the handler aborts', async () => {
    handler = (_, response) => {
      response.write('one')
      setImmediate(() => response.destroy())
    }
    const stream = session.request({ ':method': 'POST' }, { endStream: true })
    stream.resume().on('error', () => {})
    await once(stream, 'close')
    assert.equal(stream.rstCode, constants.NGHTTP2_CANCEL)
  })

  it('get 100 Continue if they wait for it before sending a body', async () => {
    const stream = session.request({ ':method': 'POST', expect: '100-continue' })
    await once(stream, 'continue')
    stream.end('body')
    assert.equal(Buffer.concat((await stream.toArray()) as Buffer[]).toString(), 'body')
  })

  it('are rejected individually if their headers are too large', async () => {
    const beside = session.request({ ':method': 'POST' })
    const large = await http2Request(session, { ':path': '/x', cookie: 'x'.repeat(20_000) })
    assert.deepEqual([large.status, large.body.toString()], [431, 'The request headers are too large.\n'])
    // Without their path, too.
    assert.equal((await http2Request(session, { ':path': `/${'x'.repeat(20_000)}` })).status, 431)
    beside.end('well')
    assert.equal(Buffer.concat((await beside.toArray()) as Buffer[]).toString(), 'well')
  })

  it('are drained even if they were rejected before their body arrived', async () => {
    const stream = session.request({ ':method': 'POST', ':path': kvMethods.Put.path, 'content-length': 1 })
    const closed = new Promise((resolve) => stream.on('error', () => {}).on('close', resolve))
    await once(stream, 'data')
    stream.end('longer than it was said to be')
    await closed
    assert.equal(stream.rstCode, constants.NGHTTP2_PROTOCOL_ERROR)
  })

  it('are not served by gRPC methods', async () => {
    const asked = { ':method': 'POST', ':path': kvMethods.Put.path, 'content-type': 'application/json' }
    const { status, body } = await http2Request(session, asked, '{}')
    assert.deepEqual([status, body.toString()], [415, `${kvMethods.Put.path} speaks gRPC only.\n`])
    const stream = session.request({ ...asked, 'content-type': 'application/grpc' })
    stream.end(Buffer.alloc(5))
    const [headers] = (await once(stream, 'response')) as [IncomingHttpHeaders]
    assert.equal(headers['content-type'], 'application/grpc')
    stream.resume()
  })
})
