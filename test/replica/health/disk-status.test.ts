import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type DiskStatus, DiskStatusReader } from '../../../src/replica/health/disk-status.ts'
import { ManualClock, Outcome } from '../../support/manual-clock.ts'

describe('the status of a hung disk', () => {
  it('is missing within two seconds, costs one read, and returns when the disk does', async () => {
    const clock = new ManualClock()
    const reads: ((status: DiskStatus) => void)[] = []
    const reader = new DiskStatusReader(clock, () => new Promise((resolve) => reads.push(resolve)))
    for (let scrape = 0; scrape < 5; scrape++) {
      const read = new Outcome(reader.read())
      await clock.advance(1900)
      assert.deepEqual([read.settled, read.value], [true, undefined])
    }
    assert.equal(reads.length, 1)

    reads[0]!({ freeBytes: 1 } as DiskStatus)
    await clock.settle()
    assert.equal(reader.last?.freeBytes, 1)
    const read = reader.read()
    reads[1]!({ freeBytes: 2 } as DiskStatus)
    assert.equal((await read)?.freeBytes, 2)
  })
})
