import { reasonOf } from '../../health/conditions.ts'
import type { Finding } from '../../health/findings.ts'
import type { Configuration } from '../../raft/configuration.ts'
import type { LogIndex, NodeId } from '../../raft/types.ts'
import { type ErrorDetail, refusal } from '../../wire/errors/error-detail.ts'
import type { CurrentState } from '../state/current-state.ts'

interface ServingGuardDeps {
  readonly id: NodeId
  readonly incarnation: number
  readonly state: CurrentState
  /** The configuration to use until the log contains one. */
  readonly initial: Configuration
}

/** The error for clients, with the finding for the node's health. */
type ServingRefusal = ErrorDetail & { readonly finding: Finding<'connected'> }

/**
 * Decides whether a node may serve its local state. A lagging or partitioned member may: its state is stale, but it
 * was the cluster's state at some point during its membership. An empty or removed node may not, because clients
 * would mistake "no keys" or a silent watch for the truth.
 */
export class ServingGuard {
  readonly #deps: ServingGuardDeps
  /**
   * The configuration index reported by the first peer. A node with a new disk cannot otherwise tell how far it must
   * catch up.
   */
  #joinedAt: LogIndex | undefined
  /** Peers whose latest response was that this node is not a member. */
  readonly #rejectedBy = new Set<NodeId>()
  #leader: NodeId | undefined

  constructor(deps: ServingGuardDeps) {
    this.#deps = deps
  }

  /** @param configurationIndex the index of the peer's configuration, or 0 for the initial one */
  connected(peer: NodeId, configurationIndex: LogIndex): void {
    this.#joinedAt ??= configurationIndex
    this.#rejectedBy.delete(peer)
  }

  rejected(by: NodeId): void {
    this.#rejectedBy.add(by)
  }

  leaderChanged(leader: NodeId | undefined): void {
    this.#leader = leader
    // A leader only sends to members, so the peers that rejected this node were out of date.
    if (leader !== undefined) this.#rejectedBy.clear()
  }

  /** The reason why this node's state must not be served, or undefined if it may be. */
  get refusal(): ServingRefusal | undefined {
    const { id, incarnation, initial, state } = this.#deps
    const { applied, configuration: placed } = state.machine
    const configuration = placed?.configuration ?? initial
    const recorded = configuration.contacts.get(id)?.incarnation ?? 0
    // A founder's disk is only recorded in a later configuration, so a replacement looks like the founder until it
    // has applied that one.
    const isCaughtUp = recorded === 0 ? applied.index >= (this.#joinedAt ?? 0) : recorded === incarnation
    if (applied.index === 0 || !isCaughtUp)
      return servingRefusal({ kind: 'connected', node: id, cause: 'noData' })
    const isRejected =
      this.#leader === undefined ? this.#rejectedBy.size > 0 : this.#rejectedBy.has(this.#leader)
    const { voters, outgoing, learners } = configuration
    if (!isRejected && (voters.includes(id) || learners.includes(id) || outgoing.includes(id)))
      return undefined
    return servingRefusal({ kind: 'connected', node: id, cause: 'notMember' })
  }
}

function servingRefusal(finding: Finding<'connected'>): ServingRefusal {
  return { ...refusal('UNAVAILABLE', reasonOf(finding)), finding }
}
