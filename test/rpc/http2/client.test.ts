import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Connection, type ConnectionOptions } from '../../../src/rpc/http2/connection.ts'
import { ErrorCode, Flag, FrameType, PREFACE, Setting } from '../../../src/rpc/http2/frames.ts'
import { encodeHeaders } from '../../../src/rpc/http2/hpack.ts'
import { CONNECTION_LIMITS } from '../../../src/rpc/http2/limits.ts'
import type { Http2Stream, StreamListener } from '../../../src/rpc/http2/stream.ts'
import { frame, framesOf, MemorySocket, REQUEST, settings, turn, uint32, type Frame } from './support.ts'

const RESPONSE = encodeHeaders([[':status', '200']])

const NOOP_LISTENER: StreamListener = { headers() {}, data() {}, ended() {}, closed() {} }

/** The client side of a connection. The test acts as the server. */
class Dialed {
  readonly socket = new MemorySocket()
  readonly connection: Connection

  constructor(options: ConnectionOptions = {}) {
    this.connection = Connection.dial({ closed: () => {} }, options)
  }

  request(last = true): Http2Stream {
    return this.connection.request(REQUEST, last, NOOP_LISTENER)
  }

  greet(...pairs: [number, number][]): void {
    this.connection.receive(frame(FrameType.Settings, 0, 0, settings(...pairs)))
  }

  /** The frames written, without the preface and connection-level frames. */
  get frames(): Frame[] {
    return framesOf(this.socket.written.subarray(PREFACE.length)).filter(({ stream }) => stream > 0)
  }

  get sent(): string[] {
    const names = Object.entries(FrameType)
    return this.frames.map(({ type, stream }) => `${names.find(([, each]) => each === type)![0]} ${stream}`)
  }
}

describe('an HTTP/2 client connection', () => {
  it('sends nothing more on a stream that both sides have ended', async () => {
    const client = new Dialed()
    client.connection.attach(client.socket)
    const listener = { ...NOOP_LISTENER, ended: () => stream.reset(ErrorCode.Cancel) }
    const stream: Http2Stream = client.connection.request(REQUEST, true, listener)
    client.greet()
    client.connection.receive(frame(FrameType.Headers, Flag.EndHeaders | Flag.EndStream, 1, RESPONSE))
    await turn()
    assert.deepEqual(client.sent, ['Headers 1'])
  })

  it('sends nothing for a stream that was aborted before it opened', async () => {
    const client = new Dialed()
    const first = client.request()
    client.request()
    first.reset(ErrorCode.Cancel)
    client.connection.attach(client.socket)
    await turn()
    assert.deepEqual(client.sent, ['Headers 3'])
  })

  it('opens streams in order, even if some had to wait for the socket', async () => {
    const client = new Dialed()
    client.connection.attach(client.socket)
    client.greet([Setting.InitialWindowSize, 2 ** 30])
    client.connection.receive(frame(FrameType.WindowUpdate, 0, 0, uint32(2 ** 30)))
    await turn()
    client.socket.stuck = true
    const long = client.request(false)
    for (let i = 0; i < 20; i++) long.data(new Uint8Array(5), new Uint8Array(16_000))
    await turn()
    client.request()
    // There is room for a few headers again, but no drain event was emitted.
    for (let i = 0; i < 4; i++) client.socket.takeOne()
    client.request()
    await turn()
    client.socket.unstick()
    await turn()
    const begun = client.frames.filter(({ type }) => type === FrameType.Headers).map(({ stream }) => stream)
    assert.deepEqual(begun, [1, 3, 5])
  })

  it('can end a stream whose window is negative', async () => {
    const client = new Dialed()
    client.connection.attach(client.socket)
    client.greet()
    const stream = client.request(false)
    stream.data(new Uint8Array(0), new Uint8Array(100))
    await turn()
    client.socket.stuck = true
    client.connection.request(encodeHeaders([['x', 'x'.repeat(150_000)]]), true, NOOP_LISTENER)
    stream.end()
    client.greet([Setting.InitialWindowSize, 0])
    await turn()
    client.socket.unstick()
    await turn()
    const ends = client.frames.filter(({ type, stream: id }) => type === FrameType.Data && id === 1).slice(1)
    assert.deepEqual(
      ends.map(({ flags, payload }) => [flags, payload.length]),
      [[Flag.EndStream, 0]],
    )
  })

  it('opens no more concurrent streams than the server allows', async () => {
    const client = new Dialed()
    client.connection.attach(client.socket)
    client.greet([Setting.MaxConcurrentStreams, 2])
    const streams = Array.from({ length: 5 }, () => client.request())
    streams[3]!.reset(ErrorCode.Cancel)
    await turn()
    assert.deepEqual(client.sent, ['Headers 1', 'Headers 3'])
    client.connection.receive(frame(FrameType.Headers, Flag.EndHeaders | Flag.EndStream, 3, RESPONSE))
    await turn()
    assert.deepEqual(client.sent, ['Headers 1', 'Headers 3', 'Headers 5'])
    client.greet([Setting.MaxConcurrentStreams, 100])
    await turn()
    assert.deepEqual(client.sent, ['Headers 1', 'Headers 3', 'Headers 5', 'Headers 9'])
  })

  it('opens 100 streams before the server announces its limit, and any number if it sets none', async () => {
    const client = new Dialed()
    client.connection.attach(client.socket)
    for (let i = 0; i < 300; i++) client.request()
    await turn()
    assert.equal(client.frames.length, 100)
    client.greet()
    await turn()
    assert.equal(client.frames.length, 300)
  })

  it('sends long headers in several frames', async () => {
    const client = new Dialed()
    client.connection.attach(client.socket)
    const block = encodeHeaders([['token', 'x'.repeat(40_000)]])
    client.connection.request(block, true, NOOP_LISTENER)
    await turn()
    assert.deepEqual(client.sent, ['Headers 1', 'Continuation 1', 'Continuation 1'])
    assert.deepEqual(
      client.frames.map(({ flags }) => flags),
      [Flag.EndStream, 0, Flag.EndHeaders],
    )
    assert.deepEqual(Buffer.concat(client.frames.map(({ payload }) => payload)), block)
  })

  it('accepts no more requests once stream IDs run out, and closes after the last response', async () => {
    const client = new Dialed({ limits: { ...CONNECTION_LIMITS, lastStream: 3 } })
    client.connection.attach(client.socket)
    client.greet()
    client.request()
    assert.equal(client.connection.isOpen, true)
    client.request()
    assert.equal(client.connection.isOpen, false)
    client.connection.receive(frame(FrameType.Headers, Flag.EndHeaders | Flag.EndStream, 1, RESPONSE))
    assert.equal(client.socket.writableEnded, false)
    client.connection.receive(frame(FrameType.Headers, Flag.EndHeaders | Flag.EndStream, 3, RESPONSE))
    assert.equal(client.socket.writableEnded, true)
    await turn()
    assert.deepEqual(client.sent, ['Headers 1', 'Headers 3'])
  })
})
