import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type ClientHttp2Stream } from 'node:http2'
import { connect as connectSocket } from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import {
  compressionAlgorithms,
  credentials,
  makeGenericClientConstructor,
  Metadata,
  status,
  type ClientDuplexStream,
  type ClientReadableStream,
  type ClientWritableStream,
  type ServiceError,
} from '@grpc/grpc-js'
import { grpcFrame } from '../../bench/etcd/h2load.ts'
import { NodeBacklog } from '../../src/rpc/backlog.ts'
import { Flag, FrameType, Setting } from '../../src/rpc/http2/frames.ts'
import { encodeHeaders, type Field } from '../../src/rpc/http2/hpack.ts'
import { until } from '../support/until.ts'
import { Echo, echoService } from './echo-service.ts'
import { codeName, frame, framesOf, GREETING, settings } from './http2/support.ts'
import { closeAll, closeLater, testServer } from './support.ts'

const { RstStream } = FrameType

type Done = (error: ServiceError | null, response?: string) => void

/** The client that grpc-js generates for the service. */
interface Client {
  say(
    request: string,
    metadata: Metadata,
    options: object,
    done: Done,
  ): { cancel(): void; on: NodeJS.EventEmitter['on'] }
  collect(done: Done): ClientWritableStream<string>
  repeat(request: string): ClientReadableStream<string>
  chat(): ClientDuplexStream<string, string>
  close(): void
}

const Client = makeGenericClientConstructor(echoService, 'Echo')

describe('a service written for grpc-js', () => {
  let echo: Echo
  let backlog: NodeBacklog
  let port: number
  let client: Client

  function dial(options = {}): Client {
    const made = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), {
      'grpc.use_local_subchannel_pool': 1,
      ...options,
    }) as unknown as Client
    closeLater(() => made.close())
    return made
  }

  beforeEach(async () => {
    echo = new Echo()
    backlog = new NodeBacklog()
    const server = testServer({ backlog })
    server.addService(echoService, echo.methods)
    port = await server.listen('127.0.0.1', 0)
    closeLater(() => server.destroy())
    client = dial()
  })
  afterEach(closeAll)

  /** The outcome of a unary call: the response, or the status and its message. */
  function say(
    word: string,
    options = {},
    by = client,
  ): Promise<{ outcome: string; error: ServiceError | null }> {
    return new Promise((resolve) => {
      const metadata = new Metadata()
      metadata.set('name', 'somebody')
      by.say(word, metadata, options, (error, response) => {
        resolve({ outcome: error === null ? response! : `${status[error.code]}: ${error.details}`, error })
      })
    })
  }

  it('serves unary calls', async () => {
    assert.equal((await say('hello')).outcome, 'hello')
    assert.equal((await say('')).outcome, '')
    assert.equal((await say('headers')).outcome, 'somebody')
  })

  it('sends metadata with its headers and its trailers', async () => {
    for (const [word, event] of [
      ['headers', 'metadata'],
      ['trailer', 'status'],
    ] as const) {
      const call = client.say(word, new Metadata(), {}, () => {})
      const got = await new Promise<Metadata | { metadata: Metadata }>((resolve) => call.on(event, resolve))
      const metadata = got instanceof Metadata ? got : got.metadata
      assert.deepEqual(metadata.get('mood'), ['good'])
      assert.deepEqual(metadata.get('raw-bin'), [Buffer.from([0, 255])])
    }
  })

  it('fails with a status, message and metadata', async () => {
    const { outcome, error } = await say('fail')
    assert.equal(outcome, 'ABORTED: as “asked”')
    assert.deepEqual(error!.metadata.get('raw-bin'), [Buffer.from([0, 255])])
    assert.equal((await say('half')).outcome, 'ABORTED: \ufffd')
  })

  it('silently omits invalid metadata', async (t) => {
    const complaints = t.mock.method(console, 'error', () => {})
    const call = open(echoService.Say.path, { 'a!b': 'c', odd: 'é', name: 'somebody' })
    call.end(grpcFrame(Buffer.from('headers')))
    const [answer] = (await once(call, 'data')) as [Buffer]
    assert.equal(answer.toString('latin1', 5), 'somebody')
    assert.equal(complaints.mock.callCount(), 0)
  })

  it('fails only the affected call if a handler throws or a message cannot be decoded or encoded', async () => {
    assert.equal((await say('throw')).outcome, 'UNKNOWN: Server method handler threw error thrown')
    assert.equal(
      (await say('undecodable')).outcome,
      'INTERNAL: Error deserializing request: it cannot be read',
    )
    assert.equal(
      (await say('unwritable')).outcome,
      'INTERNAL: Error serializing response: it cannot be written',
    )
    const chat = client.chat()
    chat.write('unwritable')
    const [error] = (await once(chat, 'error')) as [ServiceError]
    assert.equal(error.details, 'Error serializing response: it cannot be written')
    assert.equal((await say('hello')).outcome, 'hello')
  })

  it('collects a stream of requests', async () => {
    const words = Array.from({ length: 2000 }, (_, i) => `${i}-${'x'.repeat(i % 500)}`)
    const collected = await new Promise<string>((resolve, reject) => {
      const call = client.collect((error, response) => (error === null ? resolve(response!) : reject(error)))
      for (const word of words) call.write(word)
      call.end()
    })
    assert.equal(collected, words.join(' '))
  })

  /** Calls a method without grpc-js, whose client always reads eagerly. */
  function open(path: string, more = {}): ClientHttp2Stream {
    const session = connect(`http://127.0.0.1:${port}`)
    closeLater(() => session.destroy())
    return session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', ...more })
  }

  it('writes a stream of responses', async () => {
    const lengths: number[] = []
    for await (const text of client.repeat('500') as AsyncIterable<string>) lengths.push(text.length)
    assert.deepEqual(lengths, new Array(500).fill(10_000))
  })

  it('writes responses no faster than the client reads them', async () => {
    const call = open(echoService.Repeat.path)
    call.end(grpcFrame(Buffer.from('500')))
    await once(call, 'readable')
    for (let before = -1; echo.written > before;) {
      before = echo.written
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
    assert.ok(echo.written < 100, `${echo.written} of 500 were written, and none is read`)
    let length = 0
    for await (const bytes of call as AsyncIterable<Buffer>) length += bytes.length
    assert.equal(length, 500 * 10_005)
  })

  it("drops the calls of a client that reads no responses once the node's backlog is full", async () => {
    // Other clients have filled the node's backlog.
    backlog.bytes = 512 * 1024 * 1024
    const deaf = connectSocket(port, '127.0.0.1')
    closeLater(() => deaf.destroy())
    const chunks: Buffer[] = []
    deaf.on('data', (chunk: Buffer) => chunks.push(chunk))
    /** Why a stream was reset; undefined if it was not. */
    const why = (id: number): string | undefined => {
      const found = framesOf(Buffer.concat(chunks)).find(
        ({ type, stream }) => type === RstStream && stream === id,
      )
      return found && codeName(found.payload.readUInt32BE(0))
    }
    const begin = (id: number, path: string): Buffer => {
      const fields: Field[] = [
        [':method', 'POST'],
        [':scheme', 'http'],
        [':path', path],
        ['content-type', 'application/grpc'],
      ]
      return frame(FrameType.Headers, Flag.EndHeaders, id, encodeHeaders(fields))
    }
    deaf.write(
      Buffer.concat([GREETING, frame(FrameType.Settings, 0, 0, settings([Setting.InitialWindowSize, 0]))]),
    )
    const word = grpcFrame(Buffer.alloc(16_000, 'x'))
    let id = -1
    while (why(id) === undefined && id < 1000) {
      id += 2
      deaf.write(Buffer.concat([begin(id, echoService.Chat.path), frame(FrameType.Data, 0, id, word)]))
      await new Promise((resolve) => setTimeout(resolve, 1))
    }
    await echo.waitFor('chat cancelled')
    assert.ok(id > 120 && id < 200, `${id}`)
    assert.equal(why(id), 'Cancel')
    // Not even an error is kept for it.
    deaf.write(begin(1001, '/no/method'))
    await until('the refusal', () => why(1001) !== undefined)
    assert.equal(why(1001), 'EnhanceYourCalm')
  })

  it('streams in both directions, and ends with an emitted error', async () => {
    const call = client.chat()
    const heard: string[] = []
    call.on('data', (word: string) => heard.push(word))
    for (const word of ['one', 'two', 'three']) {
      call.write(word)
      await once(call, 'data')
    }
    assert.deepEqual(heard, ['one', 'two', 'three'])
    call.write('fail')
    const [error] = (await once(call, 'error')) as [ServiceError]
    assert.deepEqual([error.code, error.details], [status.NOT_FOUND, 'no such word'])
    const polite = client.chat()
    polite.end('last')
    const [last] = (await once(polite, 'data')) as [string]
    assert.equal(last, 'last')
    const [{ code }] = (await once(polite, 'status')) as [{ code: number }]
    assert.equal(code, status.OK)
  })

  it('is notified when a client cancels', async () => {
    const call = client.say('wait', new Metadata(), {}, () => {})
    await echo.waitFor('say waits')
    call.cancel()
    await echo.waitFor('say cancelled')
    for (const [name, stream] of [
      ['repeat', client.repeat('500')],
      ['chat', client.chat()],
    ] as const) {
      stream.on('error', () => {})
      if (name === 'chat') stream.write('hello')
      await once(stream, 'metadata')
      stream.cancel()
      await echo.waitFor(`${name} cancelled`)
    }
  })

  it('ends calls at their deadlines', async () => {
    echo.events.length = 0
    // If this process stalls, the client ends the call before it is sent.
    while (!echo.events.includes('say')) {
      const { outcome } = await say('wait', { deadline: Date.now() + 50 })
      assert.match(outcome, /^DEADLINE_EXCEEDED/)
    }
    await echo.waitFor('say cancelled')
  })

  it('ends a call at its deadline even if the client does not', async () => {
    const stream = open(echoService.Chat.path, { 'grpc-timeout': '30m' })
    stream.write(grpcFrame(Buffer.from('hello')))
    stream.resume()
    const [trailers] = (await once(stream, 'trailers')) as [Record<string, string>]
    assert.equal(trailers['grpc-status'], String(status.DEADLINE_EXCEEDED))
    stream.end()
    await echo.waitFor('chat cancelled')
  })

  it('accepts compressed messages', async () => {
    const zipping = dial({ 'grpc.default_compression_algorithm': compressionAlgorithms.gzip })
    const long = 'long '.repeat(10_000)
    assert.equal((await say(long, {}, zipping)).outcome, long)
    const collected = await new Promise((resolve) => {
      const call = zipping.collect((_error, response) => resolve(response))
      for (const word of ['a', 'b', long, 'c']) call.write(word)
      call.end()
    })
    assert.equal(collected, `a b ${long} c`)
  })

  it('requires an implementation of each method', () => {
    const { collect, repeat, chat } = echo.methods
    assert.throws(
      () => testServer().addService(echoService, { collect, repeat, chat }),
      /no implementation for \/test.Echo\/Say/,
    )
  })
})
