import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect as connectHttp2 } from 'node:http2'
import { createServer, type AddressInfo, type Socket } from 'node:net'
import { afterEach, beforeEach, describe, it } from 'node:test'
import {
  Client,
  credentials,
  Server,
  ServerCredentials,
  type ClientDuplexStream,
  type ServerDuplexStream,
  type ServiceError,
} from '@grpc/grpc-js'
import { systemClock } from '../../src/common/clock.ts'
import { grpcFrame as framed } from '../../bench/etcd/h2load.ts'
import { PREFIX_BYTES } from '../../src/rpc/message-framing.ts'
import { helloTo, PEER_PROTOCOL } from '../../src/transport/hello.ts'
import { encodeHello } from '../../src/wire/peers/hello.ts'
import { decodePeerFrame, encodePeerFrame } from '../../src/wire/peers/message.ts'
import { connectMethod } from '../../src/wire/services.ts'
import { grpcLab, type GrpcLab } from '../conformance/transport-grpc-lab.ts'
import { bigAppend, CLUSTER, heartbeat, type NodeOptions } from '../conformance/transport-lab.ts'

type PeerCall = ClientDuplexStream<Uint8Array, Uint8Array>
type AcceptedCall = ServerDuplexStream<Uint8Array, Uint8Array>

const ELECTION_MS = 300
const GARBAGE = Buffer.from('this is not protobuf')
const hello = (from: string, to: string, protocol = PEER_PROTOCOL): Uint8Array =>
  encodeHello(
    helloTo({ id: from, incarnation: 1, clientAddress: '', clusterId: CLUSTER, protocol }, to, {
      starts: [],
      inMajority: false,
      isNew: false,
      featureLevel: 0,
    }),
  )

describe('the gRPC transport', () => {
  let lab: GrpcLab

  beforeEach(async () => {
    lab = await grpcLab(['n1', 'n2'])
  })
  afterEach(() => lab.close())

  /** A raw client that records what it receives. Closed after the test. */
  function rawDialer(
    t: { after(run: () => void): void },
    id: string,
  ): { call: PeerCall; frames: Uint8Array[]; error: () => ServiceError | undefined } {
    const client = new Client(lab.front(id).address, credentials.createInsecure(), {
      'grpc.use_local_subchannel_pool': 1,
    })
    const { path, requestSerialize, responseDeserialize } = connectMethod
    const call = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize)
    const frames: Uint8Array[] = []
    let error: ServiceError | undefined
    call.on('data', (frame: Uint8Array) => frames.push(frame))
    call.on('error', (reason: ServiceError) => (error = reason))
    t.after(() => {
      call.cancel()
      client.close()
    })
    return { call, frames, error: () => error }
  }

  /** A server that stands in for `id`, with custom stream handling. Closed after the test. */
  async function rawAcceptor(
    t: { after(run: () => void): void },
    id: string,
    accept: (call: AcceptedCall) => void,
  ): Promise<void> {
    const server = new Server()
    server.addService({ connect: connectMethod }, { connect: accept })
    lab.front(id).target = await new Promise<number>((resolve, reject) => {
      server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) =>
        error === null ? resolve(port) : reject(error),
      )
    })
    t.after(() => server.forceShutdown())
  }

  it('carries entries of 4 MiB, and more of them in one call than a frame may hold', async () => {
    // The timeout is long enough that a busy machine does not disconnect them.
    const n1 = await lab.start('n1', { electionMs: 60_000 })
    const n2 = await lab.start('n2', { electionMs: 60_000 })
    await lab.until('they are connected', () => n1.heard.isConnected('n2') && n2.heard.isConnected('n1'))
    const appends = [1, 2, 3, 4, 5].map((i) => bigAppend('n1', 'n2', Buffer.alloc(4 << 20, i)))
    n1.transport.send(appends)
    await lab.until('all have arrived', () => n2.heard.messages.length === 5)
    const first = n2.heard.messages.map((message) => message.type === 'append' && message.entries[0]!.data[0])
    assert.deepEqual(first, [1, 2, 3, 4, 5])
    assert.deepEqual(
      n1.heard.events,
      n1.heard.events.filter((event) => event !== 'lost n2'),
    )
  })

  it('abandons a peer that accepts but never responds, one attempt at a time, and reconnects when it recovers', async (t) => {
    const sockets = new Set<Socket>()
    let most = 0
    const mute = createServer((socket) => {
      sockets.add(socket.on('close', () => sockets.delete(socket)).on('error', () => {}))
      most = Math.max(most, sockets.size)
      socket.resume()
    })
    mute.listen(0, '127.0.0.1')
    await once(mute, 'listening')
    t.after(() => mute.close())
    lab.front('n2').target = (mute.address() as AddressInfo).port
    const n1 = await lab.start('n1', { electionMs: ELECTION_MS })
    await lab.until('it says so', () => n1.heard.events.length > 0)
    assert.match(n1.heard.events[0]!, /^lost n2: n2 at 127.0.0.1:\d+ did not respond within 500 ms$/)
    await lab.until('it tries again', () => sockets.size === 1)
    const n2 = await lab.start('n2')
    await lab.until('they are connected', () => n1.heard.isConnected('n2') && n2.heard.isConnected('n1'))
    await lab.until('nothing is left of the attempts', () => sockets.size === 0)
    assert(most <= 2, `${most} connections at a time`)
  })

  it('closes its connections on close, including one that never got a response', async (t) => {
    const sockets = new Set<Socket>()
    const mute = createServer((socket) => {
      sockets.add(socket.on('close', () => sockets.delete(socket)).on('error', () => {}))
      socket.resume()
    })
    mute.listen(0, '127.0.0.1')
    await once(mute, 'listening')
    t.after(() => mute.close())
    lab.front('n2').target = (mute.address() as AddressInfo).port
    const n1 = await lab.start('n1')
    await lab.until('it has dialled', () => sockets.size === 1)
    await n1.stop()
    await lab.until('the connection is gone', () => sockets.size === 0 && lab.front('n2').connections === 0)
  })

  it('knocks, so that a node waiting for it connects immediately', async () => {
    const clock = systemClock()
    const timeless = { ...clock, after: () => ({ cancel: () => {} }) }
    const n1 = await lab.start('n1', { clock: timeless })
    await lab.until('its only attempt has failed', () => n1.heard.events.length === 1)
    const n2 = await lab.start('n2')
    await lab.until('they are connected', () => n1.heard.isConnected('n2') && n2.heard.isConnected('n1'))
  })

  it('finds a node that has moved, and is not misled by an impostor', async (t) => {
    const wide = await grpcLab(['n1', 'n2', 'elsewhere', 'nowhere'])
    t.after(() => wide.close())
    const movedTo = (at: string, incarnation: number): NodeOptions => {
      const peerAddress = wide.front(at).address
      const greeting = { starts: [], inMajority: false, isNew: false, peerAddress, featureLevel: 0 }
      return { at, incarnation, greeting }
    }
    const admit = async ({ incarnation }: { incarnation: number }) =>
      incarnation === 2 ? undefined : { reason: 'another disk' }
    const n1 = await wide.start('n1', { electionMs: ELECTION_MS, admit })
    const other = await wide.start('n2', movedTo('nowhere', 3))
    await wide.until('n1 has met the other', () => n1.heard.refusal('n2') !== undefined)
    const n2 = await wide.start('n2', movedTo('elsewhere', 2))
    await wide.until('they are connected', () => n1.heard.isConnected('n2') && n2.heard.isConnected('n1'))
    assert.ok(!other.heard.isConnected('n1'))
    // It is found there again, without another knock.
    wide.cut('elsewhere')
    await wide.until('the connection is lost', () => !n1.heard.isConnected('n2'))
    wide.heal('elsewhere')
    await wide.until('they are connected again', () => n1.heard.isConnected('n2'))
  })

  it('reconnects immediately to a node that returns after a power loss, with the old stream never closed', async () => {
    const startedWith = (random: number): NodeOptions => ({
      electionMs: 60_000,
      greeting: {
        starts: [{ count: random, random, logBatch: 1 }],
        inMajority: false,
        isNew: false,
        featureLevel: 0,
      },
    })
    const n1 = await lab.start('n1', startedWith(1))
    const before = await lab.start('n2', startedWith(1))
    await lab.until('they are connected', () => n1.heard.isConnected('n2') && before.heard.isConnected('n1'))
    const after = await lab.start('n2', startedWith(2))
    await lab.until('n1 is connected to the new one', () => after.heard.isConnected('n1'))
    assert.equal(n1.heard.admitted.at(-1)!.starts[0]!.count, 2)
  })

  it('detects packet loss on both sides', async () => {
    const n1 = await lab.start('n1', { electionMs: ELECTION_MS })
    const n2 = await lab.start('n2', { electionMs: ELECTION_MS })
    await lab.until('they are connected', () => n1.heard.isConnected('n2') && n2.heard.isConnected('n1'))
    let looks = 0
    lab.freeze('n2')
    await lab.until('both know', () => {
      looks++
      return !n1.heard.isConnected('n2') && !n2.heard.isConnected('n1')
    })
    // 1.5 election timeouts with at least 2 ms between checks, plus a generous margin. Everything runs in this
    // process, which makes no checks while it is starved of CPU. gRPC's own timeout would be 20 s.
    assert(looks < (5 * ELECTION_MS) / 2, `looked ${looks} times`)
    lab.thaw('n2')
    await lab.until(
      'they are connected again',
      () => n1.heard.isConnected('n2') && n2.heard.isConnected('n1'),
    )
  })

  it('resets the stream of a dialer that does not read, and buffers no more than the limit', async (t) => {
    const n2 = await lab.start('n2', { maxUnsentBytes: 1 << 20, electionMs: 60_000 })
    const { call, frames, error } = rawDialer(t, 'n2')
    call.write(hello('n1', 'n2'))
    await lab.until('it says Hello', () => frames.length === 1)
    call.write(Buffer.alloc(0))
    await lab.until('it is connected', () => n2.heard.isConnected('n1'))
    call.pause()
    let sent = 0
    await lab.until('it is given up', () => {
      n2.transport.send([bigAppend('n2', 'n1', Buffer.alloc(64 * 1024))])
      sent++
      return !n2.heard.isConnected('n1')
    })
    assert(sent < 1000, `gave up after ${sent} frames`)
    assert.match(n2.heard.events.at(-1)!, /^lost n1: n1 is not keeping up/)
    call.resume()
    await lab.until('the dialer is told', () => error() !== undefined)
  })

  it('survives a dialer that sends garbage, as its first frame or later', async (t) => {
    const n2 = await lab.start('n2')
    const first = rawDialer(t, 'n2')
    first.call.write(GARBAGE)
    await lab.until('the stream is closed', () => first.error() !== undefined)
    assert.deepEqual(n2.heard.admitted, [])

    const later = rawDialer(t, 'n2')
    later.call.write(hello('n1', 'n2'))
    await lab.until('it says Hello', () => later.frames.length === 1)
    later.call.write(Buffer.alloc(0))
    later.call.write(encodePeerFrame([heartbeat('n1', 'n2', 1)]))
    later.call.write(GARBAGE)
    await lab.until('the stream is closed', () => later.error() !== undefined)
    assert.deepEqual(n2.heard.messages, [heartbeat('n1', 'n2', 1)])
    assert.match(n2.heard.events.at(-1)!, /^lost n1: n1 sent an invalid peer protocol frame: /)

    const n1 = await lab.start('n1')
    await lab.until('a real one connects', () => n1.heard.isConnected('n2') && n2.heard.isConnected('n1'))
  })

  it('survives an acceptor that sends garbage, and does not spin', async (t) => {
    let streams = 0
    await rawAcceptor(t, 'n2', (call) => {
      streams++
      call.on('error', () => {})
      call.write(GARBAGE)
    })
    const n1 = await lab.start('n1', { electionMs: 60_000 })
    await lab.until('it has tried three times', () => streams === 3)
    assert.deepEqual(n1.heard.admitted, [])
    assert.match(n1.heard.events.join(), /^lost n2: n2 sent an invalid peer protocol frame: [^,]+$/)
  })

  it("drops a stream that carries a message in another node's name", async (t) => {
    const n2 = await lab.start('n2')
    const { call, frames, error } = rawDialer(t, 'n2')
    call.write(hello('n1', 'n2'))
    await lab.until('it says Hello', () => frames.length === 1)
    call.write(encodePeerFrame([heartbeat('n3', 'n2', 1)]))
    await lab.until('the stream is closed', () => error() !== undefined)
    assert.deepEqual(n2.heard.messages, [])
    assert.match(n2.heard.events.at(-1)!, /^lost n1: n1 sent n2 a message addressed from n3 to n2/)
  })

  it('keeps both sides aware that the other is alive while a long frame arrives in chunks', async (t) => {
    const n2 = await lab.start('n2', { electionMs: 60_000 })
    const session = connectHttp2(`http://${lab.front('n2').address}`)
    t.after(() => session.destroy())
    const stream = session.request({
      ':method': 'POST',
      ':path': connectMethod.path,
      'content-type': 'application/grpc',
      te: 'trailers',
    })
    let heard = 0
    stream.on('data', (bytes: Buffer) => (heard += bytes.length))
    stream.write(framed(hello('n1', 'n2')))
    await lab.until('it says Hello', () => heard > 0)
    stream.write(framed(Buffer.alloc(0)))
    await lab.until('they are connected', () => n2.heard.isConnected('n1'))
    assert.deepEqual(n2.heard.lives, [])

    heard = 0
    const frame = framed(encodePeerFrame([bigAppend('n1', 'n2', Buffer.alloc(1000))]))
    stream.write(frame.subarray(0, 500))
    await lab.until('n2 has told n1', () => heard > 0)
    assert.deepEqual([n2.heard.lives, heard, n2.heard.messages], [['n1'], PREFIX_BYTES, []])
    stream.write(frame.subarray(500))
    await lab.until('all of it is there', () => n2.heard.messages.length === 1)
    stream.write(framed(Buffer.alloc(0)))
    await lab.until('n2 hears that n1 lives', () => n2.heard.lives.length === 2)
    assert.equal(heard, PREFIX_BYTES, 'which needs no answer')
  })

  it('drops a dialer that connects and sends nothing', async (t) => {
    await lab.start('n2')
    const { error } = rawDialer(t, 'n2')
    await lab.until('the stream is closed', () => error() !== undefined)
  })

  it('rejects a stream with an explanatory status before it has started', async (t) => {
    const n2 = await lab.start('n2')
    await n2.transport.close()
    const { error } = rawDialer(t, 'n2')
    await lab.until('the stream is closed', () => error() !== undefined)
    assert.equal(error()!.details, 'n2 is starting or stopping')
  })

  it('identifies itself in a refusal', async (t) => {
    await lab.start('n2')
    const { call, frames } = rawDialer(t, 'n2')
    call.write(hello('n7', 'n2'))
    await lab.until('it is refused', () => frames.length === 1)
    const refusal = decodePeerFrame(frames[0]!).hello!
    assert.deepEqual([refusal.from, refusal.to], ['n2', 'n7'])
    assert.match(refusal.refusal, /^n7 is not among the members known to n2 \(n1\): add it to the cluster/)
  })

  it('refuses a node of the previous version, whose snapshots use another row format', async (t) => {
    await lab.start('n2')
    const { call, frames } = rawDialer(t, 'n2')
    call.write(hello('n1', 'n2', { min: 1, max: 1 }))
    await lab.until('it is refused', () => frames.length === 1)
    const { refusal } = decodePeerFrame(frames[0]!).hello!
    assert.match(refusal, /^n1 speaks version 1 of the peer protocol, n2 speaks version 2 /)
  })

  it('ignores claims about itself from a dialer that it has not admitted', async (t) => {
    let admit: () => void = () => {}
    const decision = new Promise<undefined>((resolve) => (admit = () => resolve(undefined)))
    const n2 = await lab.start('n2', { admit: () => decision })
    const { call } = rawDialer(t, 'n2')
    call.write(hello('n1', 'n2'))
    await lab.until('it is asked', () => n2.heard.admitted.length === 1)
    const verdict = { refusal: 'stop', verdict: 'olderCopy' } as const
    call.write(encodeHello({ ...decodePeerFrame(hello('n1', 'n2')).hello!, ...verdict }))
    await lab.until('the stream is over', () => n2.heard.events.includes('refused n1: stop'))
    admit()
    assert(!n2.heard.events.some((event) => event.startsWith('judged')))
  })

  it('reveals its incarnation only to admitted peers, since it allows impersonating the node', async (t) => {
    const admit: NodeOptions['admit'] = async (peer) =>
      peer.incarnation === 1 ? { reason: 'not the n1 it knows' } : undefined
    await lab.start('n2', { incarnation: 4711, admit })
    await lab.start('n1', { incarnation: 4711 })
    const incarnations: (number | undefined)[] = []
    // An unknown node, a node that lost its directory, and one that only knocks.
    for (const [from, to] of [
      ['n7', 'n2'],
      ['n1', 'n2'],
      ['n2', 'n1'],
    ] as const) {
      const { call, frames } = rawDialer(t, to)
      call.write(hello(from, to))
      await lab.until(`${from} is answered`, () => frames.length === 1)
      incarnations.push(decodePeerFrame(frames[0]!).hello?.incarnation)
    }
    assert.deepEqual(incarnations, [0, 0, 0])
  })
})
