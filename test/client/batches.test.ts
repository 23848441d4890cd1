import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { checkLimits } from '../../src/client/calls/arguments.ts'
import { deleteInBatches } from '../../src/client/keys/batches.ts'
import type { Runtime } from '../../src/client/network/runtime.ts'
import { sleep } from '../../src/common/clock.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { CompositeCall } from '../../src/client/calls/composite-call.ts'

describe('a delete in batches', () => {
  it('rests as long as each batch took, up to a quarter of a second', async () => {
    const clock = new ManualClock()
    const durations = [30, 1000, 5]
    const starts: number[] = []
    const client = {
      async *keys() {
        if (starts.length < 2) yield Uint8Array.of(1 + starts.length)
      },
      async deleteRange() {
        starts.push(clock.now())
        await sleep(clock, durations.shift()!)
        return { deleted: 1, revision: starts.length }
      },
    }
    const runtime = { clock } as unknown as Runtime
    const done = deleteInBatches(
      client,
      { prefix: '' },
      checkLimits(undefined),
      runtime,
      { batchSize: 1 },
      new CompositeCall('deleteInBatches'),
    )
    await clock.advance(2000)
    assert.deepEqual(await done, { deleted: 3, revision: 3 })
    assert.deepEqual(starts, [0, 60, 60 + 1000 + 250])
  })
})
