import type { Link } from '../engine/link.ts'
import type { Rng } from '../engine/rng.ts'
import type { Undo, Fault, FaultTarget } from './fault.ts'

/** Picks the links to degrade: all links between nodes, or those of one node, sometimes including client links. */
function links(world: FaultTarget, rng: Rng): Link[] {
  const hosts = rng.chance(0.3) ? [...world.ids, ...world.clientNames] : world.ids
  const center = rng.chance(0.5) ? undefined : world.leaderOrAny(rng)
  const found: Link[] = []
  for (const from of hosts) {
    for (const to of hosts) {
      if (from === to || (center !== undefined && from !== center && to !== center)) continue
      found.push(world.network.link(from, to))
    }
  }
  return found
}

function linkFault(
  name: string,
  weight: number,
  aspect: 'loss' | 'duplication' | 'reordering' | 'slowMs',
  draw: (rng: Rng) => number,
): Fault {
  return {
    name,
    weight,
    minNodes: aspect === 'slowMs' ? 1 : 3,
    durationMs: 4000,
    apply(world, rng): Undo {
      const strength = draw(rng)
      const affected = links(world, rng)
      for (const link of affected) link[aspect] += strength
      return () => {
        for (const link of affected) link[aspect] = Math.max(0, link[aspect] - strength)
      }
    },
  }
}

/** Resets connections. Frames in flight may or may not be lost. */
const reset: Fault = {
  name: 'reset',
  weight: 3,
  minNodes: 1,
  durationMs: 0,
  apply(world, rng) {
    const node = world.leaderOrAny(rng)
    const hosts = rng.chance(0.5) ? world.clientNames : world.ids
    for (const host of hosts) if (rng.chance(0.7)) world.network.reset(node, host)
    return undefined
  },
}

export const NETWORK_FAULTS: readonly Fault[] = [
  linkFault('loss', 2, 'loss', (rng) => rng.between(0.02, 0.4)),
  linkFault('duplication', 2, 'duplication', (rng) => rng.between(0.05, 0.5)),
  linkFault('reordering', 2, 'reordering', (rng) => rng.between(0.05, 0.5)),
  linkFault('delay', 2, 'slowMs', (rng) => rng.heavyTailed(2, 1, 300)),
  reset,
]
