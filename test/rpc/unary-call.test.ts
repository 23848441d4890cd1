import assert from 'node:assert/strict'
import { once } from 'node:events'
import {
  connect,
  constants,
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type IncomingHttpHeaders,
} from 'node:http2'
import { after, before, describe, it } from 'node:test'
import { Client, credentials, Metadata, status, type ServiceError } from '@grpc/grpc-js'
import { deflateSync, gzipSync } from 'node:zlib'
import { grpcFrame } from '../../bench/etcd/h2load.ts'
import type { UnaryCall, UnaryHandler } from '../../src/rpc/unary-call.ts'
import type { Server, ServerOptions } from '../../src/rpc/server.ts'
import { decodeErrorDetail, ERROR_TRAILER } from '../../src/wire/errors/error-detail.ts'
import { kvMethods } from '../../src/wire/services.ts'
import { until } from '../support/until.ts'
import { isGrpcJs, notOnGrpcJs } from './stacks.ts'
import { testServer } from './support.ts'

const MAX_BYTES = 1000
const PATH = kvMethods.Put.path

const PARTIAL_MESSAGES = notOnGrpcJs('grpc-js passes on only whole messages')
const OWN_HEADER_CHECKS = notOnGrpcJs('grpc-js has its own checks of headers')

/** The outcome of a stream. */
interface CallResult {
  readonly headers: IncomingHttpHeaders
  readonly trailers: IncomingHttpHeaders
  readonly body: Buffer
}

function frame(message: Buffer, compressed = 0): Buffer {
  const bytes = grpcFrame(message)
  bytes[0] = compressed
  return bytes
}

/** Responds with the request repeated twice. */
const echo: UnaryHandler = (call) => call.respond(Buffer.concat([call.request, call.request]))

describe('unary calls', () => {
  const servers: Server[] = []
  let session: ClientHttp2Session
  let grpc: Client
  let handler: UnaryHandler
  let port: number

  /** @param more additional server options */
  async function listen(more: Partial<ServerOptions> = {}): Promise<number> {
    const server = testServer({ maxRequestBytes: MAX_BYTES, ...more })
    servers.push(server)
    server.addUnaryHandlers(new Map([[PATH, (call) => handler(call)]]))
    return server.listen('127.0.0.1', 0)
  }

  before(async () => {
    port = await listen()
    session = connect(`http://127.0.0.1:${port}`)
    grpc = new Client(`127.0.0.1:${port}`, credentials.createInsecure())
  })

  after(() => {
    session.destroy()
    grpc.close()
    for (const server of servers) server.destroy()
  })

  function open(more: Record<string, string> = {}): ClientHttp2Stream {
    return session.request({
      ':method': 'POST',
      ':path': PATH,
      'content-type': 'application/grpc',
      te: 'trailers',
      ...more,
    })
  }

  async function answerTo(stream: ClientHttp2Stream): Promise<CallResult> {
    const chunks: Buffer[] = []
    let [headers, trailers]: IncomingHttpHeaders[] = [{}, {}]
    stream.on('response', (got) => (headers = got))
    stream.on('trailers', (got: IncomingHttpHeaders) => (trailers = got))
    stream.on('data', (chunk: Buffer) => chunks.push(chunk))
    await once(stream, 'end')
    return { headers: headers!, trailers: trailers!, body: Buffer.concat(chunks) }
  }

  function asked(body: Buffer, more?: Record<string, string>): Promise<CallResult> {
    const stream = open(more)
    stream.end(body)
    return answerTo(stream)
  }

  /** Makes a call with the grpc-js client. */
  function call(request: Buffer, options: { deadline?: number; metadata?: Metadata } = {}) {
    const { path, requestSerialize, responseDeserialize } = kvMethods.Put
    const { deadline, metadata = new Metadata() } = options
    return new Promise<{ error: ServiceError | null; response: Uint8Array | undefined }>((resolve) => {
      grpc.makeUnaryRequest(
        ...([path, requestSerialize, responseDeserialize, request, metadata] as const),
        deadline === undefined ? {} : { deadline },
        (error, response) => resolve({ error, response }),
      )
    })
  }

  it('return a message and status 0', async () => {
    handler = echo
    const { headers, trailers, body } = await asked(frame(Buffer.from('ab')))
    assert.equal(headers[':status'], 200)
    assert.equal(headers['content-type'], isGrpcJs() ? 'application/grpc+proto' : 'application/grpc')
    assert.deepEqual(body, frame(Buffer.from('abab')))
    assert.equal(trailers['grpc-status'], '0')
  })

  it('may arrive in chunks of any size, and may be empty', async () => {
    handler = echo
    const stream = open()
    for (const byte of frame(Buffer.from('pieces'))) {
      stream.write(Buffer.of(byte))
      await new Promise((resolve) => setTimeout(resolve, 1))
    }
    stream.end()
    assert.deepEqual((await answerTo(stream)).body, frame(Buffer.from('piecespieces')))
    assert.deepEqual((await asked(frame(Buffer.alloc(0)))).body, frame(Buffer.alloc(0)))
  })

  it('work with the grpc-js client: responses, errors with metadata, deadlines and forwarding', async () => {
    handler = echo
    assert.equal(Buffer.from((await call(Buffer.from('x'))).response!).toString(), 'xx')

    handler = (call) => {
      const metadata = new Metadata()
      metadata.set('balsa-error-bin', Buffer.from([0, 255]))
      const details = `50 % of “it”, ${Number.isFinite(call.deadline)}`
      call.fail({ code: status.ABORTED, details, metadata })
    }
    const { error } = await call(Buffer.from('x'))
    assert.equal(error!.code, status.ABORTED)
    assert.equal(error!.details, '50 % of “it”, false')
    assert.deepEqual(error!.metadata.get('balsa-error-bin'), [Buffer.from([0, 255])])

    const patient = await call(Buffer.from('x'), { deadline: Date.now() + 60_000 })
    assert.equal(patient.error!.details, '50 % of “it”, true')
  })

  it('end at their deadline, and work on them stops', async () => {
    let waits: UnaryCall | undefined
    let cancelled = 0
    handler = (call) => {
      waits = call
      call.onCancel(() => cancelled++)
    }
    const { headers } = await asked(frame(Buffer.from('x')), { 'grpc-timeout': '20m' })
    assert.equal(headers['grpc-status'], String(status.DEADLINE_EXCEEDED))
    assert.ok(Math.abs(waits!.deadline - Date.now()) < 10_000)
    assert.equal(cancelled, 1)
    waits!.respond(Buffer.from('too late'))
    waits!.fail({ code: status.INTERNAL, details: 'too late' })
    assert.equal(cancelled, 1)
  })

  it('ignore a response after the client disconnects', async () => {
    const stream = open()
    const gone = new Promise<UnaryCall>((resolve) => {
      handler = (call) => {
        call.onCancel(() => resolve(call))
        stream.close(constants.NGHTTP2_CANCEL)
      }
    })
    stream.on('error', () => {})
    stream.end(frame(Buffer.from('x')))
    ;(await gone).respond(Buffer.from('nobody hears it'))
    handler = echo
    assert.equal((await asked(frame(Buffer.from('next')))).trailers['grpc-status'], '0')
  })

  it('reject invalid and oversized messages', PARTIAL_MESSAGES, async () => {
    handler = () => assert.fail('it was taken for a message')
    const whole = frame(Buffer.from('message'))
    const large = frame(Buffer.alloc(MAX_BYTES + 1))
    const wrong: [what: string, body: Buffer, code: status, words: RegExp][] = [
      ['nothing', Buffer.alloc(0), status.UNIMPLEMENTED, /no%20request%20message/],
      ['half a prefix', whole.subarray(0, 4), status.UNIMPLEMENTED, /no%20request%20message/],
      ['half a message', whole.subarray(0, 9), status.INTERNAL, /truncated%20request/],
      ['two messages', Buffer.concat([whole, whole]), status.UNIMPLEMENTED, /second/],
      ['a message and a byte', Buffer.concat([whole, Buffer.of(0)]), status.UNIMPLEMENTED, /second/],
      ['compressed', frame(Buffer.from('x'), 1), status.INTERNAL, /compressed/],
      ['too large', large, status.INVALID_ARGUMENT, /1001%20bytes,%20at%20most%201000/],
      ['too large by its prefix', large.subarray(0, 5), status.INVALID_ARGUMENT, /1001%20bytes/],
    ]
    for (const [what, body, code, words] of wrong) {
      const { headers } = await asked(body)
      assert.equal(headers['grpc-status'], String(code), what)
      assert.match(String(headers['grpc-message']), words, what)
    }
    handler = echo
    assert.equal((await asked(frame(Buffer.alloc(MAX_BYTES)))).body.length, 5 + 2 * MAX_BYTES, 'the largest')
  })

  it('are definitely not executed if they are too large', async () => {
    handler = () => assert.fail('it was taken')
    const { error } = await call(Buffer.alloc(MAX_BYTES + 1))
    const [trailer] = error!.metadata.get(ERROR_TRAILER)
    const { code, notExecuted } = decodeErrorDetail(trailer as Buffer)
    assert.deepEqual([code, notExecuted], ['INVALID_ARGUMENT', true])
  })

  it('are drained after a refusal, so that incoming data blocks nothing', async () => {
    handler = echo
    const stream = open()
    const answer = answerTo(stream)
    const large = frame(Buffer.alloc(MAX_BYTES + 1))
    stream.write(isGrpcJs() ? large : large.subarray(0, 5))
    assert.equal((await answer).headers['grpc-status'], String(status.INVALID_ARGUMENT))
    // More than the stream and session windows can hold.
    for (let i = 0; i < 200; i++) stream.write(Buffer.alloc(1000))
    stream.end()
    await once(stream, 'close')
    assert.equal((await asked(frame(Buffer.from('next')))).trailers['grpc-status'], '0')
  })

  it('can return intact responses larger than any window, concurrently', async () => {
    handler = (call) => call.respond(Buffer.alloc(300_000, call.request))
    const answers = await Promise.all(
      Array.from({ length: 40 }, (_, i) => asked(frame(Buffer.from(String.fromCharCode(97 + (i % 26)))))),
    )
    for (const [i, { body, trailers }] of answers.entries()) {
      assert.deepEqual(body, frame(Buffer.alloc(300_000, String.fromCharCode(97 + (i % 26)))))
      assert.equal(trailers['grpc-status'], '0')
    }
  })

  it('may use gRPC compression', notOnGrpcJs('grpc-js decompresses, with its own errors'), async () => {
    handler = echo
    for (const [encoding, compress] of [
      ['gzip', gzipSync],
      ['deflate', deflateSync],
    ] as const) {
      const more = { 'grpc-encoding': encoding }
      const { trailers, body } = await asked(frame(compress('zip'), 1), more)
      assert.deepEqual([body, trailers['grpc-status']], [frame(Buffer.from('zipzip')), '0'])
      assert.deepEqual(
        (await asked(frame(Buffer.from('as it is')), more)).body,
        frame(Buffer.from('as it isas it is')),
      )
      assert.equal(
        (await asked(frame(compress(Buffer.alloc(MAX_BYTES)), 1), more)).trailers['grpc-status'],
        '0',
      )
      const unknown = await asked(frame(compress('zip'), 1), { 'grpc-encoding': 'zip' })
      assert.equal(unknown.headers['grpc-status'], String(status.UNIMPLEMENTED))
      for (const [bytes, code, words] of [
        [compress(Buffer.alloc(MAX_BYTES + 1)), status.RESOURCE_EXHAUSTED, /more%20than%201000/],
        [Buffer.from('no such thing'), status.INTERNAL, /cannot%20be%20decompressed/],
      ] as const) {
        const refused = await asked(frame(bytes, 1), more)
        assert.equal(refused.headers['grpc-status'], String(code))
        assert.match(String(refused.headers['grpc-message']), words)
      }
    }
  })

  describe('from a client that reads nothing', () => {
    const MiB = 1024 * 1024

    /** Opens `count` calls on a separate connection without ever reading them, and waits for their requests. */
    async function unread(count: number, answers: (call: UnaryCall) => void, at = port) {
      const deaf = connect(`http://127.0.0.1:${at}`, { settings: { initialWindowSize: 0 } })
      const streams: ClientHttp2Stream[] = []
      const closed = new Promise<string>((resolve) =>
        deaf.once('close', () => resolve('the connection closed')),
      )
      const asked = new Promise<string>((resolve) => {
        let seen = 0
        handler = (call) => {
          answers(call)
          if (++seen === count) resolve('all were asked')
        }
      })
      deaf.on('error', () => {})
      for (let i = 0; i < count; i++) {
        const stream = deaf.request({
          ':method': 'POST',
          ':path': PATH,
          'content-type': 'application/grpc',
        })
        stream.on('error', () => {})
        stream.end(frame(Buffer.from('x')))
        streams.push(stream)
      }
      return { deaf, streams, closed, outcome: await Promise.race([asked, closed]) }
    }

    it('should be refused if they are reads once 16 MiB are queued for it; others are served', async () => {
      const kinds: boolean[] = []
      const calls: UnaryCall[] = []
      const { deaf, streams, outcome } = await unread(40, (call) => {
        calls.push(call)
        kinds.push(call.congested)
        if (!call.congested) call.respond(Buffer.alloc(MiB))
      })
      assert.equal(outcome, 'all were asked')
      // The sixteenth exceeds 16 MiB because of its prefix and the per-call overhead.
      assert.deepEqual([kinds.indexOf(true), kinds.filter(Boolean).length], [16, 24])
      handler = (call) => call.respond(Buffer.from(`${call.congested}`))
      assert.equal((await asked(frame(Buffer.from('x')))).body.subarray(5).toString(), 'false')
      // Calls that the client cancels no longer count toward its backlog.
      const closed = Promise.all(streams.slice(0, 16).map((stream) => once(stream, 'close')))
      for (const stream of streams.slice(0, 16)) stream.close(constants.NGHTTP2_CANCEL)
      await closed
      await until('room for answers', () => !calls.at(-1)!.congested)
      deaf.destroy()
    })

    it('close its connection once 64 MiB are queued for it', async () => {
      const calls: UnaryCall[] = []
      const { closed } = await unread(100, (call) => {
        calls.push(call)
        call.respond(Buffer.alloc(MiB))
      })
      assert.equal(await closed, 'the connection closed')
      assert.ok(calls.length >= 65 && calls.length <= 100)
      assert.ok(calls.at(-1)!.congested, 'nobody takes its answer')
    })

    it('are dropped individually if the caller is another node, which serves many clients', async () => {
      const atNodes = await listen({ forwarded: true })
      const { deaf, streams, outcome } = await unread(70, (call) => call.respond(Buffer.alloc(MiB)), atNodes)
      assert.equal(outcome, 'all were asked')
      const lost = streams.slice(64)
      await Promise.all(
        lost.map(
          (stream) =>
            new Promise((resolve) => {
              if (stream.destroyed) resolve(undefined)
              else stream.once('close', resolve)
            }),
        ),
      )
      // A grpc-js server cannot reset a stream, so it sends a status.
      const expected = isGrpcJs() ? constants.NGHTTP2_NO_ERROR : constants.NGHTTP2_ENHANCE_YOUR_CALM
      assert.ok(lost.every(({ rstCode }) => rstCode === expected))
      assert.ok(streams.slice(0, 64).every(({ destroyed }) => !destroyed))
      assert.deepEqual([deaf.destroyed, deaf.closed], [false, false])
      deaf.destroy()
    })
  })

  it('end with their response, even if the client has not ended its request', async () => {
    const headers = { ':method': 'POST', ':path': '/balsa.v1.Kv/Nothing', 'content-type': 'application/grpc' }
    const stream = session.request(headers)
    const closed = once(stream.resume(), 'close')
    const [{ 'grpc-status': code }] = (await once(stream, 'response')) as [IncomingHttpHeaders]
    await closed
    assert.deepEqual([code, stream.rstCode], [String(status.UNIMPLEMENTED), constants.NGHTTP2_NO_ERROR])
  })

  it('list the supported compressions, whether or not they succeed', async () => {
    handler = echo
    const right = await asked(frame(Buffer.from('x')))
    const wrong = await asked(frame(Buffer.from('x'), 1), { 'grpc-encoding': 'snappy' })
    assert.equal(wrong.headers['grpc-status'], String(status.UNIMPLEMENTED))
    // grpc-js omits the list from a response that is only a status.
    for (const { headers } of isGrpcJs() ? [right] : [right, wrong])
      assert.equal(
        headers['grpc-accept-encoding'],
        isGrpcJs() ? 'identity,deflate,gzip' : 'identity,gzip,deflate',
      )
  })

  it('are rejected individually if their metadata is too large', OWN_HEADER_CHECKS, async () => {
    handler = (call) => setTimeout(() => call.respond(call.request), 50)
    const metadata = new Metadata()
    metadata.set('baggage', 'x'.repeat(60_000))
    const [before, large, after] = await Promise.all([
      call(Buffer.from('before')),
      call(Buffer.from('large'), { metadata }),
      call(Buffer.from('after')),
    ])
    assert.equal(large.error?.code, status.RESOURCE_EXHAUSTED)
    assert.match(large.error.details, /call metadata is too large: the limit is 16384 bytes/)
    assert.deepEqual(
      [before, after].map(({ response }) => String(response)),
      ['before', 'after'],
    )
  })

  it('report what is wrong with their headers', OWN_HEADER_CHECKS, async () => {
    handler = echo
    const cases: [more: Record<string, string>, status: RegExp][] = [
      [{ ':path': '/balsa.v1.Kv/Nothing' }, /^200 12$/],
      [{ 'content-type': 'text/plain' }, /^415 $/],
      [{ 'content-type': 'application/grpc-web' }, /^415 $/],
      [{ 'grpc-timeout': 'soon' }, /^200 13$/],
    ]
    for (const [more, expected] of cases) {
      const { headers, trailers } = await asked(frame(Buffer.from('x')), more)
      const grpcStatus = headers['grpc-status'] ?? trailers['grpc-status']
      assert.match([headers[':status'], grpcStatus].join(' '), expected)
    }
    const head = session.request({ ':method': 'HEAD' })
    const [{ ':status': code }] = (await once(head, 'response')) as [IncomingHttpHeaders]
    await once(head.resume(), 'end')
    assert.equal(code, 415)
  })
})
