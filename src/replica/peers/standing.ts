import type { Configuration } from '../../raft/configuration.ts'
import type { LogIndex, NodeId } from '../../raft/types.ts'
import { type ErrorDetail, refusal } from '../../wire/error-detail.ts'
import type { StateInForce } from '../state/state-in-force.ts'

interface StandingParts {
  readonly id: NodeId
  readonly incarnation: number
  readonly state: StateInForce
  /** The configuration until the log has one. */
  readonly initial: Configuration
}

/**
 * Decides whether a node may respond from its own state. A member that lags or is cut off may: its state is old, but was the
 * cluster's while it belonged to it. An empty or removed node may not, because clients would take "no keys" or silence for the truth.
 */
export class Standing {
  readonly #parts: StandingParts
  /** The configuration that the first peer reported. A new disk cannot tell by itself how far it has to catch up. */
  #joinedAt: LogIndex | undefined
  /** The peers whose last word was that this node is not a member. */
  readonly #rejectedBy = new Set<NodeId>()
  #leader: NodeId | undefined

  constructor(parts: StandingParts) {
    this.#parts = parts
  }

  /** @param configurationIndex that of the peer's members; 0 for the initial ones */
  connected(peer: NodeId, configurationIndex: LogIndex): void {
    this.#joinedAt ??= configurationIndex
    this.#rejectedBy.delete(peer)
  }

  rejected(by: NodeId): void {
    this.#rejectedBy.add(by)
  }

  leaderChanged(leader: NodeId | undefined): void {
    this.#leader = leader
    // A leader sends only to members. Peers that said otherwise were behind.
    if (leader !== undefined) this.#rejectedBy.clear()
  }

  /** The reason why this node's state must not be served; undefined if it may. */
  get refusal(): ErrorDetail | undefined {
    const { id, incarnation, initial, state } = this.#parts
    const { applied, configuration: placed } = state.machine
    const configuration = placed?.configuration ?? initial
    const recorded = configuration.contacts.get(id)?.incarnation ?? 0
    // Only a later configuration names a founder's disk, so a replacement looks like the founder until it has that one.
    const isCaughtUp = recorded === 0 ? applied.index >= (this.#joinedAt ?? 0) : recorded === incarnation
    if (applied.index === 0 || !isCaughtUp)
      return refusal('UNAVAILABLE', `${id} does not have the cluster's data yet: use another node`)
    const isRejected =
      this.#leader === undefined ? this.#rejectedBy.size > 0 : this.#rejectedBy.has(this.#leader)
    const { voters, outgoing, learners } = configuration
    if (!isRejected && (voters.includes(id) || learners.includes(id) || outgoing.includes(id)))
      return undefined
    return refusal('UNAVAILABLE', `${id} is not a member of the cluster: use another node`)
  }
}
