import { MARK_BYTES, MIN_WINDOW_BYTES, WINDOW_MS } from '../../raft/send-window.ts'

/** A batch may wait for a sync in progress, and then for its own. Neither gets shorter with fewer bytes. */
const BASE_DELAYS = 2

/** How much longer than that a batch may take, in milliseconds. */
const QUEUE_MS = WINDOW_MS / 2

/** While the window is in the way, the base is measured again after this many target times. */
const MAX_BASE_AGE = 8

/** The time to commit a batch, and its size together with all that was uncommitted ahead of it. */
interface Sample {
  readonly bytes: number
  readonly ms: number
}

interface TimedBatch {
  readonly bytes: number
  /** The bytes appended up to its end. */
  readonly offset: number
  readonly at: number
  /** True if no smaller window would have held back any of its bytes. */
  readonly isMinimal: boolean
}

/**
 * How many bytes in a leader's log may be uncommitted. Log order is fixed, so a small write waits for all of them.
 *
 * A disk that takes long for any sync needs many bytes per sync, while one that moves few bytes per second only queues
 * them. The difference shows in the delay above the base, which is the time to commit with as little queued as possible.
 * The base rises only when that is measured again, so a standing queue never counts toward it.
 */
export class CommitWindow {
  #bytes = MIN_WINDOW_BYTES
  #base: Sample = { bytes: 0, ms: 0 }
  #baseCheckedAt = 0
  /** Oldest first. */
  #batches: TimedBatch[] = []
  #appendedBytes = 0

  get bytes(): number {
    return this.#bytes
  }

  /**
   * @param uncommittedBytes includes the batch
   * @param firstBytes the size of its first write, which any window admits
   */
  appended(batchBytes: number, uncommittedBytes: number, firstBytes: number, now: number): void {
    this.#appendedBytes += batchBytes
    const isMinimal = this.#bytes <= Math.max(MIN_WINDOW_BYTES, firstBytes)
    this.#batches.push({ bytes: uncommittedBytes, offset: this.#appendedBytes, at: now, isMinimal })
  }

  committed(uncommittedBytes: number, now: number): void {
    while (this.#batches.length > 0 && this.#batches[0]!.offset <= this.#appendedBytes - uncommittedBytes) {
      const { at, bytes, isMinimal } = this.#batches.shift()!
      // The time is rounded up, because a clock may have coarse ticks.
      const sample = { bytes, ms: now - at + 1 }
      if (isMinimal || bytes <= MARK_BYTES) this.#baseCheckedAt = now
      const isSlower = isMinimal && sample.ms > BASE_DELAYS * this.#base.ms
      if (isSlower || sample.ms < this.#base.ms || bytes <= MARK_BYTES) this.#base = sample
      this.#bytes = Math.max(MIN_WINDOW_BYTES, this.#sizeAfter(sample, now))
    }
  }

  #sizeAfter(sample: Sample, now: number): number {
    const [base, { bytes, ms }] = [this.#base, sample]
    const targetMs = BASE_DELAYS * base.ms + QUEUE_MS
    const queuedMs = Math.max(1, ms - BASE_DELAYS * base.ms)
    // The queue may really be a disk that has become slower. Only the smallest window shows that.
    const isBaseOld = now - this.#baseCheckedAt > MAX_BASE_AGE * targetMs
    if (ms > 1.5 * targetMs || (isBaseOld && queuedMs > QUEUE_MS / 2)) return 0
    const proportional = (bytes * targetMs) / ms
    // If even a few bytes take long, a small window would cost a lot, so only a measured queue limits it.
    if (bytes < MIN_WINDOW_BYTES / 2) return base.ms > QUEUE_MS / 2 ? Infinity : proportional
    // Such a sample is too much like the base to show whether the delay grows with the bytes.
    if (bytes < (BASE_DELAYS + 0.25) * base.bytes) return proportional
    return Math.max(proportional, ((bytes - BASE_DELAYS * base.bytes) * QUEUE_MS) / queuedMs)
  }

  /** Forgets the uncommitted batches, because the leadership has ended. */
  reset(): void {
    this.#batches = []
  }
}
