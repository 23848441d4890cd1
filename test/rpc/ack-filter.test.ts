import assert from 'node:assert/strict'
import { it } from 'node:test'
import { AckFilter, PING_FRAME } from '../../src/rpc/grpc-js/pings.ts'
import { PREFACE } from '../../src/rpc/http2/frames.ts'

it('removes only the acknowledgments of pings, however the input is split', () => {
  const ack = Buffer.from(PING_FRAME).fill(1, 4, 5)
  const settingsAck = Buffer.of(0, 0, 0, 4, 1, 0, 0, 0, 0)
  const lookalike = Buffer.of(0, 0, ack.length, 0, 1, 0, 0, 0, 1, ...ack)
  const frames = [PREFACE, ack, settingsAck, lookalike, ack, ack, PING_FRAME, ack, settingsAck]
  const input = Buffer.concat(frames)
  for (let size = 1; size <= input.length; size++) {
    const acks = new AckFilter(PREFACE.length)
    const output: Buffer[] = []
    for (let at = 0; at < input.length; at += size) output.push(acks.filter(input.subarray(at, at + size)))
    assert.deepEqual(Buffer.concat(output), Buffer.concat(frames.filter((frame) => frame !== ack)))
  }
})
