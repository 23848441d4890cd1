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
  /** The voters to which the leader should hand over. */
  targets: readonly NodeId[] = []
  /** True while the leader's own traffic may be what makes it look slow. */
  isOwnTraffic = false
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

  update(now: number, comparison: Comparison, candidates: readonly NodeId[]): void {
    const { sentBytes, snapshots } = this.#traffic
    // The probe gives a better answer for snapshots.
    this.#rate.add(now, (sentBytes?.() ?? 0) - snapshots.sentBytes)
    const slow = comparison.slownessOf(this.#id)
    const episode = slow && this.#extendEpisode(now, slow)
    const ageMs = now - (episode?.startedAt ?? now)
    const isSurge = slow !== undefined && this.#isSurge(slow)
    const isRepeat = slow !== undefined && this.#resemblesPredecessor(slow, comparison)
    const isFutile = isRepeat && (isSurge || this.#hasFollowed)
    this.survey.update(now, comparison, isFutile ? [] : candidates)

    const isExcused = isSurge && ageMs < SURGE_MS
    const wouldLeave = this.survey.faster.length > 0 && !isExcused
    this.#probe.update(now, slow !== undefined, wouldLeave)
    this.isOwnTraffic = isExcused || this.#probe.mayBeCause
    this.targets = this.isOwnTraffic ? [] : this.survey.faster
    if (this.targets.length > 0 && isRepeat && now - ageMs - this.#startedAt < FOLLOW_MS) {
      this.#hasFollowed = true
      this.targets = []
    }
  }

  end(): void {
    this.#probe.end()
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
