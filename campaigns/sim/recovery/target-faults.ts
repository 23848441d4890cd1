import type { Fault } from '../faults/fault.ts'
import type { Cluster } from './cluster.ts'
import type { Outage } from './target.ts'

function outage(kind: Outage['kind'], weight: number): Fault<Cluster> {
  return {
    name: `target-${kind}`,
    weight,
    minNodes: 1,
    durationMs: 4000,
    apply(cluster, rng) {
      const { outages } = cluster.world.target
      const active = { kind, host: rng.chance(0.3) ? cluster.leaderOrAny(rng) : undefined }
      outages.add(active)
      return () => void outages.delete(active)
    },
  }
}

/** Faults that affect the archive target. */
export const TARGET_FAULTS: readonly Fault<Cluster>[] = [
  outage('away', 14),
  outage('slow', 8),
  outage('loses-acks', 8),
]

/**
 * While the target is unreachable, a follower misses some entries, catches up, and becomes leader. This combination
 * rarely occurs by chance and takes up most of a run, so it is used only if `--faults` names it.
 */
export const LAGGING_SUCCESSOR: Fault<Cluster> = {
  name: 'lagging-successor',
  weight: 4,
  minNodes: 3,
  durationMs: 4000,
  apply(cluster, rng) {
    const { outages } = cluster.world.target
    if (outages.size > 0 || cluster.step?.archiveAndStandby.archive === undefined) return undefined
    const follower = rng.pick(cluster.nodes.filter((node) => node !== cluster.leader))
    const unreachable = { kind: 'away', host: undefined } as const
    outages.add(unreachable)
    follower.crash(false)
    return () => {
      follower.start()
      cluster.events.after(600, () => cluster.leader?.transferLeadership(follower.id))
      cluster.events.after(1000, () => outages.delete(unreachable))
    }
  },
}
