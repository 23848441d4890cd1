import type { LogEntry, LogIndex } from '../../raft/types.ts'
import type { ApplyResult } from '../../kv/types.ts'
import type { AccessChange } from '../../wire/access/access-control.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { OWN_SESSION, type PendingWrite } from '../pending.ts'
import { Acknowledger } from './acknowledger.ts'
import {
  BatchPlanner,
  type LeaderState,
  linkMsOf,
  type Wait,
  WAIT_REASONS,
  type WaitReason,
} from './batch-planner.ts'
import { CommitWindow } from './commit-window.ts'
import type { Stamper } from './stamper.ts'
import { WeightGate } from './weight-gate.ts'

/**
 * When a limit on waiting requests is reached, clients that did not cause it are still admitted up to this multiple
 * of the limit.
 */
export const RESERVE_FACTOR = 1.125

export interface ProposalLimits {
  /** The maximum number of writes that may be queued or awaiting commit. */
  readonly maxWaitingProposals: number
  /** The maximum total size of those writes, in bytes. */
  readonly maxWaitingBytes: number
}

/**
 * A leader's pending writes. Each passes the `WeightGate`, waits in the queue until the `BatchPlanner` picks it, and is
 * completed by the `Acknowledger`. Every entry in a term comes from here, except the first one and membership changes.
 */
export class Proposals {
  /** The number of waits by reason. Consecutive decisions with the same reason count once. */
  readonly waits = new Map(WAIT_REASONS.map((reason) => [reason, 0]))
  readonly #limits: ProposalLimits
  readonly #stamper: Stamper | undefined
  readonly #gate = new WeightGate()
  readonly #appended = new Acknowledger((write) => this.#gate.release(write))
  readonly #window = new CommitWindow()
  readonly #planner = new BatchPlanner(this.#appended, this.#window)
  #queued: PendingWrite[] = []
  /** The writes returned by `next`, until `placed` is called. */
  #batch: PendingWrite[] = []
  #queuedBytes = 0
  #waitReason: WaitReason | undefined

  constructor(limits: ProposalLimits, stamper?: Stamper) {
    this.#stamper = stamper
    this.#limits = limits
  }

  /** True if writes are queued, and the log has room for them. */
  get due(): boolean {
    return this.#queued.length > 0 && this.#planner.hasRoom
  }

  /** True while `admitDeferred` must be called after entries are applied. */
  get hasDeferred(): boolean {
    return this.#gate.deferred.length > 0
  }

  get waiting(): number {
    return this.#gate.deferred.length + this.#queued.length + this.#batch.length + this.#appended.count
  }

  /** The size of those writes, in bytes. */
  get bytes(): number {
    return this.#gate.deferredBytes + this.#queuedBytes + this.#appended.bytes
  }

  /** See `BatchPlanner.waitsOnlyForDisks`. */
  waitsOnlyForDisks(leader: LeaderState): boolean {
    return this.#planner.waitsOnlyForDisks(this.#queued, this.#gate.deferredBytes + this.#queuedBytes, leader)
  }

  get unapplied(): readonly PendingWrite[] {
    return this.#appended.all
  }

  /** The changes of users, roles and limits that are waiting. */
  accessChanges(): AccessChange[] {
    return [...this.unapplied, ...this.#batch, ...this.#queued, ...this.#gate.deferred].flatMap(
      ({ operation }) => (operation?.type === 'rights' ? [operation] : []),
    )
  }

  /** False if a limit is reached. Without limits, the queue could grow until every write timed out. */
  hasRoomFor(write: PendingWrite): boolean {
    const { maxWaitingProposals, maxWaitingBytes } = this.#limits
    const used = Math.max(this.waiting / maxWaitingProposals, this.bytes / maxWaitingBytes)
    return used < 1 || (used < RESERVE_FACTOR && this.#planner.isBacklogOfOthers(write))
  }

  add(write: PendingWrite): void {
    if (!this.#gate.defer(write)) this.#enqueue(write)
  }

  /** Queues the deferred writes for which there is room by now. `refusalOf` is consulted again for each. */
  admitDeferred(refusalOf: (write: PendingWrite) => ErrorDetail | undefined): void {
    for (let write = this.#gate.takeNext(); write !== undefined; write = this.#gate.takeNext()) {
      const refusal = refusalOf(write)
      if (refusal === undefined) this.#enqueue(write)
      else write.request?.fail(refusal)
    }
  }

  #enqueue(write: PendingWrite): void {
    this.#queued.push(write)
    this.#queuedBytes += write.data.length
    this.#gate.charge(write)
  }

  /** See `BatchPlanner.decide`. Returns undefined if no write is waiting. */
  decide(now: number, leader: LeaderState): 'propose' | Wait | undefined {
    const isIdle = this.#queued.length === 0 && this.#gate.deferred.length === 0
    const decision = isIdle ? undefined : this.#planner.decide(now, this.#queued, leader)
    const reason = decision === 'propose' ? undefined : decision?.reason
    if (reason !== undefined && reason !== this.#waitReason)
      this.waits.set(reason, this.waits.get(reason)! + 1)
    this.#waitReason = reason
    return decision
  }

  /** Returns the writes to propose now, in order. The caller must then call `placed`. */
  next(now: number, leader: LeaderState): readonly PendingWrite[] {
    const split = this.#planner.split(this.#queued, this.#queuedBytes, leader)
    this.#batch = split?.batch ?? this.#queued
    this.#queued = split?.rest ?? []
    const stamped = this.#stamper?.stamp(this.#batch) ?? this.#batch
    if (stamped !== this.#batch) this.#queuedBytes += bytesOf(stamped) - bytesOf(this.#batch)
    this.#planner.proposed(now, stamped.length, leader)
    return (this.#batch = stamped)
  }

  /** Call when the writes returned by `next` have been appended to the log, starting at index `first`. Returns them. */
  placed(first: LogIndex, now: number): readonly PendingWrite[] {
    const batch = this.#batch
    this.#batch = []
    const bytes = this.#appended.add(batch, first)
    this.#queuedBytes -= bytes
    this.#window.appended(bytes, batch[0]?.data.length ?? 0, this.#appended.bytes - bytes, now)
    return batch
  }

  applied(entry: LogEntry, result: ApplyResult): void {
    this.#appended.applied(entry, result)
  }

  /** Call after each series of `applied` calls. */
  advanced(now: number, leader: LeaderState): void {
    if (this.#window.isTiming)
      this.#window.committed(this.#appended.bytes, now, (bytes) => linkMsOf(bytes, leader))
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
    this.#window.reset()
    this.#appended.failAll(outcomeUnknown)
    for (const write of this.#gate.takeAll()) this.#enqueue(write)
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
    for (const write of queued) this.#gate.release(write)
    this.#batch = []
    this.#queued = []
    this.#queuedBytes = 0
    for (const { request } of [...queued, ...this.#gate.takeAll()]) request?.fail(notExecuted)
  }

  /** Like `failQueued`, but only for some writes. */
  withdraw(isWithdrawn: (write: PendingWrite) => boolean, notExecuted: ErrorDetail): void {
    const queued = this.#queued.filter(isWithdrawn)
    this.#queued = this.#queued.filter((write) => !isWithdrawn(write))
    for (const write of queued) {
      this.#queuedBytes -= write.data.length
      this.#gate.release(write)
    }
    for (const { request } of [...queued, ...this.#gate.takeAll(isWithdrawn)]) request?.fail(notExecuted)
  }
}

function bytesOf(writes: readonly PendingWrite[]): number {
  return writes.reduce((sum, { data }) => sum + data.length, 0)
}
