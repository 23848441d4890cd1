import assert from 'node:assert/strict'
import { once } from 'node:events'
import { constants, createServer as createHttp2Server, type ServerHttp2Stream } from 'node:http2'
import { connect, createServer, Socket, type AddressInfo, type Server as NetServer } from 'node:net'
import { afterEach, describe, it } from 'node:test'
import { status } from '@grpc/grpc-js'
import { systemClock } from '../../src/common/clock.ts'
import { Keepalive } from '../../src/rpc/keepalive.ts'
import type { StreamStatus } from '../../src/rpc/message-stream.ts'
import { TcpProxy } from '../conformance/transport-grpc-lab.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { skipUnless } from '../support/needs.ts'
import { until } from '../support/until.ts'
import { fakeHosts, isGrpcJs, notOnGrpcJs } from './stacks.ts'
import { Acceptor, closeAll, closeLater, dial } from './support.ts'

afterEach(closeAll)

describe('a dialed stream', () => {
  /** A listener with custom socket handling. */
  async function listener(
    connected: (socket: Socket) => void,
  ): Promise<{ server: NetServer; address: string }> {
    const server = createServer((socket) => {
      socket.on('error', () => {})
      closeLater(() => socket.destroy())
      connected(socket)
    })
    server.listen(0, '127.0.0.1')
    await once(server, 'listening')
    closeLater(() => server.close())
    return { server, address: `127.0.0.1:${(server.address() as AddressInfo).port}` }
  }

  async function http2(answer: (stream: ServerHttp2Stream) => void): Promise<string> {
    const server = createHttp2Server().on('stream', answer)
    server.listen(0, '127.0.0.1')
    await once(server, 'listening')
    closeLater(() => server.close())
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  it('reports why the connection failed', async () => {
    const { server, address } = await listener(() => {})
    server.close()
    await once(server, 'close')
    const { ear, stream } = dial(address)
    stream.send(Buffer.from('lost'))
    await ear.until(() => ear.ends.length > 0)
    const details = `connection refused (ECONNREFUSED ${address})`
    assert.deepEqual(ear.ends, [
      { code: status.UNAVAILABLE, details, unprocessed: true, diagnosis: 'CONNECTION_REFUSED' },
    ])
  })

  it('detects a service that is not gRPC', async () => {
    const address = await http2((stream) => stream.respond({ ':status': 404 }, { endStream: true }))
    const { ear } = dial(address)
    await ear.until(() => ear.ends.length > 0)
    const { code, details } = ear.ends[0] as StreamStatus
    assert.equal(code, status.UNIMPLEMENTED)
    assert.match(details, /^HTTP status 404 \(Not Found\): /)
  })

  it('detects a service that does not speak HTTP/2', async () => {
    const { address } = await listener((socket) => socket.end('HTTP/1.1 400 Bad Request\r\n\r\n'))
    const { ear } = dial(address)
    await ear.until(() => ear.ends.length > 0)
    const { code, details } = ear.ends[0] as StreamStatus
    assert.equal(code, status.UNIMPLEMENTED)
    assert.match(details, /^HTTP\/1\.1 \(status 400\) instead of gRPC: /)
  })

  it('skips an interim response', async () => {
    const address = await http2((stream) => {
      stream.additionalHeaders({ ':status': 103, link: '</style.css>' })
      stream.respond({ ':status': 200, 'grpc-status': '0' }, { endStream: true })
    })
    const { ear } = dial(address)
    await ear.until(() => ear.ends.length > 0)
    assert.deepEqual(ear.ends, [undefined])
  })

  it('accepts a response that is only an error', async () => {
    const headers = { ':status': 200, 'grpc-status': '8', 'grpc-message': 'too%20much, 100%' }
    const address = await http2((stream) => stream.respond(headers, { endStream: true }))
    const { ear } = dial(address)
    await ear.until(() => ear.ends.length > 0)
    // Invalid percent-encoding is left unchanged.
    assert.deepEqual(ear.ends, [{ code: status.RESOURCE_EXHAUSTED, details: 'too%20much, 100%' }])
  })

  it('maps a reset to the status that gRPC specifies', async () => {
    const { NGHTTP2_CANCEL, NGHTTP2_ENHANCE_YOUR_CALM, NGHTTP2_INADEQUATE_SECURITY } = constants
    const { NGHTTP2_REFUSED_STREAM, NGHTTP2_STREAM_CLOSED } = constants
    const expected = new Map([
      [NGHTTP2_REFUSED_STREAM, status.UNAVAILABLE],
      [NGHTTP2_CANCEL, status.CANCELLED],
      [NGHTTP2_ENHANCE_YOUR_CALM, status.RESOURCE_EXHAUSTED],
      [NGHTTP2_INADEQUATE_SECURITY, status.PERMISSION_DENIED],
    ])
    let code = 0
    const address = await http2((stream) => stream.on('error', () => {}).close(code))
    for (; code <= constants.NGHTTP2_HTTP_1_1_REQUIRED; code++) {
      // This code is never sent for an open stream.
      if (code === NGHTTP2_STREAM_CLOSED) continue
      const { ear } = dial(address)
      await ear.until(() => ear.ends.length > 0)
      const why = ear.ends[0] as StreamStatus
      assert.equal(why.code, expected.get(code) ?? status.INTERNAL, `code ${code}: ${why.details}`)
      // grpc-js reports a refusal only as a text, which is no proof.
      assert.equal(why.unprocessed, code === NGHTTP2_REFUSED_STREAM && !isGrpcJs() ? true : undefined)
    }
  })

  it('signals to the server that the rest of a request is unneeded, not an error', async () => {
    const ended = new Promise<number>((resolve) => {
      void http2((stream) => {
        stream.on('close', () => resolve(stream.rstCode)).on('error', () => {})
        stream.respond({ ':status': 200, 'grpc-status': '0' }, { endStream: true })
      }).then((address) => dial(address))
    })
    assert.equal(await ended, constants.NGHTTP2_NO_ERROR)
  })

  it('can be aborted at any point while dialing', async () => {
    const acceptor = await Acceptor.start()
    const options = {
      windowBytes: 1 << 20,
      keepalive: { everyMs: 1, timeoutMs: 60_000, clock: systemClock() },
    }
    for (let turns = 0; turns < 20; turns++) {
      const { stream, ear } = dial(acceptor.address, options)
      stream.send(Buffer.from('hello'))
      for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate)
      stream.abort()
      await new Promise((resolve) => setTimeout(resolve, 5))
      assert.deepEqual(ear.ends, [])
    }
  })

  it(
    'reports invalid addresses and unknown hosts',
    notOnGrpcJs('these fail before a stack is used'),
    async () => {
      for (const address of ['nowhere', 'db.1:7001', '10.0.0.300:1', 'a?b:1', '127.0.0.1:70000']) {
        const { ear } = dial(address)
        await ear.until(() => ear.ends.length > 0)
        const { code, details } = ear.ends[0] as StreamStatus
        assert.equal(code, status.UNAVAILABLE)
        assert.match(
          details,
          /ENOTFOUND|EAI_AGAIN|EINVAL|ENETUNREACH|ECONNREFUSED|EADDRNOTAVAIL/,
          `${address}: ${details}`,
        )
      }
    },
  )

  it('reaches an IPv6 address and a host name, and sends the target', async (t) => {
    const authorities: unknown[] = []
    const server = createHttp2Server().on('stream', (stream: ServerHttp2Stream, headers) => {
      authorities.push(headers[':authority'])
      stream.respond({ ':status': 200, 'grpc-status': '0' }, { endStream: true })
    })
    server.listen(0, '::1')
    const isMet = await once(server, 'listening').then(
      () => true,
      () => false,
    )
    if (skipUnless(t, { what: 'IPv6', isMet })) return
    closeLater(() => server.close())
    const { port } = server.address() as AddressInfo
    const { address } = await listener((socket) => server.emit('connection', socket))
    const targets = [`[::1]:${port}`, address.replace('127.0.0.1', 'localhost'), address]
    for (const target of targets) {
      const { ear } = dial(target)
      await ear.until(() => ear.ends.length > 0)
      assert.deepEqual(ear.ends, [undefined])
    }
    assert.deepEqual(authorities, targets)
  })

  it('closes if the other side ends it without a status', async () => {
    const address = await http2((stream) => {
      stream.on('error', () => {})
      stream.respond({ ':status': 200 })
      stream.end()
    })
    const { ear } = dial(address)
    await ear.until(() => ear.ends.length > 0)
    // grpc-js cannot distinguish this from a reset.
    if (isGrpcJs()) assert.equal((ear.ends[0] as StreamStatus).isReset, true)
    else assert.deepEqual(ear.ends, [{ code: status.UNAVAILABLE, details: 'the connection was lost' }])
  })

  it('leaks no connection when aborted, even if the server never responded', async () => {
    const sockets: Socket[] = []
    const { address } = await listener((socket) => void sockets.push(socket.resume()))
    const { stream, ear } = dial(address)
    stream.send(Buffer.from('hello?'))
    await until('a connection', () => sockets.length > 0)
    const closed = once(sockets[0]!, 'close')
    stream.abort()
    stream.abort()
    await closed
    assert.deepEqual(ear.ends, [])
  })

  it('leaks no connection once both sides have ended it', async () => {
    const acceptor = await Acceptor.start()
    const { near, far } = { near: dial(acceptor.address), far: await acceptor.accepted() }
    near.stream.end()
    await far.ear.until(() => far.ear.ends.length > 0)
    far.stream.end()
    await near.ear.until(() => near.ear.ends.length > 0)
    await far.ear.until(() => far.ear.ends.length > 1)
  })

  describe('with keepalive pings', () => {
    it('stays open while the peer responds, and stops pinging once the stream closes', async () => {
      const acceptor = await Acceptor.start()
      const clock = new ManualClock({ realTurns: true })
      const { stream, ear } = dial(acceptor.address, { keepalive: { everyMs: 100, timeoutMs: 300, clock } })
      for (let round = 0; round < 3; round++) {
        await until('the keepalive', () => clock.timers[0] === 100)
        clock.pass(100)
        assert.deepEqual(clock.timers, [300])
      }
      await until('the keepalive', () => clock.timers[0] === 100)
      stream.abort()
      await until('its end', () => clock.timers.length === 0)
      assert.deepEqual(ear.ends, [])
    })

    it('aborts if the peer does not respond, after processing received data', async () => {
      const acceptor = await Acceptor.start()
      const target = Number(acceptor.address.split(':')[1])
      const front = new TcpProxy()
      await front.listen()
      front.target = target
      const clock = new ManualClock({ realTurns: true })
      const { ear } = dial(front.address, { keepalive: { everyMs: 100, timeoutMs: 300, clock } })
      await until('the keepalive', () => clock.timers[0] === 100)
      front.freeze()
      clock.pass(100)
      clock.pass(299)
      await new Promise(setImmediate)
      assert.deepEqual(ear.ends, [])
      clock.pass(1)
      assert.deepEqual(ear.ends, [])
      await ear.until(() => ear.ends.length > 0)
      assert.deepEqual(ear.ends, [
        { code: status.UNAVAILABLE, details: 'the peer is not responding to pings' },
      ])
      await front.close()
    })

    it('keeps a connection that ignores pings but still delivers data', async () => {
      const clock = new ManualClock({ realTurns: true })
      const watched = { bytesWritten: 0, sendPing: () => {} }
      let silent = 0
      const keepalive = new Keepalive(watched, { everyMs: 100, timeoutMs: 300, clock }, () => silent++)
      for (let round = 0; round < 20; round++) {
        clock.pass(100)
        keepalive.recordActivity()
        clock.pass(300)
        await until('the keepalive', () => clock.timers[0] === 100)
      }
      clock.pass(100)
      clock.pass(300)
      await until('silence', () => silent > 0)
      assert.deepEqual(clock.timers, [])
    })

    it('pings only when nothing was received, or nothing sent, for a whole interval', () => {
      const clock = new ManualClock()
      let pings = 0
      const watched = { bytesWritten: 0, sendPing: (answered: () => void) => (pings++, answered()) }
      const keepalive = new Keepalive(watched, { everyMs: 100, timeoutMs: 300, clock }, assert.fail)
      for (let round = 0; round < 50; round++) {
        clock.pass(20)
        watched.bytesWritten++
        keepalive.recordActivity()
      }
      for (let ms = 0; ms < 99; ms++) clock.pass(1)
      assert.equal(pings, 0)
      clock.pass(1)
      assert.equal(pings, 1, 'counted from the last arrival')
      // A sender on a slow link gets no response to its own pings, so it needs these.
      for (let round = 0; round < 10; round++) {
        keepalive.recordActivity()
        clock.pass(20)
      }
      assert.equal(pings, 3)
      keepalive.stop()
    })
  })

  describe('to a name with several addresses', () => {
    /** How an address responds when dialed. A number is the port of a local listener. */
    type Behavior = 'drops packets' | 'refuses' | number

    /** A host name with fake addresses. */
    class FakeHost {
      readonly clock = new ManualClock({ realTurns: true })
      readonly hosts = fakeHosts(this)
      readonly sockets: Socket[] = []
      dialled: string[] = []
      /** The sockets that were open when a server responded. */
      open: Socket[] = []
      addresses: Record<string, Behavior>

      constructor(addresses: Record<string, Behavior>) {
        this.addresses = addresses
      }

      lookup = (): Promise<readonly string[]> => Promise.resolve(Object.keys(this.addresses))

      connect = (address: string): Socket => {
        const behaviour = this.addresses[address]
        const socket = typeof behaviour === 'number' ? connect(behaviour, '127.0.0.1') : new Socket()
        if (behaviour === 'refuses') socket.destroy(new Error(`${address} refuses`))
        this.dialled.push(address)
        this.sockets.push(socket)
        return socket
      }

      /** Dials the name, and returns the addresses tried, in order, until one responded. */
      async reach(acceptor: Acceptor): Promise<string[]> {
        this.dialled = []
        const { stream, ear } = dial('name:7001', { hosts: this.hosts })
        const far = await acceptor.accepted()
        far.stream.send(Buffer.from('hello'))
        await ear.until(() => ear.messages.length > 0)
        this.open = this.sockets.filter(({ destroyed }) => !destroyed)
        stream.abort()
        return this.dialled
      }
    }

    async function acceptor(): Promise<{ acceptor: Acceptor; port: number }> {
      const started = await Acceptor.start()
      return { acceptor: started, port: Number(started.address.split(':')[1]) }
    }

    it('tries the next address in parallel if one drops packets, and starts with the working one next time', async () => {
      const { acceptor: server, port } = await acceptor()
      const name = new FakeHost({ a: 'drops packets', b: 'drops packets', c: port, d: port })
      const reached = name.reach(server)
      for (const tried of [1, 2]) {
        await until('the next address', () => name.dialled.length === tried)
        name.clock.pass(249)
        assert.equal(name.dialled.length, tried)
        name.clock.pass(1)
      }
      assert.deepEqual(await reached, ['a', 'b', 'c'])
      assert.deepEqual(name.open, name.sockets.slice(2))
      assert.deepEqual(await name.reach(server), ['c'])
      name.addresses = { ...name.addresses, c: 'refuses' }
      // Slow addresses come after the untried one.
      assert.deepEqual(await name.reach(server), ['c', 'd'])
    })

    it('moves on immediately after a refusal, alternates address families, and reports every outcome', async () => {
      const name = new FakeHost({
        '::1': 'refuses',
        '::2': 'refuses',
        '::3': 'refuses',
        '127.0.0.1': 'refuses',
      })
      const { ear } = dial('name:7001', { hosts: name.hosts })
      await ear.until(() => ear.ends.length > 0)
      const details = '::1 refuses; 127.0.0.1 refuses; ::2 refuses; ::3 refuses'
      assert.deepEqual(ear.ends, [{ code: status.UNAVAILABLE, details, unprocessed: true }])
    })

    it('starts with another address if the first accepted the connection but never responded', async () => {
      const { acceptor: server, port } = await acceptor()
      const silent = await listener(() => {})
      const name = new FakeHost({ a: Number(silent.address.split(':')[1]), b: port })
      const { stream } = dial('name:7001', { hosts: name.hosts })
      await until('the next address', () => name.sockets[0]?.connecting === false)
      await new Promise(setImmediate)
      name.clock.pass(250)
      stream.abort()
      assert.deepEqual(await name.reach(server), ['b'])
    })

    it('uses the last working address while DNS is unavailable', async () => {
      const { acceptor: server, port } = await acceptor()
      const name = new FakeHost({ a: 'refuses', b: port })
      assert.deepEqual(await name.reach(server), ['a', 'b'])
      name.lookup = () => new Promise(() => {})
      const reached = name.reach(server)
      name.clock.pass(250)
      assert.deepEqual(await reached, ['b'])
    })

    it('leaks no connection when aborted', async () => {
      const name = new FakeHost({ a: 'drops packets', b: 'drops packets' })
      const early = dial('name:7001', { hosts: name.hosts })
      early.stream.abort()
      await new Promise(setImmediate)
      assert.deepEqual(name.dialled, [])
      const late = dial('name:7001', { hosts: name.hosts })
      await until('the next address', () => name.dialled.length === 1)
      name.clock.pass(250)
      await until('the next address', () => name.dialled.length === 2)
      late.stream.abort()
      if (isGrpcJs()) await new Promise(setImmediate)
      assert.deepEqual(
        name.sockets.map(({ destroyed }) => destroyed),
        [true, true],
      )
      assert.deepEqual(name.clock.timers, [])
    })
  })
})
