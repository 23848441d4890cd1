import type { Configuration } from '../configuration.ts'
import { majorityOf } from './quorum.ts'
import { EntryKind, type LogIndex, type NodeId, type Proposal } from '../types.ts'

/**
 * Writes that a node has promised to keep even though they are not in its log. Votes carry them to the next leader,
 * whose first entry commits them. The core only passes them through.
 */
export interface HeldWrites {
  /** Returns the writes that this node holds. */
  held(): readonly Uint8Array[]
  /** On a leader, the newest entry that a client may consider complete before it is committed; 0 if there is none. */
  newestPromised(): LogIndex
  /**
   * Builds the first entry of this node's term from the writes that exactly a majority of `voters` held when they
   * voted for it.
   */
  firstEntry(held: readonly (readonly Uint8Array[])[], voters: number): Proposal
}

const NO_OP: Proposal = Object.freeze({ kind: EntryKind.NoOp, data: new Uint8Array(0) })

/** The replies to a candidacy: true if the vote was granted. */
export class Votes extends Map<NodeId, boolean> {
  /** The held writes that came with each vote. */
  readonly held = new Map<NodeId, readonly Uint8Array[]>()

  override clear(): void {
    super.clear()
    this.held.clear()
  }

  /**
   * Returns the first entry of the term that `self` has won, which recovers the writes that its voters hold. In a
   * joint configuration they are ignored, because every write completed before it is already in the log.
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
