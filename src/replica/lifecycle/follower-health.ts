import { sleep } from '../../common/clock.ts'
import type { HeartbeatReply } from '../../raft/messages.ts'
import type { NodeId } from '../../raft/types.ts'
import { majorityOf } from '../../raft/voting/quorum.ts'
import type { SpaceGuard } from '../health/disk-space.ts'
import { Lag } from './lag.ts'
import type { LifecycleDeps } from './readiness.ts'

/** Every reason why the cluster cannot count on a member, with the words that follow its id in a sentence. */
export const IMPAIRMENTS = Object.freeze({
  disconnected: 'is not connected',
  silent: 'is not responding',
  stopping: 'is stopping',
  behind: 'is catching up',
  lowDisk: 'is low on disk space',
})

export type Impairment = keyof typeof IMPAIRMENTS

/** Returns undefined for a member that the cluster can count on. */
export type ImpairmentOf = (id: NodeId) => Impairment | undefined

/** Says what is wrong with those of the members that are impaired. */
export function describeImpaired(ids: readonly NodeId[], impairmentOf: ImpairmentOf): string {
  const impaired = ids.filter((id) => impairmentOf(id) !== undefined)
  return impaired.map((id) => `${id} ${IMPAIRMENTS[impairmentOf(id)!]}`).join(', ')
}

/** How many more voters may fail. Negative if those that are not impaired are no majority. */
export function spareVoters(voters: readonly NodeId[], impairmentOf: ImpairmentOf): number {
  return voters.filter((id) => impairmentOf(id) === undefined).length - majorityOf(voters.length)
}

/** How often a survey looks at the followers within an election timeout. */
const SURVEY_STEPS = 20

interface FollowerHealthDeps extends LifecycleDeps {
  readonly spaceGuard: Pick<SpaceGuard, 'lowSpaceBytes'>
}

/** A connected follower, as the leader sees it. */
export interface FollowerStatus {
  /** A follower that still waits for permission to stop is not `stopping` here. */
  problem: Impairment | undefined
  /** Since when it has had no problem. */
  healthySince: number
  /** What its last heartbeat reply in this term said. */
  condition: HeartbeatReply['condition']
}

export type MemberReport = Pick<FollowerStatus, 'condition' | 'problem'>

/** A member that waits to stop still works, but no lasting decision may count on it. */
export function impairmentIn({ condition, problem }: MemberReport): Impairment | undefined {
  return problem ?? (condition === 'stopping' ? 'stopping' : undefined)
}

interface Observation extends FollowerStatus {
  readonly lag: Lag
  reply: HeartbeatReply | undefined
  repliedAt: number
}

/**
 * The leader's view of which members it can count on, for every decision that stops a voter, changes the voters or
 * moves the leadership. It observes only while somebody needs to know, and a follower counts as healthy only after a
 * reply that arrived during the observation.
 */
export class FollowerHealth {
  readonly #electionMs: number
  readonly #deps: FollowerHealthDeps
  #followers = new Map<NodeId, Observation>()
  #term = 0
  #observedAt = -Infinity

  constructor(electionMs: number, deps: FollowerHealthDeps) {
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
      follower.problem = this.#problemOf(id, follower, now)
      this.#followers.set(id, follower)
    }
    return this.#followers
  }

  /** Observes until all connected followers have responded and caught up, for at most an election timeout. */
  async survey(): Promise<ImpairmentOf> {
    const { clock, members } = this.#deps
    const isUnproven = ({ problem }: FollowerStatus): boolean => problem === 'silent' || problem === 'behind'
    let followers = this.observe()
    for (let step = 0; step < SURVEY_STEPS && [...followers.values()].some(isUnproven); step++) {
      await sleep(clock, this.#electionMs / SURVEY_STEPS)
      followers = this.observe()
    }
    return (id) => {
      const status = id === members.self ? this.reportOf(id) : followers.get(id)
      return status === undefined ? 'disconnected' : impairmentIn(status)
    }
  }

  /** What a member, which may be this node, last said about itself. It needs no observation. */
  reportOf(id: NodeId): MemberReport {
    const { members, notes, spaceGuard } = this.#deps
    const own = { condition: notes.departure, lowSpaceBytes: spaceGuard.lowSpaceBytes }
    const { condition, lowSpaceBytes } = id === members.self ? own : (notes.replies.get(id) ?? {})
    if (condition === 'leaving') return { condition, problem: 'stopping' }
    if (condition === 'behind') return { condition, problem: 'behind' }
    return { condition, problem: lowSpaceBytes === undefined ? undefined : 'lowDisk' }
  }

  /** Makes a follower prove its health again, as after a lost connection. */
  forget(id: NodeId): void {
    this.#followers.delete(id)
    this.#deps.notes.replies.delete(id)
  }

  #newObservation(reply: HeartbeatReply | undefined): Observation {
    const lag = new Lag(this.#electionMs)
    return { lag, reply, repliedAt: -Infinity, problem: 'silent', healthySince: 0, condition: undefined }
  }

  #problemOf(id: NodeId, { lag, repliedAt }: Observation, now: number): Impairment | undefined {
    if (now - repliedAt > this.#electionMs) return 'silent'
    const { problem } = this.reportOf(id)
    return lag.isCaughtUp || problem === 'stopping' ? problem : 'behind'
  }
}
