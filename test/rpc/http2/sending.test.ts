import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Flag, FrameType, Setting } from '../../../src/rpc/http2/frames.ts'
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
  it('do not queue while the socket takes them', async () => {
    const { accepted, unsentBytes } = burst({ stuck: false })
    assert.equal(unsentBytes, 0)
    await assertAllSent(accepted)
  })

  it('wait if it does not, and follow in order', async () => {
    const { accepted, unsentBytes } = burst({ stuck: true })
    assert.ok(unsentBytes > 150_000, String(unsentBytes))
    await turn()
    accepted.socket.unstick()
    await assertAllSent(accepted)
    assert.ok(accepted.socket.frames.length < 500, 'those that have waited share frames')
  })
})
