import { ChurnMap } from '../../common/churn-map.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { LogIndex } from '../../raft/types.ts'
import type { ReadRequest } from '../../wire/keys/reads.ts'
import type { PendingRead, PendingWrite } from '../pending.ts'
import { ReadQueue, type ReadQueueDeps } from './read-queue.ts'
import type { LeaseKeeper } from '../leases/lease-keeper.ts'
import { isRenewal } from './executor.ts'

export interface WaitingReadsDeps extends ReadQueueDeps {
  /** Returns the last entry that must be applied before this read is served, or 0 if it need not wait. */
  entryBefore(body: ReadRequest): LogIndex
  readonly leases: Pick<LeaseKeeper, 'earlyRenewals' | 'serveQuery'>
}

export interface LeaderLog {
  readonly commitIndex: LogIndex
  /** The leader's writes that are in the log, but not applied. */
  readonly unapplied: readonly PendingWrite[]
}

/**
 * A linearizable read waits for a round to start, and then for the core to confirm that this node's state is current
 * (§6.4). All reads that arrive in the same event loop turn share a round. Lease reads form separate rounds, which
 * the core confirms immediately while the leader's lease is valid. Once confirmed, a read may be served from
 * any later state, even if this node is no longer the leader.
 *
 * Renewals form rounds of their own too, which the core releases without waiting for the state machine. Otherwise one
 * long entry could cost every client its leases.
 */
export class WaitingReads {
  /** Confirmed reads, and those that need no confirmation. */
  readonly ready: ReadQueue
  readonly #deps: WaitingReadsDeps
  #queued: PendingRead[] = []
  #queuedUnderLease: PendingRead[] = []
  #queuedRenewals: PendingRead[] = []
  /** The reads in each round, keyed by the id of its `readIndex` input. */
  readonly #rounds = new ChurnMap<number, readonly PendingRead[]>()
  #unconfirmed = 0
  /** Confirmed reads that wait for an entry: a fast write to their keys, or one that may end their lease. */
  #delayed: { readonly request: PendingRead; readonly upTo: LogIndex }[] = []
  #lastId = 0

  constructor(deps: WaitingReadsDeps) {
    this.#deps = deps
    this.ready = new ReadQueue(deps)
  }

  /** The number of reads waiting for a round to start or finish, or to be served. */
  get count(): number {
    return this.#unconfirmed + this.#delayed.length + this.ready.size
  }

  /** True if linearizable reads have arrived since the last round started. */
  get due(): boolean {
    return this.#queued.length + this.#queuedUnderLease.length + this.#queuedRenewals.length > 0
  }

  /** Returns the waiting reads that renew leases. */
  renewals(): PendingRead[] {
    const delayed = this.#delayed.map(({ request }) => request)
    const all = [this.#queued, this.#queuedRenewals, ...this.#rounds.values(), delayed, this.ready.held]
    return all.flatMap((requests) => requests.filter(({ body }) => body.leases?.renew === true))
  }

  /** Queues a read that needs confirmation. */
  add(request: PendingRead): void {
    this.#unconfirmed++
    if (request.body.leases !== undefined && isRenewal(request.body)) this.#queuedRenewals.push(request)
    else if (request.body.consistency === 'lease' && request.body.leases === undefined)
      this.#queuedUnderLease.push(request)
    else this.#queued.push(request)
  }

  /**
   * Starts rounds for the reads that arrived since the last call. Returns their ids, with undefined for an empty
   * round.
   */
  startRounds(): [
    confirmed: number | undefined,
    underLease: number | undefined,
    renewals: number | undefined,
  ] {
    const [requests, underLease, renewals] = [this.#queued, this.#queuedUnderLease, this.#queuedRenewals]
    if (renewals.length > 0) this.#queuedRenewals = []
    if (requests.length > 0) this.#queued = []
    if (underLease.length > 0) this.#queuedUnderLease = []
    return [
      requests.length > 0 ? this.#startRound(requests) : undefined,
      underLease.length > 0 ? this.#startRound(underLease) : undefined,
      renewals.length > 0 ? this.#startRound(renewals) : undefined,
    ]
  }

  refuseQueued(refusal: ErrorDetail): void {
    for (const id of this.startRounds()) if (id !== undefined) this.refuse(id, refusal)
  }

  #startRound(requests: readonly PendingRead[]): number {
    const id = ++this.#lastId
    this.#rounds.set(id, requests)
    return id
  }

  /** Serves a confirmed round. State machine errors propagate, after all unserved reads have been failed. */
  confirmed(id: number, log: LeaderLog): void {
    const { leases, scheduler, state } = this.#deps
    const now = scheduler.clock.now()
    let mayRenew: ReturnType<typeof leases.earlyRenewals> | undefined
    for (const request of this.#takeRound(id)) {
      request.confirmedAt = now
      const { body } = request
      const isEarly =
        body.leases !== undefined && isRenewal(body) && log.commitIndex > state.machine.applied.index
      const mustWait = isEarly && !(mayRenew ??= leases.earlyRenewals(log.unapplied))(body.leases)
      const upTo = mustWait ? log.commitIndex : this.#deps.entryBefore(body)
      if (upTo === 0) this.ready.push(request)
      else this.#delayed.push({ request, upTo })
    }
    this.ready.serve()
  }

  /** Call when all entries up to `index` are applied. State machine errors propagate, as in `confirmed`. */
  applied(index: LogIndex): void {
    if (this.#delayed.length > 0) {
      const delayed = this.#delayed
      this.#delayed = delayed.filter(({ upTo }) => upTo > index)
      for (const { request, upTo } of delayed) if (upTo <= index) this.ready.push(request)
    }
    this.ready.resume()
  }

  /** Call when this node loses leadership. Only the next leader knows what the delayed reads must return. */
  refuseDelayed(refusal: ErrorDetail): void {
    const delayed = this.#delayed
    this.#delayed = []
    for (const { request } of delayed) request.fail(refusal)
  }

  /** Queues the reads of a failed round for the next one. */
  requeue(id: number): void {
    const requests = this.#takeRound(id)
    this.#unconfirmed += requests.length
    this.#queued = [...requests, ...this.#queued]
  }

  refuse(id: number, refusal: ErrorDetail): void {
    for (const request of this.#takeRound(id)) request.fail(refusal)
  }

  /** Fails all pending reads, because this node is stopping. */
  stop(refusal: ErrorDetail): void {
    this.ready.stop(refusal)
    this.refuseDelayed(refusal)
    const all = [this.#queued, this.#queuedUnderLease, this.#queuedRenewals, ...this.#rounds.values()]
    this.#queued = []
    this.#queuedUnderLease = []
    this.#queuedRenewals = []
    this.#rounds.clear()
    this.#unconfirmed = 0
    for (const requests of all) for (const request of requests) request.fail(refusal)
  }

  #takeRound(id: number): readonly PendingRead[] {
    const requests = this.#rounds.get(id)!
    this.#rounds.delete(id)
    this.#unconfirmed -= requests.length
    return requests
  }
}
