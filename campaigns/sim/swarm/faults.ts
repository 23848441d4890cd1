import { MIB } from '../../../src/common/units.ts'
import { AMPLE_SPACE } from '../engine/disk.ts'
import { Rng } from '../engine/rng.ts'
import type { Fault, PlannedFault } from '../faults/fault.ts'
import { MACHINE_FAULTS } from '../faults/index.ts'
import { ROLLING_RESTART } from '../faults/node.ts'
import type { PlanOptions } from '../plan.ts'
import { TARGET_FAULTS } from '../recovery/target-faults.ts'
import type { World } from '../world.ts'
import type { Feature } from './features.ts'
import { slowDown } from '../slow-node.ts'
import { INTERRUPTED_WRITES } from './interrupted-writes.ts'

/** A disk has less space than the guard requires. If that outlasts the faults, it is left to the operator. */
const lowDisk: Fault<World> = {
  name: 'low-disk',
  weight: 1,
  minNodes: 1,
  durationMs: 7000,
  apply(world, rng) {
    const standby = world.swarm!.sites?.standby
    const cluster = standby !== undefined && rng.chance(0.2) ? standby : world
    const { behavior } = cluster.node(cluster.leaderOrAny(rng)).disk
    behavior.freeBytes = 200 * MIB
    return () => {
      if (world.isInjectingFaults) behavior.freeBytes = AMPLE_SPACE
    }
  },
}

const atStandby: Fault<World> = {
  name: 'standby-fault',
  weight: 1,
  minNodes: 1,
  durationMs: 2000,
  apply(world, rng) {
    const standby = world.swarm!.sites!.standby!
    const possible = MACHINE_FAULTS.filter(({ minNodes }) => standby.ids.length >= minNodes)
    const fault = rng.weighted(possible, ({ weight }) => weight)
    world.trace.note('!', () => `${fault.name} at the standby`)
    return fault.apply(standby, rng)
  },
}

const slowNode: Fault<World> = {
  name: 'slow-node',
  weight: 1,
  minNodes: 1,
  durationMs: 24_000,
  apply(world, rng) {
    const aspect = rng.pick(['roundTripMs', 'packetLoss', 'syncMs'] as const)
    const amount =
      aspect === 'packetLoss' ? rng.pick([1 / 64, 1 / 16, 3 / 16]) : rng.pick([50, 100, 200, 900])
    return slowDown(world, world.leaderOrAny(rng), aspect, amount, world.plan.troubleMs)
  },
}

const atTarget = TARGET_FAULTS.map((fault): Fault<World> => ({
  ...fault,
  apply: (world, rng) => fault.apply(world.swarm!.sites!.primary, rng),
}))

/** The faults that a feature adds, and how many of them a run may have. */
const BY_FEATURE: readonly (readonly [Feature, readonly Fault<World>[], counts: readonly number[]])[] = [
  ['low-disk', [lowDisk], [1, 2, 3, 5]],
  ['slow-nodes', [slowNode], [1, 2]],
  ['standby', [atStandby], [0, 2, 5]],
  ['archive', atTarget, [0, 0, 1, 3]],
  ['sessionless-writes', INTERRUPTED_WRITES, [3, 6, 10]],
  ['rolling-restarts', [ROLLING_RESTART], [1, 1, 2]],
]

export const SWARM_FAULTS: readonly string[] = BY_FEATURE.flatMap(([, faults]) =>
  faults.map(({ name }) => name),
)

/** Plans the faults that the features add. They are not numbered yet. */
export function featureFaultsOf(
  seed: number,
  features: ReadonlySet<Feature>,
  troubleMs: number,
  options: PlanOptions,
): Omit<PlannedFault<World>, 'number'>[] {
  return BY_FEATURE.flatMap(([feature, all, counts]) => {
    const rng = Rng.of(seed, `faults of ${feature}`)
    const possible = all.filter(({ name }) => options.faults.includes(name))
    if (!features.has(feature) || possible.length === 0) return []
    return Array.from({ length: rng.pick(counts) }, () => {
      const fault = rng.pick(possible)
      const durationMs = rng.heavyTailed(fault.durationMs / 2, 1.5, fault.durationMs * 5)
      return { fault, at: rng.between(0, troubleMs - 1), durationMs, seed: rng.below(2 ** 32) }
    })
  })
}
