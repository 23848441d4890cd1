import type { Message } from './messages.ts'
import type { NodeId, Role } from './types.ts'

/**
 * The node's next role, or undefined to keep the current one. A `successor` is a candidate that the leader itself
 * instructed to campaign (§3.10).
 */
export type Transition = 'follower' | 'preCandidate' | 'candidate' | 'successor' | 'leader' | undefined

/** A node's behavior in one role. It only receives messages from the current term. */
export interface RoleBehavior {
  readonly role: Role
  /** The number of ticks that may be delivered together, at least 1. All but the last only advance counters. */
  readonly quietTicks: number
  /** @param now the driver's clock, see `Input` */
  tick(now: number | undefined, connected?: readonly NodeId[]): Transition
  receive(message: Message): Transition
  /** Called when every write up to this id is on disk. */
  persisted(writeId: number): Transition
  /** True if a leader is alive, so that no election is needed (§4.2.3, §6.2). */
  followsLiveLeader(): boolean
  /**
   * True if this node's vote may still decide an election once it is on disk, so no other node should start a new one
   * yet.
   */
  awaitsOwnVote(): boolean
  /** Called when the node leaves this role. */
  leave(): void
}
