import type { Estimate } from '../../wire/peers/ping.ts'

/** A link is judged by the round trips of this many milliseconds. */
export const WINDOW_MS = 8000

/** A link counts as slow only if it still was within this many milliseconds. */
const LATEST_MS = 3000

/** TCP's shortest retransmission timeout. No round trip weighs more, so that a single outage decides nothing. */
const MAX_WEIGHT_MS = 200

/** A put at a follower takes two round trips, so its median suffers once a link is stalled for 30% of the time. */
const LOW_QUANTILE = 0.7
const HIGH_QUANTILE = 0.95

/** An event loop that is busy for more than this share of the time may delay every single ping. */
const SATURATED = 2 / 3

interface RoundTrip {
  readonly at: number
  readonly weight: number
  readonly lowBucket: number
  readonly highBucket: number
  readonly isSaturated: boolean
}

/**
 * The recent round trips of one link. Each is weighted by its duration: over TCP, a lost packet stalls everything
 * behind it, so the share of time matters, and not the share of packets.
 */
export class RoundTrips {
  readonly #samples: RoundTrip[] = []
  readonly #low = new Uint32Array(BUCKETS)
  readonly #high = new Uint32Array(BUCKETS)
  #weight = 0

  /**
   * @param busyMs the time for which each of the two event loops was busy meanwhile
   * @param pauseMs the pause between two pings of a survey
   */
  add(at: number, ms: number, busyMs: readonly [number, number], pauseMs: number): void {
    const weight = Math.ceil(Math.min(ms + pauseMs, MAX_WEIGHT_MS))
    const lowBucket = bucketOf(ms - busyMs[0] - busyMs[1])
    const isSaturated = Math.max(busyMs[0], busyMs[1]) > SATURATED * ms
    const sample = { at, weight, lowBucket, highBucket: bucketOf(ms), isSaturated }
    this.#samples.push(sample)
    this.#count(sample, weight)
  }

  /** Returns undefined if the link has been silent. */
  estimate(now: number): Estimate | undefined {
    const samples = this.#samples
    const expired = samples.findIndex(({ at }) => now - at <= WINDOW_MS)
    for (const sample of samples.splice(0, expired < 0 ? Infinity : expired))
      this.#count(sample, -sample.weight)
    const low = this.#quantile(this.#low, LOW_QUANTILE)
    let latest = -1
    for (let i = samples.length - 1; i >= 0 && latest < low && now - samples[i]!.at <= LATEST_MS; i--)
      latest = Math.max(latest, samples[i]!.lowBucket)
    if (latest < 0) return undefined
    return {
      lowMs: msOf(this.#raisedToShortest(Math.min(low, latest), now)),
      highMs: msOf(this.#quantile(this.#high, HIGH_QUANTILE)),
    }
  }

  /**
   * Subtracting all busy time would hide a slow link between moderately loaded nodes. But they respond promptly to
   * some pings, so the shortest round trip is the link's own.
   */
  #raisedToShortest(low: number, now: number): number {
    const samples = this.#samples
    let [shortest, count, saturated] = [BUCKETS, 0, 0]
    for (let i = samples.length - 1; i >= 0 && now - samples[i]!.at <= LATEST_MS; i--, count++) {
      shortest = Math.min(shortest, samples[i]!.highBucket)
      if (shortest <= low) return low
      if (samples[i]!.isSaturated) saturated++
    }
    return 2 * saturated < count ? shortest : low
  }

  #count({ lowBucket, highBucket }: RoundTrip, weight: number): void {
    this.#low[lowBucket]! += weight
    this.#high[highBucket]! += weight
    this.#weight += weight
  }

  #quantile(weights: Uint32Array, quantile: number): number {
    let bucket = 0
    for (let sum = weights[0]!; sum < quantile * this.#weight; sum += weights[bucket]!) bucket++
    return bucket
  }
}

/** Buckets are 4% apart, and reach 16 seconds. */
const BUCKETS_PER_DOUBLING = 16
const BUCKETS = 14 * BUCKETS_PER_DOUBLING

function bucketOf(ms: number): number {
  return Math.min(Math.round(BUCKETS_PER_DOUBLING * Math.log2(1 + Math.max(0, ms))), BUCKETS - 1)
}

function msOf(bucket: number): number {
  return Math.round(2 ** (bucket / BUCKETS_PER_DOUBLING) - 1)
}

const KEPT_PERIODS = 16

/** A disk counts as slow only if it was in this many consecutive periods with writes. */
const SLOW_PERIODS = 6

/** After this many milliseconds without a write, a disk may have recovered. */
const STALE_MS = 5000

/**
 * The recent sync times of the log. A leader's batch travels as one message, so it is never larger than a follower's.
 * The high estimate never expires, so that a slow disk does not look fast while the cluster is idle.
 */
export class SyncTimes {
  readonly #periods: Estimate[] = []
  #writtenAt = -Infinity

  /**
   * Records a period in which `count` writes ended, and the event loop was busy for `busyMs`. Subtracting all of that
   * would hide the slow disk of a busy node. But a finished write waits no longer for the event loop than a ping does.
   *
   * @param pingMs the high estimate of this node's best link, if it has one
   */
  add(at: number, count: number, totalMs: number, busyMs: number, pingMs = Infinity): void {
    const waitedMs = Math.min(busyMs, count * pingMs)
    this.#periods.push({ lowMs: Math.max(0, totalMs - waitedMs) / count, highMs: totalMs / count })
    if (this.#periods.length > KEPT_PERIODS) this.#periods.shift()
    this.#writtenAt = at
  }

  /** @param runningMs the age of the write in progress */
  estimate(now: number, runningMs: number): Estimate {
    const lows = this.#periods.slice(-SLOW_PERIODS).map(({ lowMs }) => lowMs)
    const isCurrent = lows.length === SLOW_PERIODS && now - this.#writtenAt <= STALE_MS
    // A single outlier is forgiven.
    const [highest = 0, second = highest] = this.#periods.map(({ highMs }) => highMs).sort((a, b) => b - a)
    return {
      lowMs: isCurrent ? Math.round(Math.min(...lows)) : 0,
      highMs: Math.round(Math.max(second, runningMs)),
    }
  }
}
