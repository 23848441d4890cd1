import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { DurationHistogram } from '../../src/common/clock.ts'
import { garbageLimit, processHeap } from '../../src/workarounds/garbage-limit.ts'
import { MIB } from '../../src/common/units.ts'

/** Allocates 1 MiB in each turn, under a limit of 256 MiB. Returns the turns that collected. Sizes are in MiB. */
function collections(
  turns: number,
  objects: number,
  isGarbage: boolean,
  pauses = new DurationHistogram(),
): number[] {
  const collected: number[] = []
  let [turn, buffers] = [0, 0]
  const check = garbageLimit(
    256 * MIB,
    {
      sizes: () => ({ objects: objects * MIB, buffers: buffers * MIB }),
      collect() {
        collected.push(turn)
        if (isGarbage) buffers = 0
      },
    },
    pauses,
  )
  for (; turn < turns; turn++, buffers++) check!()
  return collected
}

describe('the limit on garbage', () => {
  it('collects whenever V8 holds half of the memory', () => {
    assert.deepEqual(collections(350, 28, true), [100, 200, 300])
  })

  it('does not collect in every turn if that memory is in use', () => {
    assert.deepEqual(collections(170, 28, false), [100, 132, 164])
    assert.deepEqual(collections(70, 150, true), [32, 64])
  })

  it('records the pause of each collection', (t) => {
    let now = 0
    t.mock.method(performance, 'now', () => (now += 20))
    const pauses = new DurationHistogram()
    collections(350, 28, true, pauses)
    assert.deepEqual([Math.max(...pauses.counts), pauses.sumMs], [3, 60])
  })

  it('never pauses a large node', () => {
    assert.equal(
      garbageLimit(2048 * MIB, processHeap(setFlagsFromString), new DurationHistogram()),
      undefined,
    )
  })

  it('has freed old buffers by the time a collection returns', () => {
    const heap = processHeap(setFlagsFromString)
    const held = Array.from({ length: 40 }, () => new ArrayBuffer(MIB))
    heap.collect()
    const before = heap.sizes().buffers
    held.length = 0
    heap.collect()
    assert.ok(before - heap.sizes().buffers > 35 * MIB)
  })
})
