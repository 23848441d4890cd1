import type { Clock } from '../../clock.ts'
import type { Holding } from '../../wire/fast-writes.ts'

/** The share of the time that copies must save. Without them, a write takes two round trips instead of one. */
const ENOUGH = 0.25

/** The weight of one write in the average. */
const WEIGHT = 1 / 16

/** While copies save too little, one write in this time is copied to find out if that has changed. In milliseconds. */
const PAUSE_MS = 100

/** A write that has no answer after this time in milliseconds says nothing. */
const FULL_MS = 2000

/**
 * Measures how much sooner fast writes are done because of the copies that followers get.
 *
 * Between data centres that is almost half of the time. But nodes side by side wait for disks and processors rather than
 * for the network, and copies are more work for these. Then they cost a third of the throughput and save next to nothing.
 * So they are sent only while they save enough.
 */
export class CopyBenefit {
  readonly #clock: Clock
  #average = 2 * ENOUGH
  /** One write at a time is measured; 0 if none is. */
  #measured = 0
  #sentAt = 0
  #doneAt = 0
  /** The next write may be measured from then on. */
  #nextAt = -Infinity
  #isFull = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** True if the next fast write should be copied. */
  get worthwhile(): boolean {
    if (this.#isFull) return false
    return this.#average >= ENOUGH || this.#clock.now() >= this.#nextAt
  }

  /** Nodes that are low on disk space refuse writes. Copies would only make it uncertain what becomes of them. */
  setDiskFull(isFull: boolean): void {
    this.#isFull = isFull
  }

  /** Copies of a write were sent. */
  sent(id: number): void {
    const now = this.#clock.now()
    if (now < this.#nextAt) return
    this.#measured = id
    this.#sentAt = now
    this.#doneAt = Infinity
    this.#nextAt = now + FULL_MS
  }

  /** Enough nodes hold a write. */
  done(id: number): void {
    if (id === this.#measured) this.#doneAt = this.#clock.now()
  }

  /** The leader's answer to a write has arrived, which would have come without copies, too. */
  responded(id: number): void {
    if (id !== this.#measured) return
    const now = this.#clock.now()
    const saved = Math.max(0, now - this.#doneAt) / Math.max(1e-3, now - this.#sentAt)
    this.#average += WEIGHT * (saved - this.#average)
    this.#measured = 0
    this.#nextAt = this.#average >= ENOUGH ? now : now + PAUSE_MS
  }
}

/**
 * Counts the nodes that hold a fast write. It is done once enough of them hold it in one term and one configuration, and the
 * leader is among them: only the leader knows that it cannot be refused when it is applied. They must also go by the same rights,
 * because a node that does not know of a user yet would hold the write of nobody.
 */
export class Tally {
  #term = 0
  #configuration = 0
  #rights = 0
  #holders = 0
  /** The number of nodes that the leader demands; 0 until it holds the write. */
  #quorum = 0
  #isRenamed = false

  /** The write got another session. What the nodes hold is of the old one, and nobody would apply it. */
  invalidate(): void {
    this.#isRenamed = true
  }

  /** A node holds the write. Each node may be counted once. Returns true if the write is done. */
  add({ term, configuration, rights, quorum }: Holding): boolean {
    if (this.#isRenamed) return false
    const isNewer = term > this.#term || (term === this.#term && configuration > this.#configuration)
    if (isNewer) {
      this.#term = term
      this.#configuration = configuration
      this.#rights = rights
      this.#holders = 0
      this.#quorum = 0
    } else if (term < this.#term || configuration < this.#configuration || rights !== this.#rights)
      return false
    // The leader may say so again, if the request was sent to it twice.
    if (quorum > 0 && this.#quorum > 0) return false
    if (quorum > 0) this.#quorum = quorum
    this.#holders++
    return this.#quorum > 0 && this.#holders >= this.#quorum
  }
}
