import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { CONNECTION_LIMITS, FloodLimit } from '../../src/rpc/http2/limits.ts'

describe('frames that make no progress', () => {
  const floodLimit = (): FloodLimit =>
    new FloodLimit({ ...CONNECTION_LIMITS, overheadFrames: 100 }, { now: () => 0 })

  it('are allowed indefinitely at two per small message sent, because grpcio updates two windows', () => {
    const counted = floodLimit()
    for (let message = 0; message < 10_000; message++) {
      counted.madeProgress()
      counted.add()
      counted.add()
    }
  })

  it('are not allowed at two per request received', () => {
    const counted = floodLimit()
    assert.throws(() => {
      for (let request = 0; request < 200; request++) {
        counted.madeProgress(1)
        counted.add(2)
      }
    }, /too many frames that make no progress/)
  })
})
