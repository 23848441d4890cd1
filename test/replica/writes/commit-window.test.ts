import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MIB } from '../../../src/common/units.ts'
import { CommitWindow } from '../../../src/replica/writes/commit-window.ts'

/** The time to commit this many bytes, in milliseconds. */
type Disk = (bytes: number) => number

const WRITE_BYTES = 50_000
const MAX_BYTES = 4 * MIB

/** Commits one full window after another, for half a minute per disk. Returns the sizes of the last 15 seconds. */
function sizesWith(...disks: Disk[]): number[] {
  const window = new CommitWindow()
  const sizes: number[] = []
  let now = 0
  for (const [i, disk] of disks.entries())
    while (now < (i + 1) * 30_000) {
      const bytes = now === 0 ? 100 : Math.max(WRITE_BYTES, Math.min(window.provenBytes, window.maxBytes))
      window.appended(bytes, Math.min(bytes, WRITE_BYTES), 0, now)
      now += disk(bytes)
      window.committed(0, now, () => 0)
      if (now > disks.length * 30_000 - 15_000) sizes.push(bytes)
    }
  return sizes
}

const EARLIER: Record<string, Disk[]> = {
  'from the start': [],
  'after a fast disk': [() => 20],
  'after slow syncs': [() => 800],
  'after a low rate': [(bytes) => 5 + bytes / 1000],
}

describe('the commit window', () => {
  for (const [when, earlier] of Object.entries(EARLIER)) {
    it(`is no limit for syncs of any fixed duration, ${when}`, () => {
      for (let syncMs = 20; syncMs <= 1500; syncMs += 10)
        assert.equal(Math.min(...sizesWith(...earlier, () => syncMs)), MAX_BYTES, `${syncMs} ms`)
    })

    it(`keeps the queue of a disk with a low rate short, ${when}`, () => {
      for (let bytesPerMs = 400; bytesPerMs <= 2000; bytesPerMs += 100) {
        const ms = Math.max(...sizesWith(...earlier, (bytes) => 5 + bytes / bytesPerMs)) / bytesPerMs
        assert.ok(ms < 2000, `${ms} ms at ${bytesPerMs} bytes/ms`)
      }
    })
  }
})
