import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { FrameReader } from '../../../src/rpc/http2/frame-parser.ts'
import { Flag, FrameType } from '../../../src/rpc/http2/frames.ts'

type Frame = [type: number, flags: number, stream: number, payload: string]

const FRAMES: Frame[] = [
  [FrameType.Data, 0, 1, 'first'],
  [FrameType.Data, Flag.EndStream, 3, 'second'],
  [FrameType.Ping, 0, 0, '12345678'],
  [FrameType.Data, Flag.Padded, 5, '\x02padded\0\0'],
  [FrameType.Settings, Flag.Ack, 0, ''],
  [FrameType.Data, Flag.EndStream, 1, ''],
]

/** Reads frames, and joins the pieces of each DATA frame. */
function framesIn(chunks: Buffer[]): Frame[] {
  const frames: Frame[] = []
  const reader = new FrameReader((type, flags, stream, bytes, from, to) => {
    assert.ok(to > from || flags !== 0, 'an empty piece would count as a flood')
    const last = frames.at(-1)
    const continues = last?.[0] === FrameType.Data && last[1] === 0 && last[2] === stream
    const before = continues ? frames.pop()![3] : ''
    frames.push([type, flags, stream, before + bytes.toString('latin1', from, to)])
  })
  for (const chunk of chunks) reader.read(chunk)
  return frames
}

describe('HTTP/2 frames', () => {
  it('can be cut at any two offsets, and end a stream only with their last byte', () => {
    const bytes = Buffer.concat(
      FRAMES.flatMap(([type, flags, stream, payload]) => [
        Buffer.of(0, 0, payload.length, type, flags, 0, 0, 0, stream),
        Buffer.from(payload),
      ]),
    )
    for (let i = 0; i <= bytes.length; i++)
      for (let j = i; j <= bytes.length; j++)
        assert.deepEqual(framesIn([bytes.subarray(0, i), bytes.subarray(i, j), bytes.subarray(j)]), FRAMES)
  })
})
