import { membersOf, type Configuration } from '../configuration.ts'
import type { LogIndex, NodeId } from '../types.ts'

export type VoteResult = 'won' | 'lost' | 'pending'

/** The size of a majority of `count` voters. */
export function majorityOf(count: number): number {
  return Math.floor(count / 2) + 1
}

/**
 * The highest value that a majority of `voters` has reached. A voter without a value counts as 0. With no voters, as
 * in the unused half of a non-joint configuration, the result is Infinity, which never blocks progress.
 */
export function reachedByMajority(
  voters: readonly NodeId[],
  reached: (voter: NodeId) => number | undefined,
): number {
  if (voters.length === 0) return Infinity
  // Insertion sort, descending: there are few voters, and this runs for every acknowledgment.
  const values: number[] = []
  for (const voter of voters) {
    const value = reached(voter) ?? 0
    let at = values.length
    for (; at > 0 && values[at - 1]! < value; at--) values[at] = values[at - 1]!
    values[at] = value
  }
  return values[majorityOf(voters.length) - 1]!
}

/** The result of the votes cast so far. Voters that have not replied are absent from `votes`. */
export function countVotes(voters: readonly NodeId[], votes: ReadonlyMap<NodeId, boolean>): VoteResult {
  if (voters.length === 0) return 'won'
  let granted = 0
  let missing = 0
  for (const voter of voters) {
    const vote = votes.get(voter)
    if (vote === undefined) missing++
    else if (vote) granted++
  }
  const needed = majorityOf(voters.length)
  if (granted >= needed) return 'won'
  return granted + missing >= needed ? 'pending' : 'lost'
}

/**
 * Makes majority decisions for a configuration. In a joint configuration (§4.3), a decision needs a majority of both
 * the new and the old voters.
 */
export class Quorum {
  readonly configuration: Configuration

  constructor(configuration: Configuration) {
    this.configuration = configuration
  }

  /** The highest index (or read context) that both majorities have reached. */
  reached(valueOf: (voter: NodeId) => LogIndex | undefined): LogIndex {
    const { voters, outgoing } = this.configuration
    const reached = reachedByMajority(voters, valueOf)
    return outgoing.length === 0 ? reached : Math.min(reached, reachedByMajority(outgoing, valueOf))
  }

  vote(votes: ReadonlyMap<NodeId, boolean>): VoteResult {
    const incoming = countVotes(this.configuration.voters, votes)
    const outgoing = countVotes(this.configuration.outgoing, votes)
    if (incoming === outgoing) return incoming
    return incoming === 'lost' || outgoing === 'lost' ? 'lost' : 'pending'
  }

  isVoter(id: NodeId): boolean {
    return this.configuration.voters.includes(id) || this.configuration.outgoing.includes(id)
  }

  /** All voters and learners except `self`. */
  others(self: NodeId): NodeId[] {
    return membersOf(this.configuration).filter((id) => id !== self)
  }
}
