import type { LogIndex, NodeId } from './types.ts'

/** The way to a member. The core only keeps it with the configuration, so that it cannot be lost. */
export interface Contact {
  /**
   * A random number, drawn when the member's data directory was made. A node with another one has another disk, so it is
   * another member, even if it has the same id. 0 if it is not known.
   */
  readonly incarnation: number
  /** The address of its port for nodes, as `host:port`. */
  readonly peerAddress: string
  /** The address of its port for clients, as `host:port`. Empty if it is not known. */
  readonly clientAddress: string
}

/**
 * The members of a cluster, as an entry of the log holds them. It is joint if it has outgoing voters. Then each decision
 * needs a majority of the voters and a majority of the outgoing ones (joint consensus, §4.3).
 */
export interface Configuration {
  readonly voters: readonly NodeId[]
  /** The voters of the configuration before, while this one is joint. Some of them may be in `voters`, too. */
  readonly outgoing: readonly NodeId[]
  /** They get all entries, but no decision waits for them (§4.2.1). None of them is a voter. */
  readonly learners: readonly NodeId[]
  /** Outgoing voters that become learners when the joint configuration ends. */
  readonly learnersNext: readonly NodeId[]
  /** True if the leader ends the joint configuration by itself, once it is committed. */
  readonly autoLeave: boolean
  readonly contacts: ReadonlyMap<NodeId, Contact>
}

/** A configuration and the index of its entry in the log. The initial one has no entry, and index 0. */
export interface PlacedConfiguration {
  readonly index: LogIndex
  readonly configuration: Configuration
}

/** Turns configurations into the data of their entries, and back. `decode` throws if the data is none. */
export interface ConfigurationCodec {
  readonly encode: (configuration: Configuration) => Uint8Array
  readonly decode: (data: Uint8Array) => Configuration
}

/** One change of one member. `voter` and `learner` add the member if it is new. */
export type MemberChange =
  | { readonly type: 'voter' | 'learner' | 'update'; readonly id: NodeId; readonly contact?: Contact }
  | { readonly type: 'remove'; readonly id: NodeId }

/** The reason why a change of members is not possible. */
export class Refusal {
  readonly reason: string
  /** True if the same change may be possible soon. */
  readonly retryable: boolean

  constructor(reason: string, { retryable = false } = {}) {
    this.reason = reason
    this.retryable = retryable
  }
}

/** One change at a time (§4.1). */
export const UNFINISHED: Refusal = Object.freeze(
  new Refusal('an earlier change of members has not ended yet', { retryable: true }),
)

/** A configuration that is not joint. */
export function configurationOf(
  voters: readonly NodeId[],
  learners: readonly NodeId[] = [],
  contacts: ReadonlyMap<NodeId, Contact> = new Map(),
): Configuration {
  return { voters, outgoing: [], learners, learnersNext: [], autoLeave: false, contacts }
}

/** True while the old voters must agree, too. */
export function isJoint({ outgoing }: Configuration): boolean {
  return outgoing.length > 0
}

/** All voters, outgoing voters and learners, each once. */
export function membersOf({
  voters,
  outgoing,
  learners,
}: Pick<Configuration, 'voters' | 'outgoing' | 'learners'>): NodeId[] {
  return [...new Set([...voters, ...outgoing, ...learners])]
}

/**
 * The configuration that the changes lead to. It is joint if more than one voter changes: majorities of the old and of
 * the new voters might otherwise have no voter in common, and decide differently (§4.2, Figure 4.3).
 */
export function changed(
  configuration: Configuration,
  changes: readonly MemberChange[],
): Configuration | Refusal {
  const next = applied(configuration, changes)
  const differing = countDiffering(configuration.voters, next.voters)
  return differing > 1 ? enterJoint(configuration, changes, true) : changeSimply(configuration, changes)
}

/** Changes one voter at most, and any number of learners (§4.2). */
export function changeSimply(
  configuration: Configuration,
  changes: readonly MemberChange[],
): Configuration | Refusal {
  if (isJoint(configuration)) return UNFINISHED
  const next = applied(configuration, changes)
  if (countDiffering(configuration.voters, next.voters) > 1)
    return new Refusal('a simple change cannot affect more than one voter')
  return permitted(configuration, next)
}

/** Begins any number of changes at once: from now on, the old voters and the new ones must agree (§4.3). */
export function enterJoint(
  configuration: Configuration,
  changes: readonly MemberChange[],
  autoLeave: boolean,
): Configuration | Refusal {
  if (isJoint(configuration)) return UNFINISHED
  if (configuration.voters.length === 0)
    return new Refusal('there are no voters to approve the change')
  return permitted(
    configuration,
    applied({ ...configuration, outgoing: configuration.voters, autoLeave }, changes),
  )
}

/** Ends a joint configuration: the new voters decide alone (§4.3). */
export function leaveJoint(configuration: Configuration): Configuration | Refusal {
  if (!isJoint(configuration)) return new Refusal('the configuration is not joint')
  const { voters, learners, learnersNext, contacts } = configuration
  return withKnownContacts(configurationOf(voters, [...learners, ...learnersNext], contacts))
}

/**
 * Returns `next` unless it breaks a rule. A voter must not change its disk: the new disk lacks the votes and entries that
 * the old one has promised to keep. As a learner it promises nothing.
 */
function permitted(configuration: Configuration, next: Configuration): Configuration | Refusal {
  if (next.voters.length === 0) return new Refusal('no voter would be left')
  const renewed = [...next.voters, ...next.outgoing].find((id) => {
    const before = configuration.contacts.get(id)?.incarnation ?? 0
    return configuration.voters.includes(id) && before !== 0 && before !== next.contacts.get(id)?.incarnation
  })
  if (renewed === undefined) return next
  return new Refusal(`${renewed} has a new disk: make it a learner first, in a separate change`)
}

/** Makes the changes, one after the other. A change that changes nothing is allowed. */
function applied(configuration: Configuration, changes: readonly MemberChange[]): Configuration {
  const voters = new Set(configuration.voters)
  const learners = new Set(configuration.learners)
  const learnersNext = new Set(configuration.learnersNext)
  const contacts = new Map(configuration.contacts)
  for (const change of changes) {
    const { type, id } = change
    if (type !== 'remove' && change.contact !== undefined) contacts.set(id, change.contact)
    if (type === 'update') continue
    // A node that still votes for the old configuration cannot be a learner before that ends.
    const asLearner = configuration.outgoing.includes(id) ? learnersNext : learners
    const group = type === 'voter' ? voters : type === 'learner' ? asLearner : undefined
    for (const other of [voters, learners, learnersNext]) if (other !== group) other.delete(id)
    group?.add(id)
  }
  return withKnownContacts({
    ...configuration,
    voters: [...voters],
    learners: [...learners],
    learnersNext: [...learnersNext],
    contacts,
  })
}

/** Drops the contacts of nodes that are no members. */
function withKnownContacts(configuration: Configuration): Configuration {
  const members = membersOf(configuration)
  const contacts = [...configuration.contacts].filter(([id]) => members.includes(id))
  return { ...configuration, contacts: new Map(contacts) }
}

/** The number of nodes that are in only one of the two groups. */
function countDiffering(a: readonly NodeId[], b: readonly NodeId[]): number {
  return a.filter((id) => !b.includes(id)).length + b.filter((id) => !a.includes(id)).length
}
