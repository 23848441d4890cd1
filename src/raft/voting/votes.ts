import type { Configuration } from '../configuration.ts'
import { majorityOf } from './quorum.ts'
import { EntryKind, type LogIndex, type NodeId, type Proposal } from '../types.ts'

/**
 * Writes that a node has promised to keep, although they are not in its log. Votes bring them to the next leader, whose first
 * entry commits them. The core just passes them on.
 */
export interface HeldWrites {
  /** Returns those of this node. */
  held(): readonly Uint8Array[]
  /** At a leader, the newest entry that a client may count as done before it is committed; 0 if there is none. */
  newestPromised(): LogIndex
  /** Makes the first entry of this node's term, from what exactly a majority of `voters` held when they voted for it. */
  firstEntry(held: readonly (readonly Uint8Array[])[], voters: number): Proposal
}

const NO_OP: Proposal = Object.freeze({ kind: EntryKind.NoOp, data: new Uint8Array(0) })

/** The replies to a candidacy: true for a vote. */
export class Votes extends Map<NodeId, boolean> {
  /** The writes that came with them. */
  readonly held = new Map<NodeId, readonly Uint8Array[]>()

  override clear(): void {
    super.clear()
    this.held.clear()
  }

  /**
   * Returns the first entry of the term that `self` has won. It brings back the writes that the voters hold. In a joint
   * configuration none of them counts: what was done before it is in the log.
   */
  firstEntry(
    self: NodeId,
    { voters, outgoing }: Configuration,
    heldWrites: HeldWrites | undefined,
  ): Proposal {
    if (heldWrites === undefined || outgoing.length > 0) return NO_OP
    const others = voters.filter((voter) => voter !== self && this.get(voter) === true)
    const held = others.map((voter) => this.held.get(voter) ?? [])
    if (voters.includes(self)) held.unshift(heldWrites.held())
    return heldWrites.firstEntry(held.slice(0, majorityOf(voters.length)), voters.length)
  }
}
