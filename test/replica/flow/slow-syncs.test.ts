import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { LoadedCluster } from './loaded-cluster.ts'

// The whole table is in table.ts.
describe('syncs of 800 ms', () => {
  for (const slow of ['one follower', 'all'] as const)
    it(`at ${slow} do not hold up 1 MB/s`, () =>
      LoadedCluster.run({}, (cluster) => {
        cluster.set({ syncMs: 800, slow })
        cluster.writeSteadily(1_000_000, 50_000)
        const { writeMs, lagMs } = cluster.observe(10_000)
        assert.ok(writeMs < 3000 && lagMs < 2000, `a write took ${writeMs} ms, with a lag of ${lagMs} ms`)
      }))
})

describe("followers' disks of 400 KB/s", () => {
  it('let small writes pass large ones within the default timeout', () =>
    LoadedCluster.run({ scrubBytesPerSecond: 0 }, (cluster) => {
      cluster.set({})
      cluster.set({ diskRate: 400_000, slow: 'both followers' })
      cluster.writeGreedily(12_000_000, 120_000)
      const { smallWriteMs } = cluster.observe(20_000)
      assert.ok(smallWriteMs < 5000, `a small write took ${smallWriteMs} ms`)
    }))
})
