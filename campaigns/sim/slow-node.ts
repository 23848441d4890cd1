import type { NodeId } from '../../src/raft/types.ts'
import type { FaultTarget, Undo } from './faults/fault.ts'

/** The ways in which a node can be slow without failing. */
export type SlowAspect = 'roundTripMs' | 'packetLoss' | 'syncMs'

/**
 * Adds to the round trips or the packet loss between a node and its peers, or to the duration of its syncs.
 *
 * @param endsAt the latest time at which the caller undoes it
 */
export function slowDown(
  world: Pick<FaultTarget, 'ids' | 'network' | 'node'>,
  id: NodeId,
  aspect: SlowAspect,
  amount: number,
  endsAt = Infinity,
): Undo {
  const { behavior } = world.node(id).disk
  const links = world.ids.flatMap((other) => [world.network.link(id, other), world.network.link(other, id)])
  const add = (change: number): void => {
    if (aspect === 'syncMs') behavior.addedSyncMs += change
    else if (aspect === 'roundTripMs') for (const link of links) link.addedMs += change / 2
    else for (const link of links) link.packetLoss += change
  }
  if (aspect === 'packetLoss') for (const link of links) link.lossEndsAt = endsAt
  add(amount)
  return () => add(-amount)
}
