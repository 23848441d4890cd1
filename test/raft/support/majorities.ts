import type { Configuration } from '../../../src/raft/configuration.ts'
import type { NodeId } from '../../../src/raft/types.ts'

/** True if these nodes form a quorum: more than half of the voters, and of the outgoing voters (§4.3). */
export function canDecide({ voters, outgoing }: Configuration, holds: (id: NodeId) => boolean): boolean {
  return [voters, outgoing].every(
    (group) => group.length === 0 || group.filter(holds).length > group.length / 2,
  )
}

/**
 * A set of nodes that is a quorum in one configuration while the rest are a quorum in the other, or undefined if
 * there is none.
 */
export function splitBetween(a: Configuration, b: Configuration): readonly NodeId[] | undefined {
  const voters = [...new Set([...a.voters, ...a.outgoing, ...b.voters, ...b.outgoing])]
  for (let chosen = 0; chosen < 2 ** voters.length; chosen++) {
    const side = voters.filter((_, place) => (chosen & (1 << place)) !== 0)
    if (canDecide(a, (id) => side.includes(id)) && canDecide(b, (id) => !side.includes(id))) return side
  }
  return undefined
}
