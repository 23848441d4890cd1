import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, createServer, type AddressInfo } from 'node:net'
import { describe, it } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { Connection } from '../../../src/rpc/http2/connection.ts'
import { Flag, FrameType, PREFACE, Setting } from '../../../src/rpc/http2/frames.ts'
import { encodeHeaders } from '../../../src/rpc/http2/hpack.ts'
import { CONNECTION_LIMITS, type ConnectionLimits } from '../../../src/rpc/http2/limits.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { Accepted, codeName, frame, GREETING, REQUEST, settings, turn, uint32 } from './support.ts'

const { Continuation, Data, GoAway, Headers, Ping, Priority, RstStream, WindowUpdate } = FrameType

/** A server with lowered limits that has received the client preface. */
function server(lowered: Partial<ConnectionLimits>, more = {}): Accepted {
  const accepted = new Accepted({ limits: { ...CONNECTION_LIMITS, ...lowered }, ...more })
  accepted.receive(GREETING)
  return accepted
}

/** The header block of a request with `bytes` of headers, as they are counted. */
function blockOf(bytes: number): Buffer {
  const fields = [':method', 'POST', ':scheme', 'http', ':path', '/', 'x'].join('').length + 4 * 32
  return encodeHeaders([
    ...([
      [':method', 'POST'],
      [':scheme', 'http'],
      [':path', '/'],
    ] as const),
    ['x', 'x'.repeat(bytes - fields)],
  ])
}

function request(stream: number, block = REQUEST, flags: number = Flag.EndHeaders): Buffer {
  return frame(Headers, flags, stream, block)
}

describe('an HTTP/2 server', () => {
  it('closes the streams of a lost connection in a turn if there are many', async () => {
    for (const [count, closedBeforeTurn] of [
      [3, 3],
      [50, 0],
    ] as const) {
      const waiting: (() => void)[] = []
      const accepted = server({}, { inTurn: (work: () => void) => waiting.push(work) })
      for (let i = 0; i < count; i++) accepted.receive(request(2 * i + 1))
      const closed = (): number =>
        accepted.streams.filter(({ events }) => events.at(-1) === 'closed 8').length
      await once(accepted.socket.destroy(), 'close')
      assert.deepEqual([accepted.isClosed, closed()], [true, closedBeforeTurn])
      for (const work of waiting) work()
      assert.equal(closed(), count)
    }
  })

  it('truncates oversized headers without affecting other streams', () => {
    const accepted = server({ headerBytes: 1000 })
    const kept = Buffer.from('\x40\x01x\x011', 'latin1')
    accepted.receive(request(1, blockOf(1000)), request(3, Buffer.concat([blockOf(1001), kept])))
    // Entries that the truncated headers added to the dynamic table are still there.
    accepted.receive(request(5, Buffer.concat([REQUEST, Buffer.of(0x80 | 62)])))
    assert.deepEqual(
      accepted.streams.map(({ request }) => [
        request.isTruncated,
        request.get(':path'),
        request.get('x')?.length,
      ]),
      [
        [false, '/', 1000 - 157],
        [true, '/', 1],
        [false, '/service/method', 1],
      ],
    )
    accepted.receive(frame(Headers, Flag.EndHeaders | Flag.EndStream, 1, blockOf(1200).subarray(3)))
    assert.deepEqual(accepted.streams[0]!.events, ['closed 11'], 'trailers, too')
    assert.equal(accepted.goodbye, undefined)
  })

  it('requires headers to end, whether sent whole or in fragments, even empty ones', () => {
    for (const [part, most] of [
      [Buffer.alloc(0), 40],
      [Buffer.alloc(1000, 'x'), 8],
    ] as const) {
      const parts = server({ sentHeaderBytes: 10_000 })
      parts.receive(request(1, REQUEST, 0))
      let sent = 0
      while (!parts.isClosed && sent < 1000) {
        parts.receive(frame(Continuation, 0, 1, part))
        sent++
      }
      assert.ok(sent > 5 && sent <= most, `${sent} parts`)
      assert.equal(parts.goodbye, 'EnhanceYourCalm: header block exceeds 10000 bytes')
    }
  })

  it('refuses streams beyond the concurrency limit without affecting others', async () => {
    const accepted = server({ streams: 2 })
    accepted.receive(request(1), request(3), request(5))
    await turn()
    const refused = accepted.socket.frames.filter(({ type }) => type === RstStream)
    assert.deepEqual(
      refused.map(({ stream, payload }) => [stream, codeName(payload.readUInt32BE(0))]),
      [[5, 'RefusedStream']],
    )
    assert.equal(accepted.goodbye, undefined)
    accepted.receive(frame(RstStream, 0, 1, uint32(8)), request(7))
    assert.deepEqual(
      accepted.streams.map(({ stream }) => stream.id),
      [1, 3, 7],
    )
  })

  describe('disconnects a client for too many frames that make no progress', () => {
    const step = 2
    const kinds: Record<string, (round: number) => Buffer> = {
      'empty data': () => frame(Data, 0, 1),
      'nothing but padding': () => frame(Data, Flag.Padded, 1, Buffer.of(3, 0, 0, 0)),
      priorities: () => frame(Priority, 0, 1, Buffer.alloc(5)),
      'windows that open a little': () => frame(WindowUpdate, 0, 0, uint32(1)),
      'windows of streams that are closed': () => frame(WindowUpdate, 0, 1, uint32(1)),
      settings: () => frame(FrameType.Settings, 0, 0, settings([Setting.InitialWindowSize, 5])),
      pings: () => frame(Ping, 0, 0, Buffer.alloc(8)),
      farewells: () => frame(GoAway, 0, 0, Buffer.alloc(8)),
      'frames of an unknown type': () => frame(99, 0, 0),
      'streams that are reset at once': (round) => {
        const id = 3 + step * round
        return Buffer.concat([request(id), frame(RstStream, 0, id, uint32(8))])
      },
      'requests that make no sense': (round) => request(3 + step * round, encodeHeaders([['x', 'y']])),
    }
    for (const [name, one] of Object.entries(kinds)) {
      it(name, () => {
        const accepted = server({ overheadFrames: 20 }, { clock: new ManualClock() })
        accepted.receive(request(1))
        let sent = 0
        while (!accepted.isClosed && sent < 100) accepted.receive(one(sent++))
        assert.ok(sent > 15 && sent < 30, `${sent} frames`)
        assert.equal(accepted.goodbye, 'EnhanceYourCalm: too many frames that make no progress')
      })
    }

    it('resetting the count every ten seconds', () => {
      const clock = new ManualClock()
      const accepted = server({ overheadFrames: 20 }, { clock })
      for (let round = 0; round < 10; round++) {
        for (let i = 0; i < 19; i++) accepted.receive(frame(Ping, 0, 0, Buffer.alloc(8)))
        clock.pass(10_000)
      }
      assert.equal(accepted.goodbye, undefined)
    })

    it('but allows as many as its calls need', async () => {
      const accepted = new Accepted(
        { limits: { ...CONNECTION_LIMITS, overheadFrames: 20 }, clock: new ManualClock() },
        ({ stream }) => {
          stream.headers(REQUEST, false)
          stream.data(new Uint8Array(5), new Uint8Array(10))
          stream.headers(REQUEST, true)
        },
      )
      accepted.receive(GREETING)
      for (let id = 1; id < 200; id += 2) {
        accepted.receive(
          frame(Ping, 0, 0, Buffer.alloc(8)),
          request(id, REQUEST, Flag.EndHeaders | Flag.EndStream),
          frame(WindowUpdate, 0, 0, uint32(15)),
        )
        await turn()
      }
      assert.equal(accepted.goodbye, undefined)
    })
  })

  it('requires a client to read its ping responses', async () => {
    const accepted = server({ unreadBytes: 1000 })
    accepted.socket.stuck = true
    let sent = 0
    while (!accepted.isClosed && sent < 1000) {
      accepted.receive(frame(Ping, 0, 0, Buffer.alloc(8)))
      sent++
      await turn()
    }
    assert.ok(sent > 50 && sent < 70, `${sent} pings`)
    accepted.socket.unstick()
    await turn()
    assert.equal(accepted.goodbye, 'EnhanceYourCalm: too many unread responses')
  })

  it('requires HTTP/2 from the first byte', () => {
    const accepted = new Accepted()
    accepted.receive(Buffer.from('PRI * HTTP/1.1\r\n'))
    assert.equal(accepted.goodbye, 'ProtocolError: this port speaks HTTP/2')
    const hasty = new Accepted()
    hasty.receive(PREFACE, frame(Ping, 0, 0, Buffer.alloc(8)))
    assert.equal(hasty.goodbye, 'ProtocolError: the first frame is not SETTINGS')
  })
})

it('sends the reason for a disconnect, even while the client keeps sending', async () => {
  for (const pause of [0, 1, 2, 5]) {
    const server = createServer((socket) => {
      Connection.accept(
        socket,
        { closed: () => {} },
        { limits: { ...CONNECTION_LIMITS, overheadFrames: 100 } },
      )
    })
    server.listen(0, '127.0.0.1')
    await once(server, 'listening')
    const client = connect((server.address() as AddressInfo).port, '127.0.0.1')
    const pings = Buffer.concat(Array.from({ length: 10_000 }, () => frame(Ping, 0, 0, Buffer.alloc(8))))
    const chunks: Buffer[] = []
    client.on('data', (chunk: Buffer) => chunks.push(chunk))
    client.on('error', () => {})
    client.write(GREETING)
    const closed = new Promise((resolve) => client.once('close', resolve))
    for (let i = 0; i < 20 && !client.destroyed; i++) {
      client.write(pings)
      await setTimeout(pause)
    }
    await closed
    server.close()
    assert.match(String(Buffer.concat(chunks)), /too many frames that make no progress$/)
  }
})

describe('data that is never read', () => {
  const piece = Buffer.alloc(16_000, 'x')

  /** Opens a paused stream and sends `pieces` chunks on it. */
  function unread(accepted: Accepted, id: number, pieces: number): void {
    accepted.receive(request(id))
    accepted.streams.at(-1)!.stream.pause()
    for (let i = 0; i < pieces; i++) accepted.receive(frame(Data, 0, id, piece))
  }

  /** The streams for which the server has sent a window update. 0 is the connection. */
  function opened(accepted: Accepted): ReadonlySet<number> {
    const updates = accepted.socket.frames.filter(({ type }) => type === WindowUpdate)
    return new Set(updates.map(({ stream }) => stream))
  }

  it('does not block other streams', async () => {
    const accepted = server({}, { windowBytes: 65_535 })
    for (let id = 1; id < 21; id += 2) unread(accepted, id, 4)
    accepted.receive(request(21), frame(Data, 0, 21, piece))
    await turn()
    assert.equal(accepted.goodbye, undefined)
    assert.deepEqual(accepted.streams.at(-1)!.events, [`data ${String(piece)}`])
    assert.deepEqual(opened(accepted), new Set([0]), 'the windows of the streams stay as they are')
  })

  it('uses bounded memory: the stream that buffers the most is reset', async () => {
    const accepted = server({ heldBytes: 100_000 }, { windowBytes: 65_535 })
    unread(accepted, 1, 2)
    unread(accepted, 3, 3)
    unread(accepted, 5, 1)
    const closed = (): unknown[] => accepted.streams.map(({ events }) => events)
    assert.deepEqual(closed(), [[], [], []])
    accepted.receive(frame(Data, 0, 5, piece))
    assert.deepEqual(closed(), [[], ['closed 11'], []])
    for (const { stream } of accepted.streams) stream.resume()
    await turn()
    // Reading data frees up room.
    unread(accepted, 7, 4)
    assert.equal(accepted.goodbye, undefined)
    assert.deepEqual(closed()[3], [])
  })
})

describe('a repeated header block', () => {
  /** `x: 1` or `x: 2`, which the dynamic table keeps. */
  const keep = (value: string): Buffer => Buffer.concat([Buffer.of(0x40, 1), Buffer.from(`x\x01${value}`)])
  /** A request with the newest field of the dynamic table. */
  const block = Buffer.concat([REQUEST, Buffer.of(0x80 | 62)])

  it('is recognized by its bytes as long as the dynamic table is unchanged', () => {
    const accepted = server({})
    accepted.receive(request(1, Buffer.concat([REQUEST, keep('1')])), request(3, block), request(5, block))
    const [, first, second] = accepted.streams
    assert.equal(first!.request.get('x'), '1')
    assert.equal(second!.request, first!.request)
    accepted.receive(request(7, Buffer.concat([REQUEST, keep('2')])), request(9, block))
    assert.equal(accepted.streams[4]!.request.get('x'), '2')
    // The emptied table has no such field.
    accepted.receive(request(11, Buffer.concat([Buffer.of(0x20), REQUEST])), request(13, block))
    assert.match(accepted.goodbye!, /^CompressionError: .*invalid field index 62/)
  })

  it('is recognized only on its own connection', () => {
    const [one, other] = [server({}), server({})]
    one.receive(request(1, Buffer.concat([REQUEST, keep('1')])), request(3, block), request(5))
    other.receive(request(1, Buffer.concat([REQUEST, keep('2')])), request(3, block), request(5))
    assert.equal(other.streams[1]!.request.get('x'), '2')
    assert.notEqual(other.streams[2]!.request, one.streams[2]!.request)
  })
})
