import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Flag, FrameType, MAX_FRAME_BYTES, Setting } from '../../../src/rpc/http2/frames.ts'
import { CONNECTION_LIMITS, FloodLimit } from '../../../src/rpc/http2/limits.ts'
import { SendQueue } from '../../../src/rpc/http2/send-queue.ts'
import type { Http2Stream } from '../../../src/rpc/http2/stream.ts'
import { MessageWriter } from '../../../src/rpc/message-framing.ts'
import { assertKeepsNoPools } from '../../support/garbage.ts'
import { Accepted, frame, GREETING, REQUEST, settings, turn, uint32 } from './support.ts'

const WINDOW = 2 ** 20
const [PREFIX, MESSAGE] = [Buffer.alloc(5, 1), Buffer.alloc(300, 2)]

/** A server that sends a thousand messages on a stream in one turn, as for a thousand watches of etcd's API. */
function burst({ stuck }: { stuck: boolean }): { accepted: Accepted; unsentBytes: number } {
  const accepted = new Accepted()
  accepted.socket.stuck = stuck
  accepted.receive(
    GREETING,
    frame(FrameType.Settings, 0, 0, settings([Setting.InitialWindowSize, WINDOW])),
    frame(FrameType.WindowUpdate, 0, 0, uint32(WINDOW)),
    frame(FrameType.Headers, Flag.EndHeaders, 1, REQUEST),
  )
  const { stream } = accepted.streams[0]!
  for (let i = 0; i < 1000; i++) stream.data(PREFIX, MESSAGE)
  return { accepted, unsentBytes: stream.unsentBytes }
}

async function assertAllSent({ socket }: Accepted): Promise<void> {
  await turn()
  const sent = socket.frames.filter(({ type }) => type === FrameType.Data).map(({ payload }) => payload)
  assert.deepEqual(Buffer.concat(sent), Buffer.concat(Array<Buffer[]>(1000).fill([PREFIX, MESSAGE]).flat()))
}

describe('many small messages in one turn', () => {
  it('are not queued while the socket accepts them', async () => {
    const { accepted, unsentBytes } = burst({ stuck: false })
    assert.equal(unsentBytes, 0)
    await assertAllSent(accepted)
    const { frames } = accepted.socket
    assert.ok(frames.length < 40, `they share frames: ${frames.length}`)
    assert.ok(frames.every(({ payload }) => payload.length <= MAX_FRAME_BYTES))
  })

  it('share a frame only with immediately preceding data of the same stream', async () => {
    const accepted = new Accepted()
    const requests = [1, 3].map((id) =>
      frame(FrameType.Headers, Flag.EndHeaders | Flag.EndStream, id, REQUEST),
    )
    accepted.receive(GREETING, ...requests)
    const [one, other] = accepted.streams.map(({ stream }) => stream) as [Http2Stream, Http2Stream]
    const large = Buffer.alloc(9000, 3)
    one.data(PREFIX, large)
    one.data(PREFIX, MESSAGE)
    other.data(PREFIX, MESSAGE)
    one.data(PREFIX, MESSAGE)
    await turn()
    one.data(PREFIX, MESSAGE)
    one.end()
    await turn()
    const data = accepted.socket.frames.filter(({ type }) => type === FrameType.Data)
    assert.deepEqual(
      data.map(({ stream, flags, payload }) => [stream, flags, Buffer.from(payload)]),
      [
        [1, 0, Buffer.concat([PREFIX, large, PREFIX, MESSAGE])],
        [3, 0, Buffer.concat([PREFIX, MESSAGE])],
        [1, 0, Buffer.concat([PREFIX, MESSAGE])],
        [1, Flag.EndStream, Buffer.concat([PREFIX, MESSAGE])],
      ],
    )
  })

  it('produce no frame for an empty part, which receivers would count as a flood', async () => {
    const accepted = new Accepted()
    const opened = frame(FrameType.Headers, Flag.EndHeaders, 1, REQUEST)
    const larger = frame(FrameType.Settings, 0, 0, settings([Setting.InitialWindowSize, WINDOW]))
    accepted.receive(GREETING, larger, frame(FrameType.WindowUpdate, 0, 0, uint32(WINDOW)), opened)
    // The empty part comes right after the one that has filled a write to the socket.
    const parts = [...Array<Buffer>(5).fill(Buffer.alloc(16_000)), Buffer.alloc(0)]
    new MessageWriter().write(accepted.streams[0]!.stream, parts)
    await turn()
    const data = accepted.socket.frames.filter(({ type }) => type === FrameType.Data)
    assert.deepEqual(
      data.map(({ payload }) => payload.length),
      [16_005, 16_000, 16_000, 16_000, 16_000],
    )
  })

  it('wait while the socket is full, then follow in order', async () => {
    const { accepted, unsentBytes } = burst({ stuck: true })
    assert.ok(unsentBytes > 150_000, String(unsentBytes))
    await turn()
    accepted.socket.unstick()
    await assertAllSent(accepted)
    assert.ok(accepted.socket.frames.length < 500, 'those that have waited share frames')
  })
})

describe('a socket that is backed up', () => {
  it("keeps no views of Node's buffer pool for its small writes", async () => {
    const accepted = new Accepted()
    accepted.socket.stuck = true
    accepted.receive(GREETING, frame(FrameType.Headers, Flag.EndHeaders, 1, REQUEST))
    const { stream } = accepted.streams[0]!
    await assertKeepsNoPools(() => {
      stream.data(PREFIX, MESSAGE)
      stream.flush()
    })
    assert.ok(accepted.socket.writableLength > 5 * MESSAGE.length)
  })
})

describe('a closed connection', () => {
  it("keeps no view of Node's buffer pool for its last frames", () =>
    assertKeepsNoPools(() => {
      const queue = new SendQueue(new FloodLimit(CONNECTION_LIMITS, { now: () => 0 }))
      queue.raw(MESSAGE)
      queue.stop()
      return queue
    }))
})
