import type { HeartbeatReply } from '../../raft/messages.ts'
import type { NodeId } from '../../raft/types.ts'
import { Lag } from './lag.ts'
import type { LifecycleDeps } from './readiness.ts'

/** A connected follower, as the leader sees it. */
export interface FollowerStatus {
  /** Why the cluster cannot rely on it, to follow its id in a sentence. Undefined if it can. */
  problem: string | undefined
  /** Since when it has had no problem. */
  healthySince: number
  /** What its last heartbeat reply in this term said. */
  condition: HeartbeatReply['condition']
}

interface Observation extends FollowerStatus {
  readonly lag: Lag
  reply: HeartbeatReply | undefined
  repliedAt: number
}

/**
 * The leader's view of which followers respond and keep up. It observes only while somebody needs to know, and a
 * follower counts as healthy only after a reply that arrived during the observation.
 */
export class FollowerHealth {
  readonly #electionMs: number
  readonly #deps: LifecycleDeps
  #followers = new Map<NodeId, Observation>()
  #term = 0
  #observedAt = -Infinity

  constructor(electionMs: number, deps: LifecycleDeps) {
    this.#electionMs = electionMs
    this.#deps = deps
  }

  /** Returns the connected followers. A pause of an election timeout between calls starts a new observation. */
  observe(): ReadonlyMap<NodeId, Readonly<FollowerStatus>> {
    const { clock, notes, peers, raft } = this.#deps
    const { commitIndex, followers, term } = raft.view()
    const now = clock.now()
    const before = this.#followers
    if (term !== this.#term || now - this.#observedAt > this.#electionMs) before.clear()
    this.#followers = new Map()
    this.#term = term
    this.#observedAt = now
    const views = peers.view()
    for (const { id, matchIndex } of followers) {
      if (!views.some((peer) => peer.id === id && peer.connected)) continue
      const reply = notes.replies.get(id)
      const follower = before.get(id) ?? this.#newObservation(reply)
      if (reply !== follower.reply && reply?.term === term) follower.repliedAt = now
      follower.reply = reply
      follower.condition = reply?.term === term ? reply.condition : undefined
      follower.lag.update(now, matchIndex, commitIndex)
      if (follower.problem !== undefined) follower.healthySince = now
      follower.problem = this.#problemOf(follower, now)
      this.#followers.set(id, follower)
    }
    return this.#followers
  }

  /** Makes a follower prove its health again, as after a lost connection. */
  forget(id: NodeId): void {
    this.#followers.delete(id)
    this.#deps.notes.replies.delete(id)
  }

  #newObservation(reply: HeartbeatReply | undefined): Observation {
    const lag = new Lag(this.#electionMs)
    return { lag, reply, repliedAt: -Infinity, problem: 'is new', healthySince: 0, condition: undefined }
  }

  #problemOf({ condition, lag, repliedAt }: Observation, now: number): string | undefined {
    if (now - repliedAt > this.#electionMs) return 'is not responding'
    if (condition === 'leaving') return 'is stopping'
    return condition === 'behind' || !lag.isCaughtUp ? 'is catching up' : undefined
  }
}
