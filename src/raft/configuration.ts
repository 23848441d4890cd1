import type { LogIndex, NodeId } from './types.ts'

/** How to reach a member. The core only stores this with the configuration, so that it cannot be lost. */
export interface Contact {
  /**
   * A random number generated when the member's data directory was created. A different number means a different
   * disk, and therefore a different member, even if the id is the same. 0 if unknown.
   */
  readonly incarnation: number
  /** The peer address, as `host:port`. */
  readonly peerAddress: string
  /** The client address, as `host:port`. Empty if unknown. */
  readonly clientAddress: string
}

/**
 * A cluster's membership, as stored in a log entry. A configuration with outgoing voters is joint: every decision
 * then needs both a majority of the voters and a majority of the outgoing voters (joint consensus, §4.3).
 */
export interface Configuration {
  readonly voters: readonly NodeId[]
  /** In a joint configuration, the voters of the previous one. May overlap with `voters`. */
  readonly outgoing: readonly NodeId[]
  /** Learners receive all entries but do not count toward a majority (§4.2.1). They never overlap with the voters. */
  readonly learners: readonly NodeId[]
  /** Outgoing voters that become learners when the joint configuration ends. */
  readonly learnersNext: readonly NodeId[]
  /** True if the leader automatically leaves the joint configuration once it is committed. */
  readonly autoLeave: boolean
  readonly contacts: ReadonlyMap<NodeId, Contact>
}

/** A configuration and the index of its log entry. The initial configuration has no entry and uses index 0. */
export interface IndexedConfiguration {
  readonly index: LogIndex
  readonly configuration: Configuration
}

/** Converts between configurations and entry data. `decode` throws if the data is not a valid configuration. */
export interface ConfigurationCodec {
  readonly encode: (configuration: Configuration) => Uint8Array
  readonly decode: (data: Uint8Array) => Configuration
}

/** A change to one member. `voter` and `learner` add the member if it is new. */
export type MemberChange =
  | { readonly type: 'voter' | 'learner' | 'update'; readonly id: NodeId; readonly contact?: Contact }
  | { readonly type: 'remove'; readonly id: NodeId }

/** The reason a membership change was refused. */
export class Refusal {
  readonly reason: string
  /** True if the same change may succeed when retried shortly. */
  readonly retryable: boolean

  constructor(reason: string, { retryable = false } = {}) {
    this.reason = reason
    this.retryable = retryable
  }
}

/** Only one change is allowed at a time (§4.1). */
export const CHANGE_IN_PROGRESS: Refusal = Object.freeze(
  new Refusal('an earlier change of members has not ended yet', { retryable: true }),
)

/** Creates a non-joint configuration. */
export function configurationOf(
  voters: readonly NodeId[],
  learners: readonly NodeId[] = [],
  contacts: ReadonlyMap<NodeId, Contact> = new Map(),
): Configuration {
  return { voters, outgoing: [], learners, learnersNext: [], autoLeave: false, contacts }
}

/** True while decisions also need a majority of the old voters. */
export function isJoint({ outgoing }: Configuration): boolean {
  return outgoing.length > 0
}

/** All voters, outgoing voters and learners, without duplicates. */
export function membersOf({
  voters,
  outgoing,
  learners,
}: Pick<Configuration, 'voters' | 'outgoing' | 'learners'>): NodeId[] {
  return [...new Set([...voters, ...outgoing, ...learners])]
}

/**
 * Returns the configuration that results from the changes. It is joint if more than one voter changes, because the
 * old and new majorities might otherwise be disjoint and make conflicting decisions (§4.2, Figure 4.3).
 */
export function nextConfiguration(
  configuration: Configuration,
  changes: readonly MemberChange[],
): Configuration | Refusal {
  const next = applyChanges(configuration, changes)
  const differing = countDiffering(configuration.voters, next.voters)
  return differing > 1 ? enterJoint(configuration, changes, true) : simpleChange(configuration, changes)
}

/** Changes at most one voter, and any number of learners (§4.2). */
export function simpleChange(
  configuration: Configuration,
  changes: readonly MemberChange[],
): Configuration | Refusal {
  if (isJoint(configuration)) return CHANGE_IN_PROGRESS
  const next = applyChanges(configuration, changes)
  if (countDiffering(configuration.voters, next.voters) > 1)
    return new Refusal('a simple change cannot affect more than one voter')
  return validateChange(configuration, next)
}

/** Starts any number of changes atomically. From then on, both the old and the new voters must agree (§4.3). */
export function enterJoint(
  configuration: Configuration,
  changes: readonly MemberChange[],
  autoLeave: boolean,
): Configuration | Refusal {
  if (isJoint(configuration)) return CHANGE_IN_PROGRESS
  if (configuration.voters.length === 0) return new Refusal('there are no voters to approve the change')
  return validateChange(
    configuration,
    applyChanges({ ...configuration, outgoing: configuration.voters, autoLeave }, changes),
  )
}

/** Leaves a joint configuration, so that only the new voters decide (§4.3). */
export function leaveJoint(configuration: Configuration): Configuration | Refusal {
  if (!isJoint(configuration)) return new Refusal('the configuration is not joint')
  const { voters, learners, learnersNext, contacts } = configuration
  return pruneContacts(configurationOf(voters, [...learners, ...learnersNext], contacts))
}

/**
 * Returns `next` if it is valid. A voter must not change disks, because the new disk lacks the votes and entries that
 * the old one promised to keep. A learner makes no such promises.
 */
function validateChange(configuration: Configuration, next: Configuration): Configuration | Refusal {
  if (next.voters.length === 0) return new Refusal('no voter would be left')
  const withNewDisk = [...next.voters, ...next.outgoing].find((id) => {
    const before = configuration.contacts.get(id)?.incarnation ?? 0
    return configuration.voters.includes(id) && before !== 0 && before !== next.contacts.get(id)?.incarnation
  })
  if (withNewDisk === undefined) return next
  return new Refusal(`${withNewDisk} has a new disk: make it a learner first, in a separate change`)
}

/** Applies the changes in order. No-op changes are allowed. */
function applyChanges(configuration: Configuration, changes: readonly MemberChange[]): Configuration {
  const voters = new Set(configuration.voters)
  const learners = new Set(configuration.learners)
  const learnersNext = new Set(configuration.learnersNext)
  const contacts = new Map(configuration.contacts)
  for (const change of changes) {
    const { type, id } = change
    if (type !== 'remove' && change.contact !== undefined) contacts.set(id, change.contact)
    if (type === 'update') continue
    // A node that is still a voter in the old configuration cannot become a learner until that configuration ends.
    const asLearner = configuration.outgoing.includes(id) ? learnersNext : learners
    const group = type === 'voter' ? voters : type === 'learner' ? asLearner : undefined
    for (const other of [voters, learners, learnersNext]) if (other !== group) other.delete(id)
    group?.add(id)
  }
  return pruneContacts({
    ...configuration,
    voters: [...voters],
    learners: [...learners],
    learnersNext: [...learnersNext],
    contacts,
  })
}

/** Drops the contacts of non-members. */
function pruneContacts(configuration: Configuration): Configuration {
  const members = membersOf(configuration)
  const contacts = [...configuration.contacts].filter(([id]) => members.includes(id))
  return { ...configuration, contacts: new Map(contacts) }
}

/** The number of nodes that are in only one of the two groups. */
function countDiffering(a: readonly NodeId[], b: readonly NodeId[]): number {
  return a.filter((id) => !b.includes(id)).length + b.filter((id) => !a.includes(id)).length
}
