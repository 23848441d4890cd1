import {
  isJoint,
  membersOf,
  type Configuration,
  type Contact,
  type IndexedConfiguration,
} from '../../raft/configuration.ts'
import type { LogIndex, NodeId } from '../../raft/types.ts'

/**
 * The cluster's members, as one shared live object. Query it each time instead of keeping a copy, because membership
 * changes. A node being removed stays listed until the removal is committed, because the cluster may still need it.
 */
export class Members {
  readonly self: NodeId
  #index = 0
  #isChanging = false
  #configuration!: Configuration
  #committed!: Configuration
  #live: readonly IndexedConfiguration[] = []
  #contacts!: ReadonlyMap<NodeId, Contact>
  #others!: ReadonlyMap<NodeId, string>
  readonly #addresses: ReadonlyMap<NodeId, string>
  readonly #listeners: (() => void)[] = []

  /**
   * @param addresses the peer addresses this node was started with. They apply to members that have no address in the
   *   configuration: the founders, unless an operator has since set one.
   */
  constructor(self: NodeId, configuration: Configuration, addresses: ReadonlyMap<NodeId, string>) {
    this.self = self
    this.#addresses = addresses
    this.#update([configuration])
  }

  /** The log index of the current configuration, or 0 for the initial one. */
  get index(): LogIndex {
    return this.#index
  }

  /** True until the current configuration is committed and not joint. */
  get isChanging(): boolean {
    return this.#isChanging
  }

  /** The current configuration. */
  get configuration(): Configuration {
    return this.#configuration
  }

  /** The other nodes and their peer addresses (`host:port`). */
  get others(): ReadonlyMap<NodeId, string> {
    return this.#others
  }

  /** All members, including this node if it is one. */
  get ids(): readonly NodeId[] {
    return [...this.#contacts.keys()]
  }

  /** Returns a member's addresses and incarnation, or undefined if `id` is not a member. */
  contactOf(id: NodeId): Contact | undefined {
    return this.#contacts.get(id)
  }

  /**
   * Returns the incarnation of a member's data directory, or 0 if the cluster does not know it. Only committed
   * changes count: otherwise a new directory could pass for the old one if the change were lost.
   */
  incarnationOf(id: NodeId): number {
    return this.#committed.contacts.get(id)?.incarnation ?? 0
  }

  /** The index of a committed configuration that records this node's incarnation, if it knows of one. */
  recordedAt(incarnation: number): LogIndex | undefined {
    const first = this.#live.find(
      ({ configuration }) => configuration.contacts.get(this.self)?.incarnation === incarnation,
    )
    // A disk gets its vote only after the entry that records it is committed.
    const isCommitted = first === this.#live[0] || this.#configuration.voters.includes(this.self)
    return isCommitted ? first?.index : undefined
  }

  /**
   * The newest configuration that is certain to be committed, even right after a restart: a leader appends one only
   * when the one before it is (§4.1).
   */
  get settled(): IndexedConfiguration {
    return this.#live.at(-2) ?? { index: this.#index, configuration: this.#configuration }
  }

  /** Calls `listener` after every change. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** Updates the members from the configurations that may still apply. The current one is last. */
  changed(configurations: readonly IndexedConfiguration[]): void {
    const current = configurations.at(-1)!
    this.#index = current.index
    this.#live = configurations
    this.#isChanging = configurations.length > 1 || isJoint(current.configuration)
    this.#update(configurations.map(({ configuration }) => configuration))
    for (const listener of this.#listeners) listener()
  }

  #update(configurations: readonly Configuration[]): void {
    const contacts = new Map<NodeId, Contact>()
    for (const configuration of configurations) {
      for (const id of membersOf(configuration)) {
        const contact = configuration.contacts.get(id) ?? NO_CONTACT
        contacts.set(id, {
          ...contact,
          peerAddress: contact.peerAddress || (this.#addresses.get(id) ?? ''),
        })
      }
    }
    this.#committed = configurations[0]!
    this.#configuration = configurations.at(-1)!
    this.#contacts = contacts
    this.#others = new Map(
      [...contacts].filter(([id]) => id !== this.self).map(([id, { peerAddress }]) => [id, peerAddress]),
    )
  }
}

/** The contact details of a member about which nothing is known. */
export const NO_CONTACT: Contact = Object.freeze({ incarnation: 0, peerAddress: '', clientAddress: '' })
