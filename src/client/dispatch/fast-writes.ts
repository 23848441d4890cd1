import type { Clock } from '../../common/clock.ts'
import type { Holding } from '../../wire/exchange/fast-writes.ts'

/**
 * The minimum fraction of latency that copies must save. Without them, a write takes two round trips instead of one.
 */
const MIN_SAVINGS = 0.25

/** The weight of one sample in the moving average. */
const SAMPLE_WEIGHT = 1 / 16

/** While copies save too little, one write per interval is still copied to detect a change. In milliseconds. */
const PROBE_INTERVAL_MS = 100

/** A sample is discarded if its write has no response after this many milliseconds. */
const SAMPLE_TIMEOUT_MS = 2000

/**
 * Measures how much latency fast writes save by sending copies to the followers.
 *
 * Between data centers, they save almost half. But nodes that are close together are limited by disk and CPU rather
 * than the network, and copies add load to both. There they cost a third of the throughput and save almost nothing,
 * so copies are sent only while they save enough.
 */
export class CopyBenefit {
  readonly #clock: Clock
  #average = 2 * MIN_SAVINGS
  /** The id of the write being sampled (one at a time), or 0. */
  #sampledId = 0
  #sentAt = 0
  #doneAt = 0
  /** The earliest time for the next sample. */
  #nextSampleAt = -Infinity
  #isDiskFull = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** True if the next fast write should be copied. */
  get worthwhile(): boolean {
    if (this.#isDiskFull) return false
    return this.#average >= MIN_SAVINGS || this.#clock.now() >= this.#nextSampleAt
  }

  /** Nodes that are low on disk space refuse writes. Copies would only make their outcome unknown. */
  setDiskFull(isDiskFull: boolean): void {
    this.#isDiskFull = isDiskFull
  }

  /** Records that copies of a write were sent. */
  sent(id: number): void {
    const now = this.#clock.now()
    if (now < this.#nextSampleAt) return
    this.#sampledId = id
    this.#sentAt = now
    this.#doneAt = Infinity
    this.#nextSampleAt = now + SAMPLE_TIMEOUT_MS
  }

  /** Records that enough nodes hold a write. */
  done(id: number): void {
    if (id === this.#sampledId) this.#doneAt = this.#clock.now()
  }

  /** Records the leader's response to a write, which is when it would have completed without copies. */
  responded(id: number): void {
    if (id !== this.#sampledId) return
    const now = this.#clock.now()
    const saved = Math.max(0, now - this.#doneAt) / Math.max(1e-3, now - this.#sentAt)
    this.#average += SAMPLE_WEIGHT * (saved - this.#average)
    this.#sampledId = 0
    this.#nextSampleAt = this.#average >= MIN_SAVINGS ? now : now + PROBE_INTERVAL_MS
  }
}

/**
 * Counts the nodes that hold a fast write. The write is complete once enough of them hold it in the same term and
 * configuration, including the leader: only the leader knows that it cannot be refused when applied. They must also
 * have the same access control state, because a node that does not know a user yet would hold the write without its
 * user.
 */
export class Tally {
  #term = 0
  #configuration = 0
  #rights = 0
  #holders = 0
  /** The number of nodes that the leader requires; 0 until the leader holds the write. */
  #quorum = 0
  #isInvalid = false

  /** Called when the write moves to a new session. The copies belong to the old session and would never be applied. */
  invalidate(): void {
    this.#isInvalid = true
  }

  /**
   * Records that a node holds the write. Each node must be counted only once. Returns true if the write is complete.
   */
  add({ term, configuration, rights, quorum }: Holding): boolean {
    if (this.#isInvalid) return false
    const isNewer = term > this.#term || (term === this.#term && configuration > this.#configuration)
    if (isNewer) {
      this.#term = term
      this.#configuration = configuration
      this.#rights = rights
      this.#holders = 0
      this.#quorum = 0
    } else if (term < this.#term || configuration < this.#configuration || rights !== this.#rights)
      return false
    // The leader may report twice if the request was sent to it twice.
    if (quorum > 0 && this.#quorum > 0) return false
    if (quorum > 0) this.#quorum = quorum
    this.#holders++
    return this.#quorum > 0 && this.#holders >= this.#quorum
  }
}
