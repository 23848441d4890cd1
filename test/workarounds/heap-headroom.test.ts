import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MIB } from '../../src/common/units.ts'
import { keepHeadroom, LINGER_MS, SAMPLE_MS } from '../../src/workarounds/heap-headroom.ts'
import { ManualClock } from '../support/manual-clock.ts'

function start(limitBytes: number, objects = 32 * MIB) {
  const clock = new ManualClock()
  const flags: string[] = []
  const sizes = { objects, buffers: 50 * MIB }
  const timer = keepHeadroom(limitBytes, { sizes: () => sizes }, clock, (flag) => void flags.push(flag))
  const allocate = async (bytes: number): Promise<string[]> => {
    sizes.buffers += bytes
    await clock.advance(SAMPLE_MS)
    return flags.splice(0)
  }
  return { clock, timer, allocate }
}

describe('heap headroom', () => {
  it('is kept only while buffers are in heavy use', async () => {
    const { clock, timer, allocate } = start(Infinity)
    assert.deepEqual(await allocate(MIB), [])
    assert.deepEqual(await allocate(8 * MIB), ['--heap-growing-percent=400'])
    assert.deepEqual(await allocate(0), [])
    await clock.advance(LINGER_MS)
    assert.deepEqual(await allocate(0), ['--heap-growing-percent=0'])
    timer.cancel()
    assert.deepEqual(await allocate(8 * MIB), [])
  })

  it('is smaller on a small node, and left to V8 for a large heap', async () => {
    assert.deepEqual(await start(256 * MIB).allocate(8 * MIB), ['--heap-growing-percent=50'])
    assert.deepEqual(await start(Infinity, 1024 * MIB).allocate(8 * MIB), [])
  })
})
