import { ChurnMap } from '../../churn-map.ts'
import type { Clock } from '../../clock.ts'
import { FairQueue } from '../../fair-queue.ts'
import { permissionsForRead } from '../../kv/access-control.ts'
import { invalid, type ErrorDetail } from '../../wire/error-detail.ts'
import type { LogIndex } from '../../raft/types.ts'
import { responseTooLarge, ResponseSize, type ReadRequest } from '../../wire/reads.ts'
import type { PendingRead } from '../pending.ts'
import type { LeaseKeeper } from '../leases/lease-keeper.ts'
import { LongReads } from './long-reads.ts'
import { stateReplaced, tooBusy } from '../refusals.ts'
import type { CurrentState } from '../state/current-state.ts'
import type { KeyEntry, StateMachine } from '../../kv/types.ts'
import { copyRefusal } from '../../kv/standby.ts'

const NO_REST = Object.freeze({ more: false, count: 0 })

/** How long to serve reads before yielding to other work, in milliseconds. Heartbeats must go out on time. */
const TURN_MS = 5

/** The most that a client is charged for a small read, in milliseconds. Anything longer was a pause of the process. */
const MAX_SMALL_COST_MS = 0.25

export interface WaitingReadsDeps {
  readonly state: CurrentState
  readonly clock: Clock
  readonly leases: Pick<LeaseKeeper, 'serveQuery'>
  /** The maximum size of a response to a multi-key read, in bytes. */
  readonly maxResponseBytes: number
  /** Returns the last entry that must be applied before this read is served, or 0 if it need not wait. */
  entryBefore(body: ReadRequest): LogIndex
  /** A client is paging through this revision. */
  scanned(revision: number): void
  /** Returns the error for reads while the state is unreadable. */
  unreadable(): ErrorDetail
  /** Called if reading the state fails in a later turn. The node must then stop. */
  failed(error: unknown): void
}

/**
 * A node's pending reads.
 *
 * A linearizable read waits for a round to start, and then for the core to confirm that this node's state is current
 * (§6.4). All reads that arrive in the same event loop turn share a round. Lease reads form separate rounds, which
 * the core confirms immediately while the leader's lease is valid. Confirmed reads are served in order. If that takes
 * more than one turn, the later turns are shared between connections by cost. Once confirmed, a read may be served
 * from any later state, even if this node is no longer the leader.
 */
export class WaitingReads {
  readonly #deps: WaitingReadsDeps
  readonly #longReads: LongReads
  #queued: PendingRead[] = []
  #queuedUnderLease: PendingRead[] = []
  /** The reads in each round, keyed by the id of its `readIndex` input. */
  readonly #rounds = new ChurnMap<number, readonly PendingRead[]>()
  #unconfirmed = 0
  /** Confirmed reads of keys with fast writes that are acknowledged but not yet applied. */
  #delayed: { readonly request: PendingRead; readonly upTo: LogIndex }[] = []
  #lastId = 0
  /** Confirmed reads to serve next, and those left over from the turn in which they were confirmed. */
  #ready: PendingRead[] = []
  readonly #backlog = new FairQueue<PendingRead>()
  #serving = false
  /** Time spent on reads since last yielding to other work, in milliseconds. */
  #servedMs = 0

  constructor(deps: WaitingReadsDeps) {
    this.#deps = deps
    this.#longReads = new LongReads(deps.clock, deps)
  }

  /** The number of reads waiting for a round to start or finish, or to be served. */
  get count(): number {
    return this.#unconfirmed + this.#delayed.length + this.ready
  }

  /** True if linearizable reads have arrived since the last round started. */
  get due(): boolean {
    return this.#queued.length + this.#queuedUnderLease.length > 0
  }

  /** The number of reads that are ready to be served. */
  get ready(): number {
    return this.#ready.length + this.#backlog.size
  }

  /**
   * True if a read may slightly exceed the limit on waiting reads: it is a renewal, or its client did not cause the
   * backlog.
   */
  mayExceedLimit({ body, connection }: PendingRead): boolean {
    return (
      body.leases?.renew === true ||
      (connection !== undefined && this.#backlog.size > 0 && !this.#backlog.has(connection))
    )
  }

  /** Queues a read that needs confirmation. */
  add(request: PendingRead): void {
    this.#unconfirmed++
    if (request.body.consistency === 'lease' && request.body.leases === undefined)
      this.#queuedUnderLease.push(request)
    else this.#queued.push(request)
  }

  /**
   * Starts rounds for the reads that arrived since the last call. Returns their ids, with undefined for an empty
   * round.
   */
  startRounds(): [confirmed: number | undefined, underLease: number | undefined] {
    const [requests, underLease] = [this.#queued, this.#queuedUnderLease]
    if (requests.length > 0) this.#queued = []
    if (underLease.length > 0) this.#queuedUnderLease = []
    return [this.#startRound(requests), this.#startRound(underLease)]
  }

  refuseQueued(refusal: ErrorDetail): void {
    for (const id of this.startRounds()) if (id !== undefined) this.refuse(id, refusal)
  }

  #startRound(requests: readonly PendingRead[]): number | undefined {
    if (requests.length === 0) return undefined
    const id = ++this.#lastId
    this.#rounds.set(id, requests)
    return id
  }

  /** Serves a confirmed round. State machine errors propagate, after all unserved reads have been failed. */
  confirmed(id: number): void {
    const now = this.#deps.clock.now()
    for (const request of this.#takeRound(id)) {
      request.confirmedAt = now
      const upTo = this.#deps.entryBefore(request.body)
      if (upTo === 0) this.#ready.push(request)
      else this.#delayed.push({ request, upTo })
    }
    this.#serve()
  }

  /** Call when all entries up to `index` are applied. State machine errors propagate, as in `confirmed`. */
  applied(index: LogIndex): void {
    if (this.#delayed.length > 0) {
      const delayed = this.#delayed
      this.#delayed = delayed.filter(({ upTo }) => upTo > index)
      for (const { request, upTo } of delayed) if (upTo <= index) this.#ready.push(request)
    }
    this.#longReads.resume()
    if (this.ready > 0) this.#serve()
  }

  /** Call when this node loses leadership. Only the next leader knows what the delayed reads must return. */
  refuseDelayed(refusal: ErrorDetail): void {
    const delayed = this.#delayed
    this.#delayed = []
    for (const { request } of delayed) request.fail(refusal)
  }

  /** Serves a read that needs no confirmation. State machine errors propagate, as in `confirmed`. */
  serve(request: PendingRead): void {
    this.#ready.push(request)
    this.#serve()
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
    this.#longReads.stop(refusal)
    this.refuseDelayed(refusal)
    const all = [this.#takeReady(), this.#queued, this.#queuedUnderLease, ...this.#rounds.values()]
    this.#queued = []
    this.#queuedUnderLease = []
    this.#rounds.clear()
    this.#unconfirmed = 0
    for (const requests of all) for (const request of requests) request.fail(refusal)
  }

  /** Call when a snapshot has replaced the state. Fails the long reads in progress, which clients must retry. */
  stateReplaced(): void {
    this.#longReads.interrupt(stateReplaced())
    // These may have been waiting for an entry that the new state already includes.
    if (this.ready > 0) this.#deps.clock.soon(this.#nextTurn)
  }

  #takeRound(id: number): readonly PendingRead[] {
    const requests = this.#rounds.get(id)!
    this.#rounds.delete(id)
    this.#unconfirmed -= requests.length
    return requests
  }

  /** Removes and returns the confirmed reads that have not been served yet. */
  #takeReady(): PendingRead[] {
    return [...this.#backlog.clear(), ...this.#ready.splice(0)]
  }

  /**
   * Serves confirmed reads until the time slice is used up; the rest wait for the next turn. While an entry is being
   * applied over several turns, all reads wait for it to finish.
   */
  #serve(): void {
    const { clock, state } = this.#deps
    if (this.#serving || state.machine.isBusy) return
    const [ready, backlog] = [this.#ready, this.#backlog]
    const wasExhausted = this.#servedMs >= TURN_MS
    let last = clock.now()
    let request: PendingRead | undefined
    let next = 0
    this.#serving = true
    try {
      for (;;) {
        const hasTime = this.#servedMs < TURN_MS
        request = ready[next]
        if (request !== undefined) {
          next++
          // A renewal never waits, because its lease could expire in the meantime.
          if (!(hasTime && backlog.size === 0) && request.body.leases?.renew !== true) {
            backlog.push(request.connection, request)
            continue
          }
        } else if (hasTime && backlog.size > 0) request = backlog.shift()!
        else break
        const isQueued = request !== ready[next - 1]
        this.#respond(request)
        const now = clock.now()
        if (isQueued) backlog.charge(now - last)
        const { account, body } = request
        if (account !== undefined) {
          const isSmall = body.keys.length === 1 || body.leases?.renew === true
          account.costMs += Math.min(now - last, isSmall ? MAX_SMALL_COST_MS : Infinity)
        }
        this.#servedMs += now - last
        last = now
      }
      ready.length = 0
      if (!wasExhausted && this.#servedMs >= TURN_MS) clock.soon(this.#nextTurn)
    } catch (error) {
      const refusal = this.#deps.unreadable()
      ready.splice(0, next)
      for (const unserved of [request!, ...this.#takeReady()]) unserved.fail(refusal)
      throw error
    } finally {
      this.#serving = false
    }
  }

  /** State machine errors propagate, and leave the request without a response. */
  #respond(request: PendingRead): void {
    const { body, user } = request
    const { keys, range, leases, revision } = body
    const { state, maxResponseBytes } = this.#deps
    const { machine } = state
    const { rights } = machine
    if (request.congested) return request.fail(tooBusy())
    const denied = rights.enabled ? rights.refusalOf(user, permissionsForRead(body)) : undefined
    if (denied !== undefined) return request.fail(denied)
    if (body.rights) {
      const rest = { ...NO_REST, rights: body.own ? rights.redactedFor(user) : rights.redacted }
      return request.succeed({ revision: machine.revision, entries: [], rest })
    }
    if (leases !== undefined && body.scan === undefined) return this.#deps.leases.serveQuery(request, leases)
    const incomplete = copyRefusal(machine.mirroring)
    if (incomplete !== undefined) return request.fail(incomplete)
    if (body.scan !== undefined) return this.#longReads.submit(body.scan(machine), request)
    if (range !== undefined) {
      const pageBytes = Math.min(body.pageBytes ?? Infinity, maxResponseBytes)
      return this.#longReads.submit(machine.readRange(range, revision, pageBytes), request)
    }
    if (revision !== 0)
      return this.#longReads.submit(machine.readAt(keys, revision, maxResponseBytes), request)
    const entries = currentEntries(machine, keys, maxResponseBytes)
    if (entries === undefined) request.fail(invalid(responseTooLarge(maxResponseBytes)))
    else request.succeed({ revision: machine.revision, entries })
  }

  readonly #nextTurn = (): void => {
    this.#servedMs = 0
    try {
      this.#serve()
      if (this.#servedMs < TURN_MS && this.#backlog.size === 0) this.#backlog.clear()
    } catch (error) {
      this.#deps.failed(error)
    }
  }
}

/**
 * Returns the current entry for each key, in order, with undefined for keys that do not exist. State machine errors
 * propagate.
 *
 * @param maxBytes the maximum response size. It does not apply to a single key.
 * @returns undefined as soon as the response would exceed the limit. The remaining keys are not read.
 */
export function currentEntries(
  machine: StateMachine,
  keys: readonly Uint8Array[],
  maxBytes: number,
): readonly (KeyEntry | undefined)[] | undefined {
  if (keys.length === 1) return [machine.get(keys[0]!)]
  const size = new ResponseSize(machine.revision, maxBytes)
  const entries: (KeyEntry | undefined)[] = []
  for (const key of keys) {
    const entry = machine.get(key)
    if (!size.fits(entry)) return undefined
    entries.push(entry)
  }
  return entries
}
