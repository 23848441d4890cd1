import assert from 'node:assert/strict'
import { createHook } from 'node:async_hooks'
import { once } from 'node:events'
import { constants, createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2'
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net'
import { afterEach, describe, it } from 'node:test'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { systemClock } from '../../src/common/clock.ts'
import { Channel } from '../../src/rpc/channel.ts'
import { type DialOptions, splitAddress } from '../../src/rpc/dialed-connection.ts'
import { FrameType, PREFACE } from '../../src/rpc/http2/frames.ts'
import { CONNECTION_LIMITS } from '../../src/rpc/http2/limits.ts'
import type { StreamStatus } from '../../src/rpc/message-stream.ts'
import { OpenConnections } from '../../src/rpc/open-connections.ts'
import { status } from '../../src/rpc/status.ts'
import { exchangeMethod } from '../../src/wire/services.ts'
import { until } from '../support/until.ts'
import { GRPC_JS } from './stacks.ts'
import {
  Acceptor,
  closeAll,
  closeLater,
  dial,
  MAX_BYTES,
  RecordingListener,
  testServer,
  type TestStack,
} from './support.ts'

const { path } = exchangeMethod
const LARGE = Buffer.alloc(MAX_BYTES)
const keepalive = { everyMs: 100, timeoutMs: 400, clock: systemClock() }
const PAIRS: Record<string, TestStack> = {
  builtin: {},
  'grpc-js': GRPC_JS,
  'a grpc-js client': { client: GRPC_JS.client },
  'a grpc-js server': { server: GRPC_JS.server },
}

afterEach(closeAll)

async function listen(server: Server): Promise<string> {
  server.on('connection', (socket) => closeLater(() => socket.destroy()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  closeLater(() => server.close())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Starts a proxy. `carry` is called for both directions of each connection. */
function relay(target: string, carry: (from: Socket, to: Socket) => void): Promise<string> {
  return listen(
    createServer((near) => {
      const far = connect(splitAddress(target))
      closeLater(() => far.destroy())
      for (const socket of [near, far]) socket.setNoDelay().on('error', () => {})
      carry(near, far)
      carry(far, near)
    }),
  )
}

/** Carries 20 KB per second, behind an unlimited buffer. */
function trickle(from: Socket, to: Socket): void {
  let queued = Buffer.alloc(0)
  from.on('data', (bytes: Buffer) => (queued = Buffer.concat([queued, bytes])))
  const timer = setInterval(() => {
    to.write(queued.subarray(0, 400))
    queued = queued.subarray(400)
  }, 20)
  closeLater(() => clearInterval(timer))
}

function channelTo(address: string, options: DialOptions): Channel {
  const channel = new Channel(address, options)
  closeLater(() => channel.close())
  return channel
}

/** Resolves to the failure, if there is one. */
function call(channel: Channel, timeoutMs = Infinity): Promise<StreamStatus | undefined> {
  return new Promise((resolve) =>
    channel.call(path, Buffer.of(1), timeoutMs, { succeeded: () => resolve(undefined), failed: resolve }),
  )
}

/** Resolves to the value once it has stopped changing. It counts turns, which do not pass in a stalled process. */
async function settled(read: () => number): Promise<number> {
  for (;;) {
    const before = read()
    for (let turn = 0; turn < 1000; turn++) await nextTurn()
    if (read() === before) return before
  }
}

/** Tracks new sockets and timers, even unreferenced ones. The result waits until none is left. */
function trackResources(): () => Promise<void> {
  const open = new Map<number, { origin: Error; resource: { _destroyed?: boolean } }>()
  const hook = createHook({
    init(id, type, _trigger, resource) {
      if (type === 'TCPWRAP' || type === 'Timeout') open.set(id, { origin: new Error(type), resource })
    },
    destroy: (id) => void open.delete(id),
  }).enable()
  closeLater(() => hook.disable())
  const left = () => [...open.values()].filter(({ resource }) => !resource._destroyed)
  const evidence = () =>
    left()
      .map(({ origin }) => `\n${origin.stack}`)
      .join('')
  return async () =>
    void (await until('their release', () => nextTurn().then(() => left().length === 0), { evidence }))
}

for (const [name, { client, server }] of Object.entries(PAIRS)) {
  describe(`buffers with ${name}`, () => {
    for (const side of ['client', 'server']) {
      it(`stay bounded while the ${side} does not read, and are dropped by a reset`, async () => {
        const acceptor = await Acceptor.start({ stack: server })
        const [near, far] = [dial(acceptor.address, { stack: client }), await acceptor.accepted()]
        const [reader, writer] = side === 'client' ? [near, far] : [far, near]
        reader.stream.pause()
        for (let i = 0; i < 20; i++) writer.stream.send(LARGE)
        const unsent = await settled(() => writer.stream.unsentBytes)
        assert.ok(unsent > 18 * MAX_BYTES, `only ${unsent} bytes are held back`)
        writer.stream.abort()
        assert.equal(writer.stream.unsentBytes, 0)
        reader.stream.resume()
        await reader.ear.until(() => reader.ear.ends.some((end) => typeof end === 'object'))
        assert.ok(reader.ear.bytes <= 2 * MAX_BYTES)
      })

      it(`are dropped when the ${side} resets a stream on a shared connection, which keeps working`, async () => {
        const acceptor = await Acceptor.start({ stack: server })
        const channel = channelTo(acceptor.address, { stack: client })
        const near = channel.stream(path, new RecordingListener())
        const { stream: far } = await acceptor.accepted()
        const other = call(channel)
        const { stream: responder } = await acceptor.accepted()
        const [writer, reader] = side === 'client' ? [near, far] : [far, near]
        reader.pause()
        for (let i = 0; i < 10; i++) writer.send(LARGE)
        await settled(() => writer.unsentBytes)
        writer.abort()
        writer.send(LARGE)
        // A grpc-js server cannot take back the message that it is writing.
        assert.ok(writer.unsentBytes <= (writer === far && server ? MAX_BYTES + 5 : 0))
        responder.send(LARGE)
        responder.end()
        assert.equal(await other, undefined)
      })
    }
  })

  describe(`keepalive with ${name}`, () => {
    async function pairOver(carry: (from: Socket, to: Socket) => void) {
      const acceptor = await Acceptor.start({ stack: server, keepalive })
      const near = dial(await relay(acceptor.address, carry), { stack: client, keepalive })
      const far = await acceptor.accepted()
      far.stream.send(Buffer.alloc(0))
      await near.ear.until(() => near.ear.messages.length > 0)
      return [near, far] as const
    }

    it('keeps a slow link open while a message takes several timeouts, in either direction', async () => {
      const [up, down] = [await pairOver(trickle), await pairOver(trickle)]
      for (const { stream } of [up[0], down[1]]) stream.send(Buffer.alloc(30_000))
      const ends = () => [...up, ...down].flatMap(({ ear }) => ear.ends)
      await until('both messages', () => up[1].ear.bytes + down[0].ear.bytes === 60_000 || ends().length > 0)
      assert.deepEqual(ends(), [])
    })

    it('detects a frozen peer on both sides, with data waiting for it', async () => {
      let isFrozen = false
      const pair = await pairOver((from, to) => from.on('data', (bytes) => isFrozen || to.write(bytes)))
      isFrozen = true
      for (const { stream } of pair) stream.send(LARGE)
      for (const { ear } of pair) await ear.until(() => ear.ends.length > 0)
      assert.deepEqual(pair[0].ear.ends, [
        { code: status.UNAVAILABLE, details: 'the peer is not responding to pings' },
      ])
    })

    it('lets a stopping server finish a call that takes several pings', async () => {
      const stopping = testServer({ stack: server, keepalive })
      closeLater(() => stopping.destroy())
      stopping.addUnaryHandlers(
        new Map([
          [
            path,
            (request) => {
              void stopping.close(60_000)
              setTimeout(() => request.respond(request.request), 2 * keepalive.timeoutMs)
            },
          ],
        ]),
      )
      const address = `127.0.0.1:${await stopping.listen('127.0.0.1', 0)}`
      assert.equal(await call(channelTo(address, { stack: client, keepalive })), undefined)
    })
  })

  describe(`connections with ${name}`, () => {
    it('leave no socket or timer behind, whoever ends them and at whatever stage', async () => {
      const rarePings = { ...keepalive, everyMs: 600_000, timeoutMs: 600_000 }
      const echo = testServer({ stack: server, keepalive: rarePings })
      closeLater(() => echo.destroy())
      let [executed, possiblyExecuted] = [0, 0]
      echo.addUnaryHandlers(
        new Map([[path, (request) => (executed++, request.respond(Buffer.alloc(100_000)))]]),
      )
      let sockets: Socket[] = []
      const address = await relay(`127.0.0.1:${await echo.listen('127.0.0.1', 0)}`, (from, to) => {
        sockets.push(from)
        from.on('data', (bytes) => to.write(bytes)).on('close', () => to.destroy())
      })
      const channel = channelTo(address, { stack: client, keepalive: rarePings })
      const released = trackResources()
      for (const interrupt of [
        () => channel.close(),
        () => sockets.forEach((socket) => socket.destroy()),
        () => sockets.forEach((socket) => socket.destroyed || socket.resetAndDestroy()),
        () => sockets.forEach((socket) => socket.end('this is not an HTTP/2 frame')),
      ]) {
        for (let turns = 0; turns < 20; turns++) {
          sockets = []
          const result = call(channel, 600_000)
          for (let turn = 0; turn < turns; turn++) await nextTurn()
          interrupt()
          const failure = await result
          channel.close()
          if (!failure?.unprocessed) possiblyExecuted++
        }
      }
      await released()
      assert.ok(executed > 0 && executed <= possiblyExecuted)
    })

    it('are admitted only after the greeting', async (t) => {
      const added = t.mock.method(OpenConnections.prototype, 'add').mock
      const established = t.mock.method(OpenConnections.prototype, 'established').mock
      const { address } = await Acceptor.start({ stack: server })
      const socket = connect(splitAddress(address)).on('error', () => {})
      closeLater(() => socket.destroy())
      socket.write(PREFACE)
      // A connection is added again once its protocol is known.
      await until('the preface', () => added.callCount() >= 2)
      assert.equal(established.callCount(), 0)
      socket.write(Buffer.of(0, 0, 0, FrameType.Settings, 0, 0, 0, 0, 0))
      await until('the settings', () => established.callCount() > 0)
    })

    it('are replaced before their stream ids run out', async () => {
      const acceptor = await Acceptor.start({
        stack: server,
        limits: { ...CONNECTION_LIMITS, lastStream: 6 },
      })
      const channel = channelTo(acceptor.address, { stack: client })
      const connections = new Set<unknown>()
      for (let i = 0; i < 6; i++) {
        const result = call(channel)
        const { stream } = await acceptor.accepted()
        connections.add(stream.connection)
        stream.send(LARGE)
        stream.end()
        assert.equal(await result, undefined)
      }
      assert.equal(connections.size, 2)
    })

    it('carry a call with a timeout of a month', async () => {
      const acceptor = await Acceptor.start({ stack: server })
      const result = call(channelTo(acceptor.address, { stack: client }), 30 * 86_400_000)
      const { stream } = await acceptor.accepted()
      await sleep(10)
      stream.send(Buffer.of(1))
      stream.end()
      assert.equal(await result, undefined)
    })
  })
}

for (const [name, stack] of [
  ['builtin', undefined],
  ['grpc-js', GRPC_JS.client],
] as const) {
  describe(`a channel on ${name}`, () => {
    it('ignores proxy variables', async () => {
      let proxied = 0
      const proxy = `http://${await listen(createServer((socket) => (proxied++, socket.destroy())))}`
      const { env } = process
      closeLater(() => (process.env = env))
      const acceptor = await Acceptor.start()
      for (const variable of ['grpc_proxy', 'https_proxy', 'http_proxy']) {
        process.env = { [variable]: proxy }
        void acceptor
          .accepted()
          .then(({ stream }) => stream.fail({ code: status.ABORTED, details: 'direct' }))
        assert.equal((await call(channelTo(acceptor.address, { stack })))?.details, 'direct')
      }
      assert.equal(proxied, 0)
    })

    const failures: Record<string, (stream: ServerHttp2Stream) => void> = {
      REFUSED_STREAM: (stream) => stream.close(constants.NGHTTP2_REFUSED_STREAM),
      'a GOAWAY that excludes it': ({ session }) => session!.goaway(constants.NGHTTP2_NO_ERROR, 1),
      'a GOAWAY that includes it': ({ session }) => session!.destroy(),
      'a reset': (stream) => stream.close(constants.NGHTTP2_INTERNAL_ERROR),
      'a status that reads like a refusal': (stream) =>
        stream.respond(
          { 'grpc-status': '14', 'grpc-message': 'Stream refused by server' },
          { endStream: true },
        ),
    }
    for (const [what, fail] of Object.entries(failures)) {
      // Only our own HTTP/2 can be certain of a refusal, after which `Channel` tries once more.
      const isRepeated = stack === undefined && /REFUSED|excludes/.test(what)
      it(`${isRepeated ? 'repeats' : 'neither repeats nor rules out'} a call after ${what}`, async () => {
        let streams = 0
        const peer = createHttp2Server().on('stream', (stream: ServerHttp2Stream) => {
          stream.on('error', () => {})
          if (++streams === 2) fail(stream)
          else stream.respond({ 'grpc-status': String(status.ABORTED) }, { endStream: true })
        })
        const channel = channelTo(await listen(peer), { stack })
        await call(channel)
        assert.equal((await call(channel))!.unprocessed, undefined)
        assert.equal(await settled(() => streams), isRepeated ? 3 : 2)
        assert.equal((await call(channel))?.code, status.ABORTED, 'the next call arrives')
      })
    }

    it('leaves nothing behind that would redial a refused connection', async () => {
      let redialed = 0
      const closed = createServer((socket) => (redialed++, socket.destroy()))
      const channel = channelTo(await listen(closed), { stack })
      await once(closed.close(), 'close')
      const released = trackResources()
      for (let i = 0; i < 20; i++) assert.equal((await call(channel))?.unprocessed, true)
      closed.listen(splitAddress(channel.address))
      await released()
      assert.equal(redialed, 0)
    })
  })
}
