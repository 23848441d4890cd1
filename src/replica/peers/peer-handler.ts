import type { Message } from '../../raft/messages.ts'
import type { NodeId, Term } from '../../raft/types.ts'
import type { LogStore } from '../../storage/log/log-store.ts'
import type {
  ForeignNode,
  SnapshotReceiver,
  Peer,
  Greeting,
  Refusal,
  TransportHandler,
} from '../../transport/transport.ts'
import type { Verdict } from '../../wire/peers/hello.ts'
import type { Driver } from '../driver.ts'
import type { PeerAddresses } from './addresses.ts'
import type { Peers } from './peers.ts'
import type { ReplicaEvents } from '../events.ts'

/**
 * The maximum amount by which a peer's term may exceed this node's. Every new term requires an election, and at one
 * election per millisecond a cluster would need 34 years to get this far. A node that was offline for years can
 * therefore still catch up, but a corrupt message cannot exhaust the range of terms.
 */
const MAX_TERM_GAP = 2 ** 40

export interface PeerHandlerDeps {
  readonly id: NodeId
  readonly driver: Pick<Driver, 'input' | 'receive' | 'status'>
  readonly peers: Peers
  readonly addresses: PeerAddresses
  readonly log: Pick<LogStore, 'batchNumber'>
  readonly snapshots: SnapshotReceiver
  readonly events: Pick<ReplicaEvents, 'peerConnected'>
  /** Called when the connection to a peer is lost. */
  lost(id: NodeId): void
  /** Called when a peer's client address changes. */
  readonly clientAddressChanged: () => void
}

/**
 * Handles everything that arrives from other nodes. Refuses messages and snapshots with an impossibly high term. Once
 * persisted, such a term would spread to all nodes and leave no terms for later elections.
 */
export class PeerHandler implements TransportHandler {
  readonly #deps: PeerHandlerDeps
  readonly snapshots: SnapshotReceiver

  constructor(deps: PeerHandlerDeps) {
    this.#deps = deps
    this.snapshots = {
      offered: async (from, offer) => {
        const reason = this.#termProblem(offer.term)
        return reason === undefined ? deps.snapshots.offered(from, offer) : { type: 'refuse', reason }
      },
    }
  }

  greeting(): Greeting {
    const { addresses, peers } = this.#deps
    return { ...peers.greeting(), peerAddress: addresses.announced }
  }

  admit(peer: Peer): Promise<Refusal | undefined> {
    return this.#deps.peers.admit(peer)
  }

  screen(peer: Peer): Refusal | undefined {
    return this.#deps.peers.screen(peer)
  }

  foreign(node: ForeignNode): void {
    this.#deps.peers.foreign(node)
  }

  onVerdict(by: NodeId, verdict: Verdict): void {
    this.#deps.peers.handleVerdict(by, verdict)
  }

  receive(messages: readonly Message[], from: NodeId, logBatch: number): string | undefined {
    for (const { term } of messages) {
      const problem = this.#termProblem(term)
      if (problem !== undefined) return problem
    }
    this.#deps.peers.receive(from, messages, logBatch, this.#deliver)
    return undefined
  }

  readonly #deliver = (messages: readonly Message[]): void => {
    if (messages.length > 0) this.#deps.driver.receive(messages)
  }

  alive(peer: NodeId): void {
    this.#deps.driver.input({ type: 'alive', peer })
  }

  logBatch(): number {
    return this.#deps.peers.batchToReport(this.#deps.log.batchNumber)
  }

  connected(peer: Peer): void {
    const { addresses, clientAddressChanged, events, peers } = this.#deps
    const before = peers.clientAddressOf(peer.id)
    addresses.connected(peer)
    peers.connected(peer)
    for (const listener of events.peerConnected.listeners) listener()
    if (before !== '' && before !== peer.clientAddress) clientAddressChanged()
  }

  disconnected(peer: NodeId, reason: string, refused: boolean): void {
    this.#deps.addresses.disconnected(peer)
    this.#deps.peers.disconnected(peer, reason, refused)
    this.#deps.driver.input({ type: 'linkLost', peer })
    this.#deps.lost(peer)
  }

  #termProblem(term: Term): string | undefined {
    const { id, driver } = this.#deps
    const ownTerm = driver.status.term
    return term > ownTerm + MAX_TERM_GAP
      ? `its term ${term} is impossibly far ahead of ${id}'s term ${ownTerm}`
      : undefined
  }
}
