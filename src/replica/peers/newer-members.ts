import type { Transport } from '../../transport/transport.ts'
import type { KnownMembers } from '../../wire/peers/hello.ts'
import type { Members } from '../membership/members.ts'

/**
 * Connects this node to members that are not in its log yet. A node that was down while others joined does not know
 * the leader if it is one of them, and would refuse the only node that can send it the log. It learns about them from
 * the members it does know.
 *
 * This only decides who may connect. Votes and majorities are determined by the log.
 */
export class NewerMembers {
  readonly #members: Members
  readonly #transport: Pick<Transport, 'setPeers'>
  #reported: KnownMembers = { index: 0, addresses: [] }

  constructor(members: Members, transport: Pick<Transport, 'setPeers'>) {
    this.#members = members
    this.#transport = transport
    members.onChange(() => this.#connect())
    // The transport was created from the last configuration alone, which lacks a node whose removal is not committed.
    this.#connect()
  }

  /** The membership that this node reports to peers, or undefined while the cluster still has its initial members. */
  get own(): KnownMembers | undefined {
    const { configuration, index } = this.#members
    if (index === 0) return undefined
    const all = [...configuration.contacts].map(([id, { peerAddress }]) => ({ id, peerAddress }))
    return { index, addresses: all.filter(({ peerAddress }) => peerAddress !== '') }
  }

  /** The log index of the newest membership that this node knows. */
  get index(): number {
    return Math.max(this.#members.index, this.#reported.index)
  }

  /** Handles the membership reported by a peer. */
  learn(reported: KnownMembers): void {
    if (reported.index <= this.index) return
    this.#reported = reported
    this.#connect()
  }

  #connect(): void {
    const { index, others, self } = this.#members
    const peers = new Map(others)
    if (index < this.#reported.index)
      for (const { id, peerAddress } of this.#reported.addresses) if (id !== self) peers.set(id, peerAddress)
    this.#transport.setPeers(peers)
  }
}
