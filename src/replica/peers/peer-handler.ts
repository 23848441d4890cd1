import type { Message } from '../../raft/messages.ts'
import type { NodeId, Term } from '../../raft/types.ts'
import type { LogStore } from '../../storage/log/log-store.ts'
import type {
  SnapshotReceiver,
  Peer,
  Greeting,
  Refusal,
  TransportHandler,
} from '../../transport/transport.ts'
import type { Verdict } from '../../wire/hello.ts'
import type { Driver } from '../driver.ts'
import type { PeerAddresses } from './addresses.ts'
import type { Peers } from './peers.ts'

/**
 * The maximum amount by which a peer's term may exceed this node's. Every new term requires an election, and at one
 * election per millisecond a cluster would need 34 years to get this far. A node that was offline for years can
 * therefore still catch up, but a corrupt message cannot exhaust the range of terms.
 */
const FARTHEST_AHEAD = 2 ** 40

export interface PeerHandlerParts {
  readonly id: NodeId
  readonly driver: Pick<Driver, 'input' | 'receive' | 'status'>
  readonly peers: Peers
  readonly addresses: PeerAddresses
  readonly log: Pick<LogStore, 'batchNumber'>
  readonly snapshots: SnapshotReceiver
  /** Called when the connection to a peer is lost. */
  lost(id: NodeId): void
  /** Called when a peer's client address changes. */
  readonly movedForClients: () => void
}

/**
 * Handles everything that arrives from other nodes. Refuses messages and snapshots with an impossibly high term. Once
 * persisted, such a term would spread to all nodes and leave no terms for later elections.
 */
export class PeerHandler implements TransportHandler {
  readonly #parts: PeerHandlerParts
  readonly snapshots: SnapshotReceiver

  constructor(parts: PeerHandlerParts) {
    this.#parts = parts
    this.snapshots = {
      offered: async (from, offer) => {
        const reason = this.#faultOf(offer.term)
        return reason === undefined ? parts.snapshots.offered(from, offer) : { type: 'refuse', reason }
      },
    }
  }

  greeting(): Greeting {
    const { addresses, peers } = this.#parts
    return { ...peers.greeting(), peerAddress: addresses.announced }
  }

  admit(peer: Peer): Promise<Refusal | undefined> {
    return this.#parts.peers.admit(peer)
  }

  judged(by: NodeId, verdict: Verdict): void {
    this.#parts.peers.judged(by, verdict)
  }

  receive(messages: readonly Message[], from: NodeId, logBatch: number): string | undefined {
    for (const { term } of messages) {
      const fault = this.#faultOf(term)
      if (fault !== undefined) return fault
    }
    this.#parts.peers.heard(from, messages, logBatch, this.#take)
    return undefined
  }

  readonly #take = (messages: readonly Message[]): void => {
    if (messages.length > 0) this.#parts.driver.receive(messages)
  }

  alive(peer: NodeId): void {
    this.#parts.driver.input({ type: 'alive', peer })
  }

  logBatch(): number {
    return this.#parts.peers.tell(this.#parts.log.batchNumber)
  }

  connected(peer: Peer): void {
    const { addresses, movedForClients, peers } = this.#parts
    const before = peers.clientAddressOf(peer.id)
    addresses.connected(peer)
    peers.connected(peer)
    if (before !== '' && before !== peer.clientAddress) movedForClients()
  }

  disconnected(peer: NodeId, reason: string, refused: boolean): void {
    this.#parts.addresses.disconnected(peer)
    this.#parts.peers.disconnected(peer, reason, refused)
    this.#parts.driver.input({ type: 'linkLost', peer })
    this.#parts.lost(peer)
  }

  #faultOf(term: Term): string | undefined {
    const { id, driver } = this.#parts
    const own = driver.status.term
    return term > own + FARTHEST_AHEAD
      ? `its term ${term} is impossibly far ahead of ${id}'s term ${own}`
      : undefined
  }
}
