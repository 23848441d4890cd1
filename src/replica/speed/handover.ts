import type { NodeId } from '../../raft/types.ts'
import { type Comparison, isClearlyLess, type SlowLeader } from './comparison.ts'
import { WINDOW_MS } from './estimates.ts'
import { SendRate } from './send-rate.ts'
import { SnapshotProbe, type Snapshots } from './snapshot-probe.ts'
import { Survey } from './survey.ts'

/** An episode of slowness ends after this many milliseconds without any. */
const EPISODE_GAP_MS = 10_000

/** A surge explains slow links for this many milliseconds. Only a handover can show whether another uplink is wider. */
const SURGE_MS = 60_000

/** A surge that shows more than this many milliseconds after the slowness cannot be its cause. */
const ONSET_MS = 2000

/** Slowness that shows within this many milliseconds of a handover has moved with the leadership. */
const FOLLOW_MS = 12_000

/** A handover that did not help is forgotten after this many milliseconds without slowness. */
const FORGET_MS = 60_000

export interface OwnTraffic {
  readonly snapshots: Snapshots
  /** All bytes that this node has sent, to anyone. */
  readonly sentBytes?: (() => number) | undefined
}

/** The table in docs/node-reference.md, "Why a slow leader stays", says what each means for an operator. */
export type HandoverState =
  /** No other voter seems faster. */
  | 'fine'
  /** One does, but has yet to prove it. */
  | 'surveying'
  /** Its links became slow with a surge of its own traffic, which may pass. */
  | 'awaitingSurge'
  /** It has recently sent a snapshot, which `SnapshotProbe` pauses to see whether that is the cause. */
  | 'suspectingSnapshot'
  /** The slowness has moved here with the leadership, and would move on with it. */
  | 'futile'
  | 'leaving'

interface Episode {
  readonly startedAt: number
  readonly usualRate: number
  startedWithTraffic: boolean
  /** The highest commit time in its first window. */
  commitMs: number
}

/**
 * Decides, for one term, whether a handover would help. The survey finds faster voters, but they may be faster only
 * because they do not lead: whatever a leader sends delays its pings, and its successor would have to send it again.
 */
export class Handover {
  state: HandoverState = 'fine'
  readonly survey: Survey
  readonly #id: NodeId
  readonly #startedAt: number
  readonly #predecessor: SlowLeader | undefined
  readonly #traffic: OwnTraffic
  readonly #probe: SnapshotProbe
  readonly #rate = new SendRate()
  #episode: Episode | undefined
  #slowAt = -Infinity
  #hasFollowed = false

  /** @param predecessor the previous leader, if it was slow when it left */
  constructor(id: NodeId, now: number, predecessor: SlowLeader | undefined, traffic: OwnTraffic) {
    this.#id = id
    this.#startedAt = now
    this.#predecessor = predecessor
    this.#traffic = traffic
    this.#probe = new SnapshotProbe(traffic.snapshots)
    this.survey = new Survey(id)
  }

  /** The voters to which the leader should hand over. */
  get targets(): readonly NodeId[] {
    return this.state === 'leaving' ? this.survey.faster : []
  }

  /** True while the leader's own traffic may be what makes it look slow. */
  get isOwnTraffic(): boolean {
    return this.state === 'awaitingSurge' || this.state === 'suspectingSnapshot'
  }

  update(now: number, comparison: Comparison, candidates: readonly NodeId[]): void {
    const { sentBytes, snapshots } = this.#traffic
    // The probe gives a better answer for snapshots.
    this.#rate.add(now, (sentBytes?.() ?? 0) - snapshots.sentBytes)
    const slow = comparison.slownessOf(this.#id)
    if (slow !== undefined) this.state = this.#stateWhileSlow(now, slow, comparison, candidates)
    else {
      this.survey.update(now, comparison, candidates)
      this.#probe.update(now, false, false)
      this.state = this.survey.isRunning ? 'surveying' : 'fine'
    }
  }

  end(): void {
    this.#probe.end()
  }

  #stateWhileSlow(
    now: number,
    slow: SlowLeader,
    comparison: Comparison,
    candidates: readonly NodeId[],
  ): HandoverState {
    const { startedAt } = this.#extendEpisode(now, slow)
    const isSurge = this.#isSurge(slow)
    const isRepeat = this.#resemblesPredecessor(slow, comparison)
    const isFutile = isRepeat && (isSurge || this.#hasFollowed)
    this.survey.update(now, comparison, isFutile ? [] : candidates)
    const hasTargets = this.survey.faster.length > 0
    const awaitsSurge = isSurge && now - startedAt < SURGE_MS
    this.#probe.update(now, true, hasTargets && !awaitsSurge)

    if (awaitsSurge) return 'awaitingSurge'
    if (this.#probe.mayBeCause) return 'suspectingSnapshot'
    if (isFutile) return 'futile'
    if (!hasTargets) return this.survey.isRunning ? 'surveying' : 'fine'
    this.#hasFollowed ||= isRepeat && startedAt - this.#startedAt < FOLLOW_MS
    return isRepeat && this.#hasFollowed ? 'futile' : 'leaving'
  }

  #extendEpisode(now: number, { commitMs }: SlowLeader): Episode {
    if (now - this.#slowAt > FORGET_MS) this.#hasFollowed = false
    if (this.#episode === undefined || now - this.#slowAt > EPISODE_GAP_MS) {
      const usualRate = this.#rate.usualBefore(now)
      this.#episode = { startedAt: now, usualRate, startedWithTraffic: false, commitMs }
    }
    const episode = this.#episode
    const { startedAt, usualRate } = episode
    const wasSlowAsFollower = startedAt === this.#startedAt
    // A snapshot counts, because it is followed by the entries that were written meanwhile.
    if (now - startedAt <= ONSET_MS && !wasSlowAsFollower)
      episode.startedWithTraffic ||= this.#probe.mayBeCause || this.#rate.isSurging(startedAt, usualRate)
    if (now - startedAt <= WINDOW_MS) episode.commitMs = Math.max(episode.commitMs, commitMs)
    this.#slowAt = now
    return episode
  }

  /** True if the links became slow with a surge of traffic that still lasts, and have not become much slower since. */
  #isSurge(slow: SlowLeader): boolean {
    const { commitMs, startedAt, startedWithTraffic, usualRate } = this.#episode!
    if (slow.kind !== 'link slow' || isClearlyLess(commitMs, slow.commitMs)) return false
    return startedWithTraffic && this.#rate.isSurging(startedAt, usualRate)
  }

  /** True if the predecessor was slow in the same way, and recovered when it stopped leading. */
  #resemblesPredecessor(slow: SlowLeader, comparison: Comparison): boolean {
    const before = this.#predecessor
    if (before?.kind !== slow.kind || isClearlyLess(before.commitMs, slow.commitMs)) return false
    return comparison.mayBeFaster(before.id, this.#id)
  }
}
