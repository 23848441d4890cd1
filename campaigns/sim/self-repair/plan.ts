import type { NodeId } from '../../../src/raft/types.ts'
import { Rng } from '../engine/rng.ts'

/** The settings of a cluster that runs with `--self-repair on`. */
export interface SelfRepairPlan {
  /** The first nodes. The others join. */
  readonly founders: readonly NodeId[]
  readonly voters: number
  readonly removeAfterMs: number
  readonly stopWaitMs: number
  readonly priorities: ReadonlyMap<NodeId, number>
  /** True if disks are lost regardless of the majority. The cluster may then stop, but must stay safe. */
  readonly isReckless: boolean
  /** If true, `--bootstrap` stays on. One founder then keeps its disk, since all of them would found a new cluster. */
  readonly keepsBootstrap: boolean
  /** What the operator does wrong once the cluster has repaired itself. */
  readonly mistake: 'retired copies' | 'earlier installation' | 'unfinished recovery' | undefined
}

export function selfRepairPlanOf(seed: number, nodes: number): SelfRepairPlan {
  const rng = Rng.of(seed, 'self-repair')
  const ids = Array.from({ length: nodes }, (_, i) => `n${i + 1}`)
  const hasPriorities = rng.chance(0.3)
  return {
    founders: ids.slice(0, rng.pick([3, nodes])),
    voters: rng.pick([3, nodes]),
    removeAfterMs: rng.pick([1000, 4000]),
    stopWaitMs: rng.pick([0, 2000]),
    priorities: new Map(ids.map((id) => [id, hasPriorities ? rng.below(3) : 1])),
    isReckless: rng.chance(0.35),
    keepsBootstrap: rng.chance(0.5),
    mistake: rng.pick([
      'retired copies',
      'earlier installation',
      'unfinished recovery',
      undefined,
      undefined,
    ]),
  }
}
