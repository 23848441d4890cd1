import { assert } from '../../raft/assert.ts'
import { EntryKind, type LogEntry, type LogIndex } from '../../raft/types.ts'
import type { ApplyResult } from '../../kv/types.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import { OWN_SESSION, type PendingWrite } from '../pending.ts'

/**
 * The most bytes of one batch, without the oldest write. A disk takes hardly longer for this much than for a few bytes.
 * All writes of a batch wait until the whole batch is written.
 */
const BATCH_BYTES = 1024 * 1024

/**
 * No batch is added while this many bytes in the log wait for their commit. The order in the log is fixed, so a small
 * write would wait for all of them. Enough to keep a link of 300 Mbit/s with a round trip of 100 ms busy.
 */
const UNCOMMITTED_BYTES = 4 * BATCH_BYTES

/**
 * A write waits until the batches before it are applied. So once a client with an occasional write has met one with many, this
 * many batches have only about that many writes. Larger ones would have a higher throughput.
 */
const SHARED_BATCHES = 200
const SHARED_BATCH_WRITES = 48

/** When a limit of waiting requests is reached, clients that have not caused it are admitted up to this many times the limit. */
export const RESERVE = 1.125

/** Stands for an entry between two batches. The core appends configurations by itself, and nobody waits for them here. */
const CONFIGURATION: PendingWrite = Object.freeze({
  kind: EntryKind.Configuration,
  data: new Uint8Array(0),
})

const NO_SOURCES: ReadonlySet<unknown> = new Set()

export interface ProposalLimits {
  /** The most writes that may wait, for their turn or for their commit. */
  readonly maxWaitingProposals: number
  /** The most bytes that these writes may have. */
  readonly maxWaitingBytes: number
}

/**
 * The writes that wait at a leader: first for their turn to be proposed, then, in the order of the log, to be applied.
 * Every entry of a term comes from here, except its first one and changes of members.
 */
export class Proposals {
  readonly #limits: ProposalLimits
  #queued: PendingWrite[] = []
  /** The writes that `next` returned, until `placed` is called. */
  #batch: PendingWrite[] = []
  /** The write at `#head` waits for the entry at `#headIndex`, the next one for the next entry, and so on. */
  #inLog: PendingWrite[] = []
  #head = 0
  #headIndex: LogIndex = 0
  #queuedBytes = 0
  #bytesInLog = 0
  /** The number of batches that are still to be kept small. */
  #sharedBatches = 0
  /** The sources of the writes that did not fit into the last batch. */
  #backlogged: ReadonlySet<unknown> = NO_SOURCES

  constructor(limits: ProposalLimits) {
    this.#limits = limits
  }

  /** True if writes are waiting and may be proposed now. */
  get due(): boolean {
    return this.#queued.length > 0 && this.#bytesInLog < UNCOMMITTED_BYTES
  }

  /** True if the next batch should wait for the last one, so that writes queue here, where they take turns, and not in the log. */
  get shouldWait(): boolean {
    return this.#sharedBatches > 0 && this.#inLog.length - this.#head >= SHARED_BATCH_WRITES - 1
  }

  /** Returns the writes to propose now, in order. The caller must then call `placed`. */
  next(): readonly PendingWrite[] {
    const maxBytes = this.#queued.length > SHARED_BATCH_WRITES ? this.#batchBytes() : BATCH_BYTES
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
    return this.#batch
  }

  /** The limit for the next batch of many writes. A fixed share of them goes at least, because choosing them takes a pass over all. */
  #batchBytes(): number {
    const { length } = this.#queued
    if (isUneven(this.#queued)) this.#sharedBatches = SHARED_BATCHES
    if (this.#sharedBatches === 0) return BATCH_BYTES
    this.#sharedBatches--
    return Math.min(BATCH_BYTES, this.#queuedBytes * Math.max(SHARED_BATCH_WRITES / length, 1 / 32))
  }

  get waiting(): number {
    return this.#queued.length + this.#batch.length + this.#inLog.length - this.#head
  }

  /** False if a limit is reached. Without limits the queue could grow until no write got its result in time. */
  hasRoomFor(write: PendingWrite): boolean {
    const { maxWaitingProposals, maxWaitingBytes } = this.#limits
    const used = Math.max(
      this.waiting / maxWaitingProposals,
      (this.#queuedBytes + this.#bytesInLog) / maxWaitingBytes,
    )
    if (used < 1) return true
    const source = sourceOf(write)
    return (
      used < RESERVE && source !== undefined && this.#backlogged.size > 0 && !this.#backlogged.has(source)
    )
  }

  add(write: PendingWrite): void {
    this.#queued.push(write)
    this.#queuedBytes += write.data.length
  }

  /** The writes that `next` returned are now in the log, from index `first` on. Returns them. */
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
      for (; next < first; next++) this.#inLog.push(CONFIGURATION)
      for (const write of batch) this.#inLog.push(write)
    }
    return batch
  }

  /** An entry was applied. Answers the write that proposed it, if that write waits here. */
  applied(entry: LogEntry, result: ApplyResult): void {
    if (this.#head === this.#inLog.length || entry.index < this.#headIndex) return
    if (entry.index !== this.#headIndex) assert(false, `entry ${this.#headIndex} was skipped`)
    const write = this.#inLog[this.#head]!
    this.#head++
    this.#headIndex++
    this.#bytesInLog -= write.data.length
    // A refusal says that this entry did nothing. An earlier entry of the same write may have been executed.
    if ('code' in result) write.request?.fail(result)
    else write.request?.succeed(result)
    this.#forgetAnswered()
  }

  /** This node stops. Writes that waited for their turn were not executed. Those in the log may be. */
  failAll(notExecuted: ErrorDetail, unknown: ErrorDetail): void {
    this.failInLog(unknown)
    this.failQueued(notExecuted)
  }

  /**
   * This node no longer leads. The writes that stand in its log may be executed or not. What the node itself had to propose
   * as the leader is void.
   */
  failInLog(unknown: ErrorDetail): void {
    const inLog = this.#inLog.slice(this.#head)
    this.#inLog = []
    this.#head = 0
    this.#bytesInLog = 0
    for (const { request } of inLog) request?.fail(unknown)
    const own = this.#queued.filter(({ session }) => session === OWN_SESSION)
    this.#queued = this.#queued.filter(({ session }) => session !== OWN_SESSION)
    for (const { data, request } of own) {
      this.#queuedBytes -= data.length
      request?.fail(unknown)
    }
  }

  /** Refuses the writes that wait for their turn. They were not executed. */
  failQueued(notExecuted: ErrorDetail): void {
    const queued = [...this.#batch, ...this.#queued]
    this.#batch = []
    this.#queued = []
    this.#queuedBytes = 0
    for (const { request } of queued) request?.fail(notExecuted)
  }

  #forgetAnswered(): void {
    if (this.#head === this.#inLog.length) {
      this.#inLog = []
      this.#head = 0
    } else if (this.#head >= 4096 && this.#head * 2 > this.#inLog.length) {
      this.#inLog = this.#inLog.slice(this.#head)
      this.#head = 0
    }
  }
}

/** The waiting writes, split in two. Both parts are in order of arrival. */
export interface Split {
  readonly batch: PendingWrite[]
  readonly rest: PendingWrite[]
}

/**
 * Chooses the writes that go into the log next when there are too many bytes for one batch.
 *
 * In order of arrival, a write of a hundred bytes would wait for every large one before it. So clients with the fewest
 * waiting bytes go first. The oldest write always goes, whatever its size, so that none waits forever. The writes of
 * one session keep their order. Writes of different sessions have no guaranteed order.
 *
 * @param waiting at least one write, in order of arrival
 * @param maxBytes the most bytes of the batch, without the oldest write
 */
export function fairBatch(waiting: readonly PendingWrite[], maxBytes: number): Split {
  const classes = waitingClasses(waiting)
  const bytesOfClass = new Float64Array(33)
  for (let i = 1; i < waiting.length; i++) bytesOfClass[classes[i]!]! += waiting[i]!.data.length
  // All classes below `last` fit. Of class `last`, the writes go that come before the first that does not fit.
  let room = maxBytes
  let last = 0
  while (last < 32 && bytesOfClass[last]! <= room) room -= bytesOfClass[last++]!
  const batch: PendingWrite[] = []
  const rest: PendingWrite[] = []
  for (const [i, write] of waiting.entries()) {
    if (i > 0 && classes[i] === last) room -= write.data.length
    const goes = i === 0 || classes[i]! < last || (classes[i] === last && room >= 0)
    ;(goes ? batch : rest).push(write)
  }
  return { batch, rest }
}

/** The class of each write: the bit length of its source's waiting bytes, up to and including this write. */
function waitingClasses(waiting: readonly PendingWrite[]): Uint8Array {
  const bytesOfSource = new Map<unknown, number>()
  return Uint8Array.from(waiting, (write) => {
    const source = sourceOf(write)
    const bytes = write.data.length + (source === undefined ? 0 : (bytesOfSource.get(source) ?? 0))
    if (source !== undefined) bytesOfSource.set(source, bytes)
    return 32 - Math.clz32(bytes)
  })
}

/** True if one client has a single write waiting, and another many. */
function isUneven(waiting: readonly PendingWrite[]): boolean {
  const counts = new Map<unknown, number>()
  for (const write of waiting) {
    const source = sourceOf(write)
    if (source !== undefined && source !== OWN_SESSION) counts.set(source, (counts.get(source) ?? 0) + 1)
  }
  const all = [...counts.values()]
  return all.includes(1) && all.some((count) => count >= SHARED_BATCH_WRITES / 2)
}

/** The client of a write: its session, which may outlast a connection, or else its connection. Undefined if it has neither. */
function sourceOf({ session, request }: PendingWrite): number | string | undefined {
  const connection = request?.connection
  // Negative, because sessions have numbers, too.
  return session ?? (typeof connection === 'number' ? -connection : connection)
}
