// What a node with `--join` does next: docs/members.md, as pure functions. The `Joiner` gathers the
// facts and acts. Only the leader removes a node that is gone.
import type { Member } from '../client/admin/members.ts'
import type { Standing } from '../replica/replica.ts'

/** How long an empty founder that is connected to the leader waits for the other founders, in election timeouts. */
const FORMATION_TIMEOUTS = 5

type Role = 'voter' | 'learner'

/** What a data directory that has never been written to was set up for. */
export type EmptyDirectory = 'founding' | 'joining'

export interface FoundingFacts {
  readonly directory: 'new' | EmptyDirectory
  readonly isFounder: boolean
  readonly bootstrap: boolean
}

/** What an empty node knows when no leader has responded at its start. */
export interface DiscoveryFacts extends FoundingFacts {
  /** False for a node with only `--join`. */
  readonly foundsOrJoins: boolean
  /** A leader has responded before, or some node is neither empty nor silent. */
  readonly clusterMayExist: boolean
  /** `overdue` is a transient failure that has lasted too long. */
  readonly failure: 'transient' | 'overdue' | 'permanent'
  readonly isStopped: boolean
}

/** What a running node knows when a leader has responded. */
export interface MembershipFacts {
  readonly selfRepair: boolean
  /** False for a node with only `--join`. */
  readonly foundsOrJoins: boolean
  readonly directory: EmptyDirectory | 'used'
  /** The leader's cluster, compared with the directory's. A `stale` one lacks committed membership changes. */
  readonly cluster: 'same' | 'stale' | 'other lineage' | 'other id'
  /** The leader lists this node as a connected member. */
  readonly isConnected: boolean
  readonly hasLeader: boolean
  /** The node started empty in order to join, and has not been added since. */
  readonly isNew: boolean
}

export type MembershipAction =
  /** Start again with a directory for the running cluster, once left out for this many election timeouts. */
  | { readonly type: 'restart'; readonly afterTimeouts: number }
  | { readonly type: 'refuse'; readonly cause: 'other cluster' | 'stale leader' }
  /** Both changes add a learner. Only `join` replaces a member with the same id. */
  | { readonly type: 'request'; readonly change: 'join' | 'learner' }
  | { readonly type: 'stay' }

export function discoveryAction(facts: DiscoveryFacts): 'found' | 'wait' | 'give up' {
  if (facts.isStopped) return 'give up'
  if (mayFound(facts) && !facts.clusterMayExist) return 'found'
  return facts.foundsOrJoins || facts.failure === 'transient' ? 'wait' : 'give up'
}

export function mayFound({ bootstrap, directory, isFounder }: FoundingFacts): boolean {
  // A founder's directory was created while founding was allowed, and may finish the job.
  return directory === 'new' ? bootstrap && isFounder : directory === 'founding'
}

/** The Helm chart adds the suffix when it restores a cluster, and its pods keep their settings. */
export function answersTo(clusterName: string, given: string): boolean {
  return clusterName === given || clusterName === `${given}-restored`
}

export function membershipAction(facts: MembershipFacts): MembershipAction {
  const { cluster, directory, isConnected } = facts
  if (facts.foundsOrJoins && directory !== 'used') {
    if (cluster === 'other id') return { type: 'restart', afterTimeouts: 0 }
    // The cluster may have only just formed. A founder that restarts to join it gives up its place as a voter.
    if (directory === 'founding')
      return { type: 'restart', afterTimeouts: isConnected ? FORMATION_TIMEOUTS : 0 }
  }
  if (cluster === 'other id' || cluster === 'other lineage') return { type: 'refuse', cause: 'other cluster' }
  // Every leader has all committed entries. Joining this one would overwrite what may be their only copy.
  if (cluster === 'stale') return { type: 'refuse', cause: 'stale leader' }
  if (facts.selfRepair)
    return isConnected && facts.hasLeader ? { type: 'stay' } : { type: 'request', change: 'join' }
  return facts.isNew ? { type: 'request', change: 'learner' } : { type: 'stay' }
}

/** With self-repair, a node that is out of place for `--remove-after-ms` joins again. */
export function isInPlace({ hasLeader, role }: Pick<Standing, 'hasLeader' | 'role'>, joinAs: Role): boolean {
  return hasLeader && (role === 'voter' || role === joinAs)
}

/** Only then may a node set its damaged data aside. */
export function hasMajorityWithout(
  self: string,
  members: readonly Pick<Member, 'connected' | 'id' | 'voter'>[],
): boolean {
  const voters = members.filter(({ voter }) => voter)
  return 2 * voters.filter(({ id, connected }) => connected && id !== self).length > voters.length
}
