import { MARK_BYTES, MIN_WINDOW_BYTES, WINDOW_MS } from '../../raft/send-window.ts'
import { OWN_SESSION, type PendingWrite } from '../pending.ts'
import type { Acknowledger } from './acknowledger.ts'
import { type CommitWindow, MAX_UNCOMMITTED_BYTES } from './commit-window.ts'

/**
 * The maximum size of a batch in bytes, not counting the oldest write. A disk takes barely longer to write this much
 * than a few bytes. Every write in a batch waits until the whole batch is written.
 */
export const MAX_BATCH_BYTES = 1024 * 1024

/**
 * A write waits until the batches before it are applied. So once an occasional writer competes with a heavy one, the
 * next SHARED_BATCHES batches are limited to about SHARED_BATCH_WRITES writes each, at some cost in throughput.
 */
const SHARED_BATCHES = 200
const SHARED_BATCH_WRITES = 48

/**
 * If writes enter the log as fast as they arrive, and pile up there, the queue never shows that clients compete. So a
 * leader that falls behind keeps a few batches small to find out. That costs throughput, and is therefore rare.
 */
const TRIAL_BATCHES = 8
const TRIAL_INTERVAL_MS = 5000

/**
 * The maximum time a batch waits for the previous one, in milliseconds. Distant nodes need several batches in flight.
 */
const MAX_BATCH_WAIT_MS = 25

/**
 * A batch costs every node more CPU time than a write in it. So a small one waits for the previous ones, but only
 * while the leader has been busy for this share of the time since the last. Otherwise the CPU is not what limits it.
 */
const MIN_BUSY_SHARE = 0.4

/** Why writes wait for the next batch, in the order in which `decide` first checks. */
export const WAIT_REASONS = Object.freeze([
  'weight',
  'uncommitted',
  'network',
  'transfer',
  'disk',
  'applier',
  'fairness',
  'small_batch',
] as const)

export type WaitReason = (typeof WAIT_REASONS)[number]

export interface Wait {
  readonly reason: WaitReason
  /** The time after which to decide again, in milliseconds. Absent if an event ends the wait. */
  readonly ms?: number
}

/** The rest of the leader, as far as it affects batches. */
export interface LeaderState {
  /** The bytes of new entries that a majority could be sent now. */
  readonly sendableBytes: number
  /** See `Leader.windowSize`. */
  windowSize(size: 'bytes' | 'room'): number
  isTransferring: boolean
  /** True while the log is being written, so that another batch could only wait for the next write. */
  readonly isWritingLog: boolean
  /** The recent duration of a write to the log. */
  readonly logWriteMs: number
  /** True if committed entries have not been applied yet. */
  readonly hasUnapplied: boolean
  /** True if one turn was not enough to apply them. */
  readonly isApplierBehind: boolean
  /** The event loop's total busy time, if it is measured. */
  readonly busyMs: number | undefined
}

const NO_SOURCES: ReadonlySet<unknown> = new Set()

type Window = Pick<CommitWindow, 'maxBytes' | 'provenBytes' | 'roomAfter'>
type Appended = Pick<Acknowledger, 'all' | 'bytes' | 'count'>

/**
 * Times, sizes and fills a leader's batches, so that one client cannot delay the others. It keeps each session's order.
 */
export class BatchPlanner {
  readonly #appended: Appended
  readonly #window: Window
  #proposedAt = -Infinity
  /** The event loop's total busy time at the last batch, if that had several writes. */
  #busyMsAtBatch: number | undefined
  /** The number of upcoming batches to keep small. */
  #sharedBatches = 0
  #trialBatches = 0
  #trialAt = -Infinity
  /** The sources of the writes that did not fit in the last batch. */
  #backlogged: ReadonlySet<unknown> = NO_SOURCES

  constructor(appended: Appended, window: Window) {
    this.#window = window
    this.#appended = appended
  }

  /** False while the log has too much that is uncommitted. */
  get hasRoom(): boolean {
    return this.#appended.bytes < this.#window.maxBytes
  }

  /**
   * Decides whether to propose a batch now. Call it only while writes are waiting.
   *
   * @param queued empty if the `WeightGate` holds all of them
   */
  decide(now: number, queued: readonly PendingWrite[], leader: LeaderState): 'propose' | Wait {
    if (queued.length === 0) return { reason: 'weight' }
    const { bytes } = this.#appended
    if (bytes >= MAX_UNCOMMITTED_BYTES) return { reason: 'uncommitted' }
    // On a narrow link, writes should wait in the queue, where a small one can overtake large ones.
    if (bytes >= MIN_WINDOW_BYTES && leader.sendableBytes <= 0) return { reason: 'network' }
    if (bytes >= this.#window.maxBytes) return { reason: 'uncommitted' }
    if (leader.isTransferring) return { reason: 'transfer' }
    if (leader.isWritingLog) return { reason: 'disk' }
    if (leader.isApplierBehind) this.#startTrial(now, queued)
    const { count } = this.#appended
    const elapsedMs = now - this.#proposedAt
    // Writes should then wait in the queue, where they are scheduled fairly, and not in the log.
    if (this.#sharedBatches + this.#trialBatches > 0 && count >= SHARED_BATCH_WRITES - 1) {
      // If the log waits for this node and not for the network, another batch would only lengthen that wait.
      if (leader.hasUnapplied) return { reason: 'applier', ms: Infinity }
      return waitFor('fairness', MAX_BATCH_WAIT_MS - elapsedMs)
    }
    if (queued.length >= 2 * count || this.#busyMsAtBatch === undefined) return 'propose'
    const busyMs = leader.busyMs! - this.#busyMsAtBatch
    return waitFor(
      'small_batch',
      Math.floor(Math.min(MAX_BATCH_WAIT_MS, busyMs / MIN_BUSY_SHARE) - elapsedMs),
    )
  }

  /** Records a batch of this many entries. */
  proposed(now: number, count: number, leader: Pick<LeaderState, 'busyMs'>): void {
    this.#proposedAt = now
    this.#busyMsAtBatch = count > 1 ? leader.busyMs : undefined
  }

  #startTrial(now: number, queued: readonly PendingWrite[]): void {
    if (this.#appended.count < 2 * SHARED_BATCH_WRITES || now < this.#trialAt + TRIAL_INTERVAL_MS) return
    const sources = new Set([...this.#appended.all, ...queued].map(sourceOf))
    sources.delete(OWN_SESSION)
    // A lone client competes with nobody.
    if (sources.size === 1 && !sources.has(undefined)) return
    this.#trialAt = now
    this.#trialBatches = TRIAL_BATCHES
  }

  /** Chooses the next batch. Returns undefined if it takes the whole queue. */
  split(queued: readonly PendingWrite[], queuedBytes: number, leader: LeaderState): Split | undefined {
    let maxBytes =
      queued.length > SHARED_BATCH_WRITES ? this.#batchBytes(queued, queuedBytes) : MAX_BATCH_BYTES
    if (queuedBytes > MIN_WINDOW_BYTES) {
      // A batch must keep the links busy while the next one is written.
      const linkBytes = Math.max(leader.sendableBytes, carriedIn(leader.logWriteMs, leader))
      maxBytes = Math.min(maxBytes, Math.max(linkBytes, MIN_WINDOW_BYTES))
    }
    if (queuedBytes > MARK_BYTES)
      maxBytes = Math.min(maxBytes, this.#window.roomAfter(this.#appended.bytes + queued[0]!.data.length))
    if (this.#trialBatches > 0) this.#trialBatches--
    const split = queuedBytes <= maxBytes ? undefined : fairBatch(queued, maxBytes)
    this.#backlogged = split === undefined ? NO_SOURCES : new Set(split.rest.map(sourceOf))
    return split
  }

  /**
   * True if more writes would be stored together with the waiting ones, and not just queue behind them. A library that
   * is told so sends more without waiting for its responses.
   */
  waitsOnlyForDisks(queued: readonly PendingWrite[], queuedBytes: number, leader: LeaderState): boolean {
    // With a slow disk of its own, the leader keeps writes in its queue, where small ones can overtake them.
    const isOwnDiskSlow = leader.logWriteMs > WINDOW_MS / 5
    if (!isOwnDiskSlow && this.#appended.bytes + queuedBytes >= this.#window.provenBytes) return false
    const windowBytes = leader.windowSize('bytes')
    const inTransit = windowBytes === Infinity ? 0 : windowBytes - leader.windowSize('room')
    // On average, a write waits for half of the log write in progress, and then for its own.
    const diskMs = 1.5 * leader.logWriteMs
    if (inTransit + queuedBytes > carriedIn(Math.max(diskMs, WINDOW_MS / 2), leader)) return false
    return queuedBytes - (queued.at(-1)?.data.length ?? 0) < MAX_BATCH_BYTES
  }

  /** True if the last batch left a backlog, and none of it came from this write's client. */
  isBacklogOfOthers(write: PendingWrite): boolean {
    const source = sourceOf(write)
    return source !== undefined && this.#backlogged.size > 0 && !this.#backlogged.has(source)
  }

  /**
   * The size limit for the next batch when many writes are queued. It covers at least a fixed share of them, because
   * choosing them scans the whole queue.
   */
  #batchBytes(queued: readonly PendingWrite[], queuedBytes: number): number {
    const { length } = queued
    if (isUneven(queued)) this.#sharedBatches = SHARED_BATCHES
    if (this.#sharedBatches > 0) this.#sharedBatches--
    else if (this.#trialBatches === 0) return MAX_BATCH_BYTES
    return Math.min(MAX_BATCH_BYTES, queuedBytes * Math.max(SHARED_BATCH_WRITES / length, 1 / 32))
  }
}

/** The bytes that the links to a majority carry in this many milliseconds. */
function carriedIn(milliseconds: number, leader: LeaderState): number {
  return (leader.windowSize('bytes') * Math.max(1, milliseconds)) / WINDOW_MS
}

/** The time in which those links carry this many bytes, or 0 unless they are known to be narrow. */
export function linkMsOf(bytes: number, leader: LeaderState): number {
  const windowBytes = bytes <= MARK_BYTES ? 0 : leader.windowSize('bytes')
  const isNarrow = windowBytes > MIN_WINDOW_BYTES && windowBytes < 2 * MAX_BATCH_BYTES
  return isNarrow ? (bytes * WINDOW_MS) / windowBytes : 0
}

function waitFor(reason: WaitReason, ms: number): 'propose' | Wait {
  return ms > 0 ? { reason, ms } : 'propose'
}

/** The waiting writes, split in two. Both parts are in arrival order. */
export interface Split {
  readonly batch: PendingWrite[]
  readonly rest: PendingWrite[]
}

/**
 * Chooses the writes to append next when they do not all fit in one batch.
 *
 * In arrival order, a hundred-byte write would wait for every large one ahead of it, so the clients with the fewest
 * queued bytes go first. The oldest write is always included, whatever its size, so that none starves. Writes in the
 * same session stay in order. Writes in different sessions have no guaranteed order.
 *
 * @param waiting at least one write, in arrival order
 * @param maxBytes the maximum size of the batch, not counting the oldest write
 */
export function fairBatch(waiting: readonly PendingWrite[], maxBytes: number): Split {
  const classes = sizeClasses(waiting)
  const bytesByClass = new Float64Array(33)
  for (let i = 1; i < waiting.length; i++) bytesByClass[classes[i]!]! += waiting[i]!.data.length
  // All classes below `last` fit. Writes in class `last` are included up to the first one that does not fit.
  let room = maxBytes
  let last = 0
  while (last < 32 && bytesByClass[last]! <= room) room -= bytesByClass[last++]!
  const batch: PendingWrite[] = []
  const rest: PendingWrite[] = []
  for (const [i, write] of waiting.entries()) {
    if (i > 0 && classes[i] === last) room -= write.data.length
    const isIncluded = i === 0 || classes[i]! < last || (classes[i] === last && room >= 0)
    ;(isIncluded ? batch : rest).push(write)
  }
  return { batch, rest }
}

/** Returns each write's size class: the bit length of its source's queued bytes, up to and including that write. */
function sizeClasses(waiting: readonly PendingWrite[]): Uint8Array {
  const bytesBySource = new Map<unknown, number>()
  return Uint8Array.from(waiting, (write) => {
    const source = sourceOf(write)
    const bytes = write.data.length + (source === undefined ? 0 : (bytesBySource.get(source) ?? 0))
    if (source !== undefined) bytesBySource.set(source, bytes)
    return 32 - Math.clz32(bytes)
  })
}

/** True if one client has a single write waiting while another has many. */
function isUneven(waiting: readonly PendingWrite[]): boolean {
  const counts = new Map<unknown, number>()
  for (const write of waiting) {
    const source = sourceOf(write)
    if (source !== undefined && source !== OWN_SESSION) counts.set(source, (counts.get(source) ?? 0) + 1)
  }
  const all = [...counts.values()]
  return all.includes(1) && all.some((count) => count >= SHARED_BATCH_WRITES / 2)
}

/**
 * Identifies a write's client: its session, which may outlast a connection, or else its connection. Undefined if it
 * has neither.
 */
function sourceOf({ session, request }: PendingWrite): number | string | undefined {
  const connection = request?.connection
  // Negated so that it cannot collide with a session id.
  return session ?? (typeof connection === 'number' ? -connection : connection)
}
