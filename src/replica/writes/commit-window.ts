import { MARK_BYTES, MIN_WINDOW_BYTES, WINDOW_MS } from '../../raft/send-window.ts'

/**
 * The most that may be uncommitted, however fast the disks are. This is enough to saturate a 300 Mbit/s link with a
 * 100 ms round trip.
 */
export const MAX_UNCOMMITTED_BYTES = 4 * 1024 * 1024

/** A batch may wait for a sync in progress, and then for its own. Neither gets shorter with fewer bytes. */
const BASE_DELAYS = 2

/** The queueing delay allowed on top of those, in milliseconds. */
const QUEUE_MS = WINDOW_MS / 2

/** While there is a queue, the base is measured again after this many target times. */
const MAX_BASE_AGE = 8

/** No disk writes fewer bytes per millisecond. A batch that seems to was held up by something other than its size. */
const MIN_DISK_RATE = 100

/** Without a queue, batches up to this size are not timed while the base is this recent, to keep small writes cheap. */
const ROUTINE_BYTES = 8 * 1024
const ROUTINE_INTERVAL_MS = 5000

/** The time that a batch took to commit, and the bytes that were committed in that time. */
interface Sample {
  readonly bytes: number
  readonly ms: number
}

/** The offsets count all bytes that were ever appended. */
interface TimedBatch {
  readonly endOffset: number
  readonly committedOffset: number
  readonly at: number
  /** True if nothing was ahead of it, and it is not much larger than its first write. */
  readonly isMinimal: boolean
}

/**
 * - `open`: no queue has been seen, and the estimate does not limit the log.
 * - `limited`: it does.
 * - `draining`: the delay may be a queue, or a disk that has become slower. A minimal batch will show which.
 */
type State = 'open' | 'limited' | 'draining'

/**
 * How many bytes in a leader's log may be uncommitted. Log order is fixed, so a small write waits for all of them.
 *
 * A disk that takes long for any sync needs many bytes per sync, while one that moves few bytes per second only queues
 * them. The difference shows in the delay above the base, which is the time to commit a minimal batch.
 */
export class CommitWindow {
  /** No batch is added while this many bytes are uncommitted. */
  maxBytes = MAX_UNCOMMITTED_BYTES
  /** True while `committed` must be called. */
  isTiming = false
  #state: State = 'open'
  #estimate = MIN_WINDOW_BYTES
  #base: Sample = { bytes: 1, ms: 1 }
  #baseCheckedAt = -Infinity
  /** Oldest first. */
  #batches: TimedBatch[] = []
  #appendedBytes = 0
  /** The estimate from the last sample alone. */
  #lastBytes = 0

  /** The bytes that are known to commit without a long queue. */
  get provenBytes(): number {
    return this.#estimate
  }

  /** The most that may join a batch's first write. However full the window is, small writes may. */
  roomAfter(uncommittedBytes: number): number {
    return this.#state === 'open' ? Infinity : Math.max(this.maxBytes - uncommittedBytes, MARK_BYTES)
  }

  /** @param aheadBytes what was uncommitted before this batch */
  appended(batchBytes: number, firstWriteBytes: number, aheadBytes: number, now: number): void {
    const committedOffset = this.#appendedBytes - aheadBytes
    this.#appendedBytes += batchBytes
    const isRoutine = this.#state === 'open' && aheadBytes + batchBytes <= ROUTINE_BYTES
    if (isRoutine && now - this.#baseCheckedAt < ROUTINE_INTERVAL_MS) return
    const extraBytes = this.#state === 'open' ? MIN_WINDOW_BYTES : MARK_BYTES
    // Draining must end whatever the batch holds. Its first write may be a stamp, for example.
    const isMinimal =
      aheadBytes === 0 && (this.#state === 'draining' || batchBytes <= firstWriteBytes + extraBytes)
    this.#batches.push({ endOffset: this.#appendedBytes, committedOffset, at: now, isMinimal })
    this.isTiming = true
  }

  /** @param linkMs the time for which the links hold up this many bytes. Their own windows limit that */
  committed(uncommittedBytes: number, now: number, linkMs: (bytes: number) => number): void {
    const offset = this.#appendedBytes - uncommittedBytes
    const oldest = this.#batches[0]
    if (oldest === undefined || oldest.endOffset > offset) return
    while (this.#batches.length > 0 && this.#batches[0]!.endOffset <= offset) this.#batches.shift()
    this.isTiming = this.#batches.length > 0
    if (this.#state === 'draining' && !oldest.isMinimal) return
    const bytes = Math.max(1, offset - oldest.committedOffset)
    // The time is rounded up, because a clock may have coarse ticks.
    const elapsedMs = now - oldest.at + 1
    // The estimate of a link may be too low.
    const ms = Math.max(elapsedMs - linkMs(bytes), Math.min(elapsedMs, this.#base.ms))
    this.#measured({ bytes, ms }, oldest.isMinimal, now)
  }

  /** Call when the leadership ends. Other disks may commit the next term's entries. */
  reset(): void {
    this.#batches = []
    this.#state = 'open'
    this.maxBytes = MAX_UNCOMMITTED_BYTES
    this.#estimate = MIN_WINDOW_BYTES
  }

  #measured(sample: Sample, isMinimal: boolean, now: number): void {
    const old = this.#base
    if (isMinimal) this.#baseCheckedAt = now
    // A small base is worth keeping, because it shows best whether the delay grows with the bytes.
    if (isMinimal && (sample.bytes <= old.bytes || sample.ms < old.ms || sample.ms > BASE_DELAYS * old.ms))
      this.#base = sample
    const targetMs = targetOf(this.#base)
    const hasQueue = sample.ms > targetMs - QUEUE_MS / 2
    const isBaseOld = now - this.#baseCheckedAt > MAX_BASE_AGE * targetMs
    const bytes = Math.max(MIN_WINDOW_BYTES, bytesInTargetTime(sample, this.#base))
    // Behind a queue, one sample may be lucky: what was ahead of it was about to be committed.
    this.#estimate = this.#state === 'limited' ? Math.min(bytes, this.#lastBytes) : bytes
    this.#lastBytes = bytes
    if (sample.ms > 1.5 * targetMs || (hasQueue && isBaseOld)) this.#state = 'draining'
    else if (this.#estimate >= MAX_UNCOMMITTED_BYTES) this.#state = 'open'
    else if (hasQueue || this.#state === 'draining') this.#state = 'limited'
    this.maxBytes = { open: MAX_UNCOMMITTED_BYTES, limited: this.#estimate, draining: 1 }[this.#state]
  }
}

function targetOf(base: Sample): number {
  return BASE_DELAYS * base.ms + QUEUE_MS
}

function bytesInTargetTime({ bytes, ms }: Sample, base: Sample): number {
  if (base.ms > QUEUE_MS / 2 && bytes < MIN_DISK_RATE * ms) return Infinity
  const proportional = (bytes * targetOf(base)) / ms
  // Such a sample is too much like the base to show whether the delay grows with the bytes.
  if (bytes < Math.max(MIN_WINDOW_BYTES / 2, (BASE_DELAYS + 0.25) * base.bytes)) return proportional
  const queuedMs = Math.max(1, ms - BASE_DELAYS * base.ms)
  const extrapolated = ((bytes - BASE_DELAYS * base.bytes) * QUEUE_MS) / queuedMs
  // A rate that is only slightly above the base's may be noise.
  const speedup = (bytes * base.ms) / (ms * base.bytes)
  return Math.max(proportional, Math.min(extrapolated, proportional * speedup ** 3))
}
