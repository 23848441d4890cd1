import type { NodeId } from '../../raft/types.ts'
import type { AddressStore } from '../../storage/address-file.ts'
import type { Peer } from '../../transport/transport.ts'
import type { MemberChangeRequest } from '../../wire/admin/members.ts'
import type { Members } from '../membership/members.ts'

export interface PeerAddressesDeps {
  readonly members: Members
  readonly memory: AddressStore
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
  readonly #deps: PeerAddressesDeps
  /** The connected members. */
  readonly #connected = new Map<NodeId, Peer>()
  /** The peer address that this node advertises. Empty until it is listening. */
  #ownAddress = ''

  constructor(deps: PeerAddressesDeps) {
    this.#deps = deps
    deps.members.onChange(() => this.#settle())
  }

  /** Call once this node is listening. `ownAddress` is its peer address, as far as it can tell. */
  listening(ownAddress: string): void {
    this.#ownAddress = ownAddress
    if (this.#deps.memory.address === undefined) this.#persist()
    this.#settle()
  }

  get own(): string {
    return this.#ownAddress
  }

  /** The address for this node's Hello. Empty if peers should use the one from their own settings. */
  get announced(): string {
    const { memory } = this.#deps
    const ownAddress = this.#ownAddress
    return this.#recorded === ownAddress || (memory.address ?? ownAddress) !== ownAddress ? ownAddress : ''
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
    const { clientAddress, incarnation, members } = this.#deps
    const self = { id: members.self, incarnation, clientAddress, peerAddress: this.announced }
    const peers = [...this.#connected.values()].filter((peer) => !this.#repeatsOldRecord(peer))
    return [self, ...peers].flatMap(({ id, incarnation, peerAddress = '', clientAddress }) => {
      const contact = members.contactOf(id)
      if (peerAddress === '' || contact === undefined) return []
      const isKnown = clientAddress === '' || contact.clientAddress === clientAddress
      if (isKnown && contact.peerAddress === peerAddress) return []
      return [{ action: 'update', id, incarnation, peerAddress, clientAddress, featureLevel: 0 }]
    })
  }

  /**
   * A member reconnects as soon as an operator changes its address, before it has that entry. Taking its Hello for a
   * move would undo the change. If it has really moved, it reports that itself once it has caught up.
   */
  #repeatsOldRecord({ id, members: known, peerAddress }: Peer): boolean {
    const recorded = this.#deps.members.configuration.contacts.get(id)?.peerAddress
    if (!recorded || recorded === peerAddress) return false
    return known?.addresses.some((each) => each.id === id && each.peerAddress === peerAddress) ?? false
  }

  get #recorded(): string | undefined {
    const { members } = this.#deps
    return members.configuration.contacts.get(members.self)?.peerAddress
  }

  /** Once the cluster has committed the new address, this node no longer counts as moved. */
  #settle(): void {
    if (this.#ownAddress === '' || this.#deps.members.isChanging) return
    if (this.#recorded === this.#ownAddress) this.#persist()
  }

  #persist(): void {
    const { failed, memory } = this.#deps
    memory.remember(this.#ownAddress).catch(failed)
  }
}
