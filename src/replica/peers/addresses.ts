import type { NodeId } from '../../raft/types.ts'
import type { AddressMemory } from '../../storage/address-file.ts'
import type { Peer } from '../../transport/transport.ts'
import type { MemberChangeRequest } from '../../wire/members.ts'
import type { Members } from '../members.ts'

export interface PeerAddressesParts {
  readonly members: Members
  readonly memory: AddressMemory
  readonly incarnation: number
  /** This node's client address. */
  readonly clientAddress: string
  /** Called if the address could not be persisted. */
  readonly failed: (error: unknown) => void
}

/**
 * Detects members that have moved to a new address.
 *
 * The address that a node sees as its own is not necessarily where the others reach it: there may be a relay or NAT
 * in between, which their own settings account for. So a node announces its address only if the cluster has recorded
 * that exact address, or if it differs from the one used in earlier runs. In that case the node has moved, and no
 * other node can know.
 */
export class PeerAddresses {
  readonly #parts: PeerAddressesParts
  /** The connected members. */
  readonly #connected = new Map<NodeId, Peer>()
  /** The peer address that this node advertises. Empty until it is listening. */
  #own = ''

  constructor(parts: PeerAddressesParts) {
    this.#parts = parts
    parts.members.onChange(() => this.#settle())
  }

  /** Call once this node is listening. `ownAddress` is its peer address, as far as it can tell. */
  begin(own: string): void {
    this.#own = own
    if (this.#parts.memory.address === undefined) this.#remember()
    this.#settle()
  }

  /** The address for this node's Hello. Empty if peers should use the one from their own settings. */
  get announced(): string {
    const { memory } = this.#parts
    const own = this.#own
    return this.#recorded === own || (memory.address ?? own) !== own ? own : ''
  }

  connected(peer: Peer): void {
    this.#connected.set(peer.id, peer)
  }

  disconnected(id: NodeId): void {
    this.#connected.delete(id)
  }

  /**
   * Returns the changes needed to record the addresses of this node and the connected members. Empty if they are up
   * to date.
   */
  updates(): readonly MemberChangeRequest[] {
    const { clientAddress, incarnation, members } = this.#parts
    const own = { id: members.self, incarnation, clientAddress, peerAddress: this.announced }
    return [own, ...this.#connected.values()].flatMap(
      ({ id, incarnation, peerAddress = '', clientAddress }) => {
        const contact = members.contactOf(id)
        if (peerAddress === '' || contact === undefined) return []
        const isKnown = clientAddress === '' || contact.clientAddress === clientAddress
        if (isKnown && contact.peerAddress === peerAddress) return []
        return [{ action: 'update', id, incarnation, peerAddress, clientAddress, featureLevel: 0 }]
      },
    )
  }

  get #recorded(): string | undefined {
    const { members } = this.#parts
    return members.configuration.contacts.get(members.self)?.peerAddress
  }

  /** Once the cluster has committed the new address, this node no longer counts as moved. */
  #settle(): void {
    if (this.#own === '' || this.#parts.members.isChanging) return
    if (this.#recorded === this.#own) this.#remember()
  }

  #remember(): void {
    const { failed, memory } = this.#parts
    memory.remember(this.#own).catch(failed)
  }
}
