import assert from 'node:assert/strict'
import { Duplex } from 'node:stream'
import { describe, it } from 'node:test'
import { Connection } from '../../../src/rpc/http2/connection.ts'
import type { Http2Stream } from '../../../src/rpc/http2/stream.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { VirtualLink } from '../../support/virtual-link.ts'
import { REQUEST } from './support.ts'

const MIB = 2 ** 20
const BLOCK = Buffer.alloc(MIB)
const IGNORE = { headers() {}, data() {}, ended() {}, closed: () => assert.fail('the stream was closed') }

function socketOn(link: VirtualLink, other: () => Connection): Duplex {
  return new Duplex({
    read() {},
    write(bytes: Buffer, _encoding, done) {
      link.carry(bytes.length, () => other().receive(bytes))
      done()
    },
  })
}

/** An endless upload, a second after its start. */
async function upload(megabits: number, roundTripMs: number, windowBytes = MIB) {
  const clock = new ManualClock()
  const link = new VirtualLink(clock, megabits, roundTripMs)
  let received = 0
  let accepted!: Http2Stream
  const requested = (stream: Http2Stream) => {
    accepted = stream
    return { ...IGNORE, data: (_: Buffer, from: number, to: number) => void (received += to - from) }
  }
  const client = Connection.dial({ closed() {} }, { clock })
  const socket = socketOn(new VirtualLink(clock, megabits, roundTripMs), () => client)
  const options = { clock, windowBytes, maxWindowBytes: 8 * MIB }
  const server = Connection.accept(socket, { requested, closed() {} }, options)
  client.attach(socketOn(link, () => server))
  const stream = client.request(REQUEST, false, IGNORE)
  for (let i = 0; i < 1000; i++) stream.data(Buffer.alloc(0), BLOCK)
  await clock.advance(1000)
  const utilization = async (ms: number): Promise<number> => {
    received = 0
    await clock.advance(ms)
    return received / ms / link.bytesPerMs
  }
  return { accepted, clock, link, utilization }
}

describe('a window that may grow', () => {
  for (const [megabits, roundTripMs, windowBytes] of [
    [1000, 30, MIB],
    [400, 30, 65_535],
    [200, 150, MIB],
  ] as const)
    it(`fills ${megabits} Mbit/s over ${roundTripMs} ms, from ${windowBytes} bytes`, async () => {
      const { utilization, link } = await upload(megabits, roundTripMs, windowBytes)
      await utilization(8 * roundTripMs)
      const used = await utilization(300)
      assert.ok(used > 0.95, `${used}`)
      assert.ok(link.maxQueueMs < 3 * roundTripMs, `${link.maxQueueMs} ms`)
    })

  for (const [megabits, roundTripMs] of [
    [2, 30],
    [20, 1],
    [20, 300],
    [80, 30],
  ] as const)
    it(`queues no more than its first size at ${megabits} Mbit/s over ${roundTripMs} ms`, async () => {
      const { utilization, link } = await upload(megabits, roundTripMs)
      assert.ok((await utilization(5000)) > 0.9)
      assert.ok(link.maxQueueMs * link.bytesPerMs < 1.01 * MIB)
    })

  it('shrinks when the link becomes slow', async () => {
    const { clock, link, utilization } = await upload(500, 30)
    link.bytesPerMs = 2500
    await clock.advance(4000)
    link.maxQueueMs = 0
    assert.ok((await utilization(2000)) > 0.95)
    assert.ok(link.maxQueueMs * link.bytesPerMs < 1.01 * MIB)
  })

  it('bounds what a paused stream holds, and recovers afterward', async () => {
    const { accepted, clock, utilization } = await upload(1000, 30)
    accepted.pause()
    await clock.advance(5000)
    assert.ok(accepted.heldBytes < 8.5 * MIB)
    accepted.resume()
    await clock.advance(300)
    assert.ok((await utilization(200)) > 0.95)
  })
})
