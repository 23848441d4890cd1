import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Dial, MessageStream } from '../../src/rpc/message-stream.ts'
import { helloTo, PEER_PROTOCOL } from '../../src/transport/hello.ts'
import { SnapshotStreams } from '../../src/transport/snapshots.ts'
import { MAX_CHUNKS_IN_FLIGHT } from '../../src/transport/transport.ts'
import { encodeSnapshotFrame, type SnapshotFrame } from '../../src/wire/peers/snapshot-frame.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { VirtualLink } from '../support/virtual-link.ts'
import { Recorder } from '../conformance/transport-lab.ts'

const MIB = 2 ** 20

const handler = new Recorder()

function identity(id: string) {
  const clusterId = new Uint8Array(16)
  return { id, incarnation: 1, clientAddress: '', clusterId, protocol: PEER_PROTOCOL }
}

/** Sends an endless snapshot over 30 ms for three seconds. Then the receiver's disk hangs. */
async function transfer(megabits: number, { chunkBytes = MIB / 4, maxInFlightBytes = Infinity } = {}) {
  const clock = new ManualClock()
  const link = new VirtualLink(clock, megabits, 30)
  let [stored, queued] = [0, 0]
  const dial: Dial = (_address, _path, listener) => {
    const reply = (frame: SnapshotFrame) =>
      clock.after(15, () => listener.message(encodeSnapshotFrame(frame)))
    const progress = (): SnapshotFrame => ({
      type: 'progress',
      progress: { chunks: stored, done: false, failure: '' },
    })
    const hello = helloTo(identity('n2'), 'n1', handler.greeting())
    const handshake: SnapshotFrame[] = [{ type: 'hello', hello }, progress()]
    const onChunk = (): void => {
      if (clock.now() > 3000) return void queued++
      stored++
      reply(progress())
    }
    return {
      send: () => link.carry(0, () => reply(handshake.shift()!)),
      sendParts: () => link.carry(chunkBytes, onChunk),
    } as unknown as MessageStream
  }
  const bytes = new Uint8Array(chunkBytes)
  const times = { handshakeMs: 1000, keepaliveMs: 100, backoffMs: 250, stallMs: 30_000 }
  const peers = new Map([['n2', 'n2:1']])
  new SnapshotStreams({ ...times, self: identity('n1'), peers, clock, handler, dial, maxInFlightBytes }).send(
    'n2',
    {
      offer: { term: 1, id: 1, meta: new Uint8Array(0) },
      async *chunksAfter() {
        for (;;) yield { bytes, last: false }
      },
    },
  )
  await clock.advance(10_000)
  return { link, queued, utilization: (stored * chunkBytes) / 3000 / link.bytesPerMs }
}

describe("a snapshot's window", () => {
  it('fills a fast link', async () => {
    assert.ok((await transfer(1000)).utilization > 0.9)
  })

  it('queues no more than 1 MiB in front of the heartbeats on a slow link', async () => {
    const { link, utilization } = await transfer(20)
    assert.ok(utilization > 0.9)
    assert.ok(link.maxQueueMs * link.bytesPerMs < 1.01 * MIB)
  })

  it('stays below 8 MiB, with the largest chunks', async () => {
    const chunkBytes = 530_000
    const bytes = (await transfer(10_000, { chunkBytes })).queued * chunkBytes
    assert.ok(bytes > 4 * MIB && bytes < 8 * MIB, `${bytes}`)
  })

  it("stays within a small node's buffer", async () => {
    assert.equal((await transfer(1000, { maxInFlightBytes: 2 * MIB })).queued, 8)
  })

  it('has no more small chunks than a transfer can resume from', async () => {
    assert.equal((await transfer(10, { chunkBytes: 2000 })).queued, MAX_CHUNKS_IN_FLIGHT)
  })
})
