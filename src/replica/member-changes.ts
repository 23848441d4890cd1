import { Level } from '../kv/feature-level.ts'
import {
  changed,
  membersOf,
  Refusal,
  type Configuration,
  type Contact,
  type MemberChange,
} from '../raft/configuration.ts'
import type { NodeView } from '../raft/node.ts'
import type { LogIndex, NodeId } from '../raft/types.ts'
import type { PeerIdentity } from '../transport/transport.ts'
import { configurationCodec } from '../wire/configuration.ts'
import { type ErrorDetail, invalid, refusal, refusalFor } from '../wire/error-detail.ts'
import {
  MEMBER_ACTIONS,
  type MemberChangeRequest,
  type MembersRequest,
  type MemberStatus,
} from '../wire/members.ts'
import type { Driver } from './driver.ts'
import { NO_CONTACT, type Members } from './members.ts'
import type { FeatureLevels } from './peers/feature-levels.ts'
import type { PeerView } from './peers/peers.ts'
import { leadershipLost } from './refusals.ts'

export interface MemberChangesParts {
  readonly driver: Pick<Driver, 'reconfigure'>
  readonly levels: Pick<FeatureLevels, 'allows' | 'lacking' | 'refusalOf'>
  readonly members: Members
  readonly raft: { view(): NodeView }
  readonly peers: {
    view(): readonly PeerView[]
    /** The new data directory with which a member has tried to come back; undefined if it has not. */
    renewed(id: NodeId): PeerIdentity | undefined
  }
  readonly clientAddressOf: (id: NodeId) => string
  /** The incarnation of a node as this one has met it; undefined if it has not. */
  readonly incarnationOf: (id: NodeId) => number | undefined
}

interface Waiting {
  readonly index: LogIndex
  /** Called without an error when the change is committed. */
  readonly done: (error?: ErrorDetail) => void
}

/** Changes the members for operators, at the leader. Refuses changes that would endanger the cluster. */
export class MemberChanges {
  readonly #parts: MemberChangesParts
  #waiting: Waiting[] = []
  #last: Promise<unknown> = Promise.resolve()

  constructor(parts: MemberChangesParts) {
    this.#parts = parts
    parts.members.onChange(() => this.#settle())
  }

  /**
   * Makes all changes at once. Resolves when they are committed; to an error if they are not. Requests take turns, because
   * only one change can be under way.
   */
  change(request: MembersRequest): Promise<ErrorDetail | undefined> {
    const turn = this.#last.then(() => this.#change(request))
    this.#last = turn.catch(() => undefined)
    return turn
  }

  async #change({ changes, force }: MembersRequest): Promise<ErrorDetail | undefined> {
    const { driver, members } = this.#parts
    const wanted: MemberChange[] = []
    for (const change of changes) {
      const meant = this.#read(change)
      if (typeof meant === 'string') return invalid(meant)
      wanted.push(meant, ...this.#announced(meant))
    }
    const before = members.configuration
    const after = changed(before, wanted)
    if (after instanceof Refusal) return refused(after)
    if (!members.isChanging && isSame(before, after)) return undefined
    const tooEarly = this.#tooEarly(after)
    if (tooEarly !== undefined) return refusal('UNAVAILABLE', tooEarly)
    const danger = force ? undefined : dangerOf(before, after, this.#standingOf)
    if (danger !== undefined) return danger
    const index = driver.reconfigure([...wanted, ...this.#unrecorded(after)])
    if (index instanceof Refusal) return refused(index)
    return new Promise((done) => {
      this.#waiting.push({ index, done })
      this.#settle()
    })
  }

  /** This node no longer leads. The next leader may finish the changes, or drop them. */
  leadershipLost(): void {
    const lost = leadershipLost('this node lost leadership')
    for (const { done } of this.#waiting.splice(0)) done(lost)
  }

  /** The addresses at which clients reach the members, as far as they are known. */
  clientAddresses(): readonly string[] {
    const { clientAddressOf, members } = this.#parts
    return members.ids.map(clientAddressOf).filter((address) => address !== '')
  }

  /** All members, as this node sees them. */
  list(): readonly MemberStatus[] {
    const { clientAddressOf, members, raft } = this.#parts
    const { leader } = raft.view()
    return members.ids.map((id) => ({
      id,
      peerAddress: members.contactOf(id)!.peerAddress,
      clientAddress: clientAddressOf(id),
      voter: members.configuration.voters.includes(id),
      leader: id === leader,
      ...this.#standingOf(id),
    }))
  }

  /**
   * The reason why members cannot be changed yet, if there is one. Before the feature level allows it, all who stay members must
   * be connected and know it. So a node that is lost for ever can be removed, although it keeps the level down.
   */
  #tooEarly(after: Configuration): string | undefined {
    const { levels } = this.#parts
    if (levels.allows(Level.Members)) return undefined
    const stay = membersOf(after)
    const lacking = levels.lacking(Level.Members).find(({ id }) => stay.includes(id))
    return (
      lacking &&
      (lacking.connected
        ? `${lacking.id} runs an older release of Balsa that does not support membership changes`
        : `${lacking.id} is not connected, and may run a release of Balsa that does not support membership changes`)
    )
  }

  #settle(): void {
    const { members } = this.#parts
    if (members.isChanging) return
    const waiting = this.#waiting
    this.#waiting = []
    for (const { index, done } of waiting) {
      if (index <= members.index) done()
      else this.#waiting.push({ index, done })
    }
  }

  /** A change as the core takes it, or the reason why it makes no sense. */
  #read({ action, id, ...given }: MemberChangeRequest): MemberChange | string {
    const { members, peers } = this.#parts
    const type = MEMBER_ACTIONS.find((known) => known === action)
    const known = members.contactOf(id)
    if (type === undefined) return `unknown membership action ${JSON.stringify(action)}`
    if (id === '') return 'a membership change requires a node id'
    if (type === 'remove') return { type, id }
    if (known === undefined && type !== 'learner') return `${id} is not a member`
    if (known === undefined && given.peerAddress === '')
      return `missing peer address for ${id}`
    // An address that was never set stays out of the configuration: each node uses the one in its own settings.
    const kept = members.configuration.contacts.get(id)
    const contact: Contact = {
      incarnation: given.incarnation || (kept?.incarnation ?? 0),
      peerAddress: given.peerAddress || (kept?.peerAddress ?? ''),
      clientAddress: given.clientAddress || (kept?.clientAddress ?? ''),
    }
    if (type === 'learner' && known !== undefined && !this.#mayJoin(id, given.incarnation))
      return (
        `${id} is already a member, with a different data directory: give the new node another id, ` + `or replace the old one with: balsa members replace ${id}`
      )
    const met = kept?.incarnation || this.#parts.incarnationOf(id)
    if (type === 'update' && given.incarnation !== 0 && met !== undefined && given.incarnation !== met)
      return `the node claiming to be ${id} has a different data directory than that member`
    // A newcomer says its incarnation. A member was asked when it connected.
    const isNewcomer = given.incarnation !== 0 && type !== 'update'
    const tooOld = isNewcomer ? this.#parts.levels.refusalOf(id, given.featureLevel) : undefined
    if (tooOld !== undefined) return tooOld
    if (type !== 'replace') return { type, id, contact }
    const renewed = peers.renewed(id)
    if (renewed === undefined)
      return `${id} has not reconnected with a new data directory: start it with an empty one`
    const { incarnation, clientAddress } = renewed
    return { type: 'learner', id, contact: { ...contact, incarnation, clientAddress } }
  }

  /**
   * Records the disks of voters that the configuration does not name yet: the founders. They know each other, but a node that
   * joins later may not have met them all. It would trust an empty disk under the id of one.
   */
  #unrecorded({ voters, contacts }: Configuration): MemberChange[] {
    return voters.flatMap((id) => {
      const contact = contacts.get(id) ?? NO_CONTACT
      const incarnation = this.#parts.incarnationOf(id)
      if (contact.incarnation !== 0 || incarnation === undefined) return []
      return [{ type: 'update', id, contact: { ...contact, incarnation } }]
    })
  }

  /** Removes members that were only announced by the address of a node that joins now: it is that node. */
  #announced(change: MemberChange): MemberChange[] {
    if (change.type !== 'learner') return []
    const { learners, contacts } = this.#parts.members.configuration
    const { id: newcomer, contact } = change
    const isMeant = (id: NodeId): boolean => {
      const { incarnation, peerAddress } = contacts.get(id) ?? NO_CONTACT
      return id !== newcomer && incarnation === 0 && peerAddress === contact?.peerAddress
    }
    return learners.filter(isMeant).map((id) => ({ type: 'remove', id }))
  }

  /** A node that joins must not push out the member that has its id, unless that is itself, or was only announced. */
  #mayJoin(id: NodeId, incarnation: number): boolean {
    const { configuration } = this.#parts.members
    const known = configuration.contacts.get(id)?.incarnation ?? 0
    if (incarnation === 0 || incarnation === known) return true
    return known === 0 && configuration.learners.includes(id)
  }

  readonly #standingOf = (id: NodeId): Standing => {
    const { members, peers, raft } = this.#parts
    if (id === members.self) return { connected: true, entriesBehind: 0 }
    const { followers, lastIndex } = raft.view()
    const matchIndex = followers.find((follower) => follower.id === id)?.matchIndex
    return {
      connected: peers.view().find((peer) => peer.id === id)?.connected ?? false,
      entriesBehind: matchIndex === undefined ? 0 : lastIndex - matchIndex,
    }
  }
}

/** To repeat a change does nothing. */
function isSame(before: Configuration, after: Configuration): boolean {
  return Buffer.compare(configurationCodec.encode(before), configurationCodec.encode(after)) === 0
}

/** Translates a refusal of the algorithm, which knows no codes. */
function refused({ reason, retryable }: Refusal): ErrorDetail {
  return retryable ? refusal('UNAVAILABLE', reason) : invalid(reason)
}

const DANGER = 'that would endanger the cluster'

/** A learner is promoted only if it lacks at most this many entries of the leader's log. */
const MOST_BEHIND = 1000

/** A member as the leader sees it. */
export interface Standing {
  readonly connected: boolean
  /** The number of entries in the leader's log that are not known to be on the member's disk. */
  readonly entriesBehind: LogIndex
}

/**
 * The refusal of a change of members that would endanger the cluster; undefined if it would not. A change is dangerous if it
 * leaves no majority that works, or if it takes away reserves while another change is not finished.
 */
export function dangerOf(
  before: Configuration,
  after: Configuration,
  standingOf: (id: NodeId) => Standing,
): ErrorDetail | undefined {
  const notReady = (what: string): ErrorDetail => refusalFor('LEARNER_NOT_READY', `${DANGER}: ${what}`)
  const atRisk = (what: string): ErrorDetail => refusalFor('CLUSTER_AT_RISK', `${DANGER}: ${what}`)
  for (const id of after.voters) {
    if (before.voters.includes(id)) continue
    if (!membersOf(before).includes(id)) return notReady(`${id} has nothing yet: add it as a learner first`)
    const { connected, entriesBehind } = standingOf(id)
    if (!connected) return notReady(`${id} is not connected to the leader`)
    if (entriesBehind > MOST_BEHIND) return notReady(`${id} still lacks ${entriesBehind} entries`)
  }
  const working = after.voters.filter((id) => standingOf(id).connected)
  if (2 * working.length <= after.voters.length) {
    const connected = working.join(' and ') || 'none'
    return atRisk(
      `of the voters ${after.voters.join(', ')}, only ${connected} would be connected to the leader, which is not a majority`,
    )
  }
  const adds = membersOf(after).some((id) => !membersOf(before).includes(id))
  const unwell = before.learners.find((id) => after.learners.includes(id) && !standingOf(id).connected)
  if (adds && unwell !== undefined) {
    return atRisk(`${unwell} was added earlier and is not connected to the leader: repair or remove it first`)
  }
  return undefined
}
