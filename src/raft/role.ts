import type { Message } from './messages.ts'
import type { Role } from './types.ts'

/**
 * The next role of the node. Undefined if it keeps its role. A `successor` is a candidate that the leader itself has told
 * to campaign (§3.10).
 */
export type Transition = 'follower' | 'preCandidate' | 'candidate' | 'successor' | 'leader' | undefined

/** The behaviour of a node in one role. It receives only messages of the current term. */
export interface RoleBehaviour {
  readonly role: Role
  /** This many ticks may pass at once, at least 1: all before the last one do nothing but count. */
  readonly quietTicks: number
  /** @param now the driver's clock, see `Input` */
  tick(now: number | undefined): Transition
  receive(message: Message): Transition
  /** Every write up to this id is on disk. */
  persisted(writeId: number): Transition
  /** True if a leader is alive, so that no election is needed (§4.2.3, §6.2). */
  followsLiveLeader(): boolean
  /**
   * True if this node's vote may still decide an election once it is on disk. No other node should start the next one
   * yet.
   */
  awaitsOwnVote(): boolean
  /** Called when the node leaves this role. */
  leave(): void
}
