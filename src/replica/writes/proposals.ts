import { assert } from '../../raft/assert.ts'
import { EntryKind, type LogEntry, type LogIndex } from '../../raft/types.ts'
import type { ApplyResult } from '../../kv/types.ts'
import type { AccessChange } from '../../wire/access-control.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import { OWN_SESSION, type PendingWrite } from '../pending.ts'
import type { Stamper } from './stamper.ts'

/**
 * The maximum size of a batch in bytes, not counting the oldest write. A disk takes barely longer to write this much
 * than a few bytes. Every write in a batch waits until the whole batch is written.
 */
const MAX_BATCH_BYTES = 1024 * 1024

/**
 * No batch is added while this many bytes in the log are uncommitted. Log order is fixed, so a small write would have
 * to wait for all of them. This is enough to saturate a 300 Mbit/s link with a 100 ms round trip.
 */
const MAX_UNCOMMITTED_BYTES = 4 * MAX_BATCH_BYTES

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

/** Heavy writes are appended while the weight of those ahead of them is below this many slices of work. */
export const MAX_WEIGHT = 2

/**
 * When a limit on waiting requests is reached, clients that did not cause it are still admitted up to this multiple
 * of the limit.
 */
export const RESERVE_FACTOR = 1.125

/**
 * Stands in for a completed write, or for an entry between two batches. The core appends configurations itself, and
 * nothing waits for them here.
 */
const PLACEHOLDER: PendingWrite = Object.freeze({
  kind: EntryKind.Configuration,
  data: new Uint8Array(0),
})

const NO_SOURCES: ReadonlySet<unknown> = new Set()

export interface ProposalLimits {
  /** The maximum number of writes that may be queued or awaiting commit. */
  readonly maxWaitingProposals: number
  /** The maximum total size of those writes, in bytes. */
  readonly maxWaitingBytes: number
}

/**
 * A leader's pending writes. They wait first to be proposed and then, in log order, to be applied. Every entry in a
 * term comes from here, except the first one and membership changes.
 */
export class Proposals {
  readonly #limits: ProposalLimits
  readonly #stamper: Stamper | undefined
  #queued: PendingWrite[] = []
  /** The writes returned by `next`, until `placed` is called. */
  #batch: PendingWrite[] = []
  /** The write at `#head` corresponds to the entry at `#headIndex`, the next write to the next entry, and so on. */
  #inLog: PendingWrite[] = []
  #head = 0
  #headIndex: LogIndex = 0
  #queuedBytes = 0
  #bytesInLog = 0
  /** The total weight of the writes that are queued or in the log, and the number that have any. */
  #weight = 0
  #weighted = 0
  /**
   * Writes that wait for room in that total, and the later writes of their sessions. Log order is fixed, so a read or
   * a small write would otherwise wait for all of them. Their sessions map to their number.
   */
  #deferred: PendingWrite[] = []
  readonly #deferredSessions = new Map<number, number>()
  #deferredBytes = 0
  /** True while `admitDeferred` must be called after entries are applied. */
  hasDeferred = false
  /** The number of upcoming batches to keep small. */
  #sharedBatches = 0
  #trialBatches = 0
  #trialAt = -Infinity
  /** The sources of the writes that did not fit in the last batch. */
  #backlogged: ReadonlySet<unknown> = NO_SOURCES

  constructor(limits: ProposalLimits, stamper?: Stamper) {
    this.#stamper = stamper
    this.#limits = limits
  }

  /** True if writes are waiting and may be proposed now. */
  get due(): boolean {
    return this.#queued.length > 0 && this.#bytesInLog < MAX_UNCOMMITTED_BYTES
  }

  /**
   * True if the next batch should wait for the previous one, so that writes queue here, where they are scheduled
   * fairly, and not in the log.
   */
  get shouldWait(): boolean {
    return (
      this.#sharedBatches + this.#trialBatches > 0 &&
      this.#inLog.length - this.#head >= SHARED_BATCH_WRITES - 1
    )
  }

  /** Call when one turn was not enough to apply the committed entries. */
  fellBehind(now: number): void {
    if (this.#inLog.length - this.#head < 2 * SHARED_BATCH_WRITES || now < this.#trialAt + TRIAL_INTERVAL_MS)
      return
    const sources = new Set([...this.unapplied, ...this.#queued].map(sourceOf))
    sources.delete(OWN_SESSION)
    // A lone client competes with nobody.
    if (sources.size === 1 && !sources.has(undefined)) return
    this.#trialAt = now
    this.#trialBatches = TRIAL_BATCHES
  }

  /** Returns the writes to propose now, in order. The caller must then call `placed`. */
  next(): readonly PendingWrite[] {
    const maxBytes = this.#queued.length > SHARED_BATCH_WRITES ? this.#batchBytes() : MAX_BATCH_BYTES
    if (this.#trialBatches > 0) this.#trialBatches--
    if (this.#queuedBytes <= maxBytes) {
      this.#batch = this.#queued
      this.#queued = []
      this.#backlogged = NO_SOURCES
    } else {
      const { batch, rest } = fairBatch(this.#queued, maxBytes)
      this.#batch = batch
      this.#queued = rest
      this.#backlogged = new Set(rest.map(sourceOf))
    }
    const stamped = this.#stamper?.stamp(this.#batch) ?? this.#batch
    if (stamped !== this.#batch) this.#queuedBytes += bytesOf(stamped) - bytesOf(this.#batch)
    return (this.#batch = stamped)
  }

  /**
   * The size limit for the next batch when many writes are queued. It covers at least a fixed share of them, because
   * choosing them scans the whole queue.
   */
  #batchBytes(): number {
    const { length } = this.#queued
    if (isUneven(this.#queued)) this.#sharedBatches = SHARED_BATCHES
    if (this.#sharedBatches > 0) this.#sharedBatches--
    else if (this.#trialBatches === 0) return MAX_BATCH_BYTES
    return Math.min(MAX_BATCH_BYTES, this.#queuedBytes * Math.max(SHARED_BATCH_WRITES / length, 1 / 32))
  }

  get waiting(): number {
    return this.#deferred.length + this.#queued.length + this.#batch.length + this.#inLog.length - this.#head
  }

  /** The size of those writes, in bytes. */
  get bytes(): number {
    return this.#deferredBytes + this.#queuedBytes + this.#bytesInLog
  }

  get unapplied(): readonly PendingWrite[] {
    return this.#inLog.slice(this.#head)
  }

  /** The changes of users, roles and limits that are waiting. */
  accessChanges(): AccessChange[] {
    return [...this.#inLog, ...this.#batch, ...this.#queued, ...this.#deferred].flatMap(({ operation }) =>
      operation?.type === 'rights' ? [operation] : [],
    )
  }

  /** False if a limit is reached. Without limits, the queue could grow until every write timed out. */
  hasRoomFor(write: PendingWrite): boolean {
    const { maxWaitingProposals, maxWaitingBytes } = this.#limits
    const used = Math.max(
      this.waiting / maxWaitingProposals,
      (this.#deferredBytes + this.#queuedBytes + this.#bytesInLog) / maxWaitingBytes,
    )
    if (used < 1) return true
    const source = sourceOf(write)
    return (
      used < RESERVE_FACTOR &&
      source !== undefined &&
      this.#backlogged.size > 0 &&
      !this.#backlogged.has(source)
    )
  }

  add(write: PendingWrite): void {
    const { session, weight } = write
    const isBehind =
      this.#deferred.length > 0 && (weight !== undefined || this.#deferredSessions.has(session!))
    if (!isBehind && (weight === undefined || this.#weight < MAX_WEIGHT)) return this.#enqueue(write)
    this.#deferred.push(write)
    this.#countDeferred(write, 1)
  }

  /** Queues the deferred writes for which there is room by now. `refusalOf` is consulted again for each. */
  admitDeferred(refusalOf: (write: PendingWrite) => ErrorDetail | undefined): void {
    while (
      this.#deferred.length > 0 &&
      (this.#weight < MAX_WEIGHT || this.#deferred[0]!.weight === undefined)
    ) {
      const write = this.#deferred.shift()!
      this.#countDeferred(write, -1)
      const refusal = refusalOf(write)
      if (refusal === undefined) this.#enqueue(write)
      else write.request?.fail(refusal)
    }
  }

  #enqueue(write: PendingWrite): void {
    this.#queued.push(write)
    this.#queuedBytes += write.data.length
    if (write.weight === undefined) return
    this.#weight += write.weight
    this.#weighted++
  }

  #countDeferred({ data, session }: PendingWrite, change: 1 | -1): void {
    this.#deferredBytes += change * data.length
    this.hasDeferred = this.#deferred.length > 0
    if (session === undefined) return
    const count = (this.#deferredSessions.get(session) ?? 0) + change
    if (count === 0) this.#deferredSessions.delete(session)
    else this.#deferredSessions.set(session, count)
  }

  #removeWeight({ weight }: PendingWrite): void {
    // Rounding errors must not add up.
    if (weight !== undefined) this.#weight = --this.#weighted === 0 ? 0 : this.#weight - weight
  }

  /** Call when the writes returned by `next` have been appended to the log, starting at index `first`. Returns them. */
  placed(first: LogIndex): readonly PendingWrite[] {
    const batch = this.#batch
    this.#batch = []
    let bytes = 0
    let index = first
    for (const { data, request } of batch) {
      bytes += data.length
      if (request !== undefined) request.index = index
      index++
    }
    this.#queuedBytes -= bytes
    this.#bytesInLog += bytes
    if (this.#head === this.#inLog.length) {
      this.#inLog = batch
      this.#head = 0
      this.#headIndex = first
    } else {
      let next = this.#headIndex + this.#inLog.length - this.#head
      assert(first >= next, `entry ${next} has already been proposed`)
      for (; next < first; next++) this.#inLog.push(PLACEHOLDER)
      for (const write of batch) this.#inLog.push(write)
    }
    return batch
  }

  /** Call when an entry is applied. Responds to the write that proposed it, if that write is waiting here. */
  applied(entry: LogEntry, result: ApplyResult): void {
    if (this.#head === this.#inLog.length || entry.index < this.#headIndex) return
    if (entry.index !== this.#headIndex) assert(false, `entry ${this.#headIndex} was skipped`)
    const write = this.#inLog[this.#head]!
    // Under constant load, the array is shortened only after thousands of writes, each of which may hold megabytes.
    this.#inLog[this.#head++] = PLACEHOLDER
    this.#headIndex++
    this.#bytesInLog -= write.data.length
    if (write.weight !== undefined) this.#removeWeight(write)
    // An error only means that this entry did nothing. An earlier entry for the same write may have been executed.
    if ('code' in result) write.request?.fail(result)
    else write.request?.succeed(result)
    this.#dropCompleted()
  }

  /** Fails all writes because this node is stopping. Queued writes were not executed; those in the log still may be. */
  failAll(notExecuted: ErrorDetail, outcomeUnknown: ErrorDetail): void {
    this.failInLog(outcomeUnknown)
    this.failQueued(notExecuted)
  }

  /**
   * Call when this node loses leadership. The writes in its log may or may not be executed. Queued entries that the
   * node itself proposed as leader are dropped.
   */
  failInLog(outcomeUnknown: ErrorDetail): void {
    const inLog = this.#inLog.slice(this.#head)
    this.#inLog = []
    this.#head = 0
    this.#bytesInLog = 0
    for (const write of inLog) this.#removeWeight(write)
    for (const { request } of inLog) request?.fail(outcomeUnknown)
    for (const write of this.#deferred.splice(0)) {
      this.#countDeferred(write, -1)
      this.#enqueue(write)
    }
    const own = this.#queued.filter(({ session }) => session === OWN_SESSION)
    this.#queued = this.#queued.filter(({ session }) => session !== OWN_SESSION)
    for (const { data, request } of own) {
      this.#queuedBytes -= data.length
      request?.fail(outcomeUnknown)
    }
  }

  /** Fails the queued writes, which were not executed. */
  failQueued(notExecuted: ErrorDetail): void {
    const queued = [...this.#batch, ...this.#queued]
    for (const write of queued) this.#removeWeight(write)
    for (const write of this.#deferred.splice(0)) {
      this.#countDeferred(write, -1)
      queued.push(write)
    }
    this.#batch = []
    this.#queued = []
    this.#queuedBytes = 0
    for (const { request } of queued) request?.fail(notExecuted)
  }

  /** Like `failQueued`, but only for some writes. */
  withdraw(isWithdrawn: (write: PendingWrite) => boolean, notExecuted: ErrorDetail): void {
    const queued = this.#queued.filter(isWithdrawn)
    const deferred = this.#deferred.filter(isWithdrawn)
    this.#queued = this.#queued.filter((write) => !isWithdrawn(write))
    this.#deferred = this.#deferred.filter((write) => !isWithdrawn(write))
    for (const write of queued) {
      this.#queuedBytes -= write.data.length
      this.#removeWeight(write)
    }
    for (const write of deferred) this.#countDeferred(write, -1)
    for (const { request } of [...queued, ...deferred]) request?.fail(notExecuted)
  }

  #dropCompleted(): void {
    if (this.#head === this.#inLog.length) {
      this.#inLog = []
      this.#head = 0
    } else if (this.#head >= 4096 && this.#head * 2 > this.#inLog.length) {
      this.#inLog = this.#inLog.slice(this.#head)
      this.#head = 0
    }
  }
}

function bytesOf(writes: readonly PendingWrite[]): number {
  return writes.reduce((sum, { data }) => sum + data.length, 0)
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
