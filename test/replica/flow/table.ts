import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MIB } from '../../../src/common/units.ts'
import type { NodeConfig } from '../../../src/config/config.ts'
import { type Conditions, LoadedCluster, type Outcome } from './loaded-cluster.ts'

const DISKS: readonly Conditions[] = [
  { syncMs: 1 },
  ...[100, 800, 1500].flatMap((syncMs): Conditions[] => [{ syncMs, slow: 'one follower' }, { syncMs }]),
  { syncMs: 800, slow: 'both followers' },
]

/** The queue that a lock with the default TTL survives, by the manual. */
const MAX_QUEUE_MS = 2500

/** The library's. */
const DEFAULT_TIMEOUT_MS = 5000

function describeConditions({
  syncMs = 1,
  diskRate,
  slow,
  megabits,
  clientMegabits,
  roundTripMs = 0,
}: Conditions): string {
  const link = (rate = Infinity): string => (rate === Infinity ? 'unlimited' : `${rate} Mbit/s`)
  const links = clientMegabits === undefined ? link(megabits) : `${link(clientMegabits)} at the client`
  const disk = diskRate === undefined ? `syncs of ${syncMs} ms` : `disks of ${diskRate} bytes/s`
  return `${disk} at ${slow ?? 'all'}, ${links}, ${roundTripMs} ms apart`
}

/** The bytes per second that all nodes can store: two followers share an uplink, and a leader syncs a MiB at a time. */
function capacityOf({
  syncMs = 1,
  slow,
  megabits = Infinity,
  clientMegabits = Infinity,
}: Conditions): number {
  const disk = ((slow === 'one follower' ? 4 : 1) * MIB * 1000) / syncMs
  return Math.min(disk, (megabits * 125_000) / 2, clientMegabits * 125_000)
}

/**
 * A write may wait for a sync in progress at the leader and at a follower, and then for its own. The writes that arrive
 * during a sync cross the links together.
 */
function assertKeepsUp(outcome: Outcome, rate: number, conditions: Conditions): void {
  const { syncMs = 1, slow, megabits = Infinity, roundTripMs = 0 } = conditions
  const commitSyncMs = slow === 'one follower' ? 0 : syncMs
  const batchMs = (2 * rate * commitSyncMs) / (megabits * 125_000)
  const report = JSON.stringify(outcome)
  assert.ok(outcome.bytesPerSecond > 0.85 * rate, report)
  assert.ok(outcome.writeMs < 2 * roundTripMs + 3 * commitSyncMs + batchMs + 1000, report)
  assert.ok(outcome.lagMs < 2 * syncMs + roundTripMs + 500, report)
  assert.ok(outcome.readMs < 3 * roundTripMs + batchMs + 500, report)
}

function assertStaysResponsive(outcome: Outcome, conditions: Conditions): void {
  const report = JSON.stringify(outcome)
  assert.ok(outcome.bytesPerSecond > 0.7 * capacityOf(conditions), report)
  const { syncMs = 1, roundTripMs = 0 } = conditions
  assert.ok(outcome.readMs < MAX_QUEUE_MS + roundTripMs, report)
  assert.ok(outcome.smallWriteMs < MAX_QUEUE_MS + 2 * roundTripMs + 4 * syncMs, report)
}

/** Defines the tests of every constant combination of syncs and links. */
export function describeDisksAndLinks(name: string, timeouts: Partial<NodeConfig>): void {
  describe(`with ${name} timeouts, a load that the disks and links can carry`, () => {
    for (const disk of DISKS)
      for (const megabits of [10, 100, Infinity])
        for (const roundTripMs of [0, 300]) {
          const conditions = { ...disk, megabits, roundTripMs }
          it(`is carried with ${describeConditions(conditions)}`, () =>
            LoadedCluster.run(timeouts, (cluster) => {
              const rate = Math.min(0.7 * capacityOf(conditions), 1_000_000)
              cluster.set(conditions)
              cluster.writeSteadily(rate, 50_000)
              cluster.observe(8000)
              assertKeepsUp(cluster.observe(12_000), rate, conditions)
            }))
        }
  })

  describe(`with ${name} timeouts, writes that fill a link`, () => {
    for (const disk of [{ syncMs: 1 }, { syncMs: 300 }, { syncMs: 800 }])
      for (const link of [{ megabits: 10 }, { megabits: 20 }, { clientMegabits: 10 }])
        for (const roundTripMs of [0, 300])
          for (const valueBytes of [30_000, 750_000]) {
            const conditions = { ...disk, ...link, roundTripMs }
            it(`use it and let reads pass, at ${valueBytes} bytes with ${describeConditions(conditions)}`, () =>
              LoadedCluster.run(timeouts, (cluster) => {
                cluster.set(conditions)
                cluster.writeGreedily(16 * MIB, valueBytes)
                const first = cluster.observe(6000)
                assert.ok(first.readMs < MAX_QUEUE_MS + roundTripMs, JSON.stringify(first))
                assertStaysResponsive(cluster.observe(15_000), conditions)
                assert.ok(cluster.bytesAtLeader < 7 * MIB, `${cluster.bytesAtLeader} bytes left the library`)
              }))
          }
  })
}

/** Defines the tests of disks that are the bottleneck, and of changing conditions. */
export function describeChanges(name: string, timeouts: Partial<NodeConfig>): void {
  describe(`with ${name} timeouts, writes that fill the disks`, () => {
    for (const slow of ['both followers', 'all'] as const)
      for (const valueBytes of [30_000, 120_000, 250_000]) {
        for (const diskRate of [400_000, 1_000_000])
          it(`use them and let small ones pass, at ${valueBytes} bytes with ${describeConditions({ diskRate, slow })}`, () =>
            // A scrub would take its share of the disks.
            LoadedCluster.run({ ...timeouts, scrubBytesPerSecond: 0 }, (cluster) => {
              cluster.set({})
              cluster.set({ diskRate, slow })
              cluster.writeGreedily(12 * MIB, valueBytes)
              const outcome = cluster.observe(20_000)
              assert.ok(outcome.bytesPerSecond > 0.85 * diskRate, JSON.stringify(outcome))
              // A leader writes up to a MiB and one value at a time, so a small write can wait for two such batches.
              const ownDiskMs = slow === 'all' ? (2 * (MIB + valueBytes) * 1000) / diskRate : 0
              assert.ok(
                outcome.smallWriteMs < Math.max(DEFAULT_TIMEOUT_MS, ownDiskMs),
                JSON.stringify(outcome),
              )
            }))
        // Such a sync, or two, is as long as the queue that fast disks may have.
        for (const syncMs of [250, 500])
          it(`use them, at ${valueBytes} bytes soon after a change to ${describeConditions({ syncMs, slow })}`, () =>
            LoadedCluster.run(timeouts, (cluster) => {
              cluster.set({})
              cluster.set({ syncMs, slow })
              cluster.writeGreedily(12 * MIB, valueBytes)
              cluster.observe(3000)
              const { bytesPerSecond } = cluster.observe(3000)
              assert.ok(bytesPerSecond > 0.8 * capacityOf({ syncMs, slow }), `${bytesPerSecond} bytes/s`)
            }))
      }
  })

  it(`with ${name} timeouts, a large write on an idle, distant cluster delays no small one`, () =>
    LoadedCluster.run(timeouts, (cluster) => {
      cluster.set({ roundTripMs: 150 })
      const before = cluster.observe(3000)
      cluster.writeSteadily(400_000, 750_000)
      assert.ok(cluster.observe(20_000).smallWriteMs < before.smallWriteMs + 30)
    }))

  describe(`with ${name} timeouts, after a change`, () => {
    const CHANGES: readonly (readonly [Conditions, Conditions])[] = [
      [{}, { syncMs: 1500, slow: 'one follower' }],
      [{}, { syncMs: 800 }],
      [{ syncMs: 800 }, { megabits: 30 }],
      [{ megabits: 30 }, { syncMs: 800, roundTripMs: 300 }],
      [{ syncMs: 1500 }, {}],
      [{ megabits: 10 }, { syncMs: 800, slow: 'one follower' }],
    ]
    for (const [before, after] of CHANGES)
      it(`from ${describeConditions(before)} to ${describeConditions(after)}, a steady load is carried`, () =>
        LoadedCluster.run(timeouts, (cluster) => {
          cluster.set(before)
          cluster.writeSteadily(800_000, 50_000)
          cluster.observe(10_000)
          cluster.set(after)
          cluster.observe(8000)
          assertKeepsUp(cluster.observe(10_000), 800_000, after)
        }))

    for (const slow of ['both followers', 'all'] as const)
      for (const syncMs of [500, 1600])
        for (const valueBytes of [30_000, 250_000])
          it(`to ${describeConditions({ syncMs, slow })}, only writes of ${valueBytes} bytes still use the disks`, () =>
            LoadedCluster.run(timeouts, (cluster) => {
              cluster.hasSmallWrites = false
              cluster.set({ megabits: 100 })
              cluster.writeGreedily(8 * MIB, valueBytes)
              cluster.observe(1000)
              cluster.set({ syncMs, slow })
              cluster.observe(10 * syncMs)
              const { bytesPerSecond } = cluster.observe(10 * syncMs)
              assert.ok(bytesPerSecond > 0.8 * capacityOf({ syncMs, slow }), `${bytesPerSecond} bytes/s`)
            }))

    for (const before of [{ syncMs: 800 }, { syncMs: 1500, megabits: 100 }, { megabits: 30 }])
      for (const after of [{ megabits: 10 }, { clientMegabits: 10 }])
        it(`from ${describeConditions(before)} to ${describeConditions(after)}, the queue gets short again`, () =>
          LoadedCluster.run(timeouts, (cluster) => {
            cluster.set(before)
            cluster.writeGreedily(16 * MIB, 100_000)
            cluster.observe(6000)
            cluster.set(after)
            // What the leader has accepted by now takes this long to cross the narrow link.
            cluster.observe(15_000)
            assertStaysResponsive(cluster.observe(10_000), after)
          }))
  })
}
