import { ChurnMap } from '../churn-map.ts'
import type { Clock } from '../clock.ts'
import { FairQueue } from '../fair-queue.ts'
import { needsOfRead } from '../kv/rights.ts'
import { invalid, type ErrorDetail } from '../wire/error-detail.ts'
import type { LogIndex } from '../raft/types.ts'
import { answerTooLarge, AnswerSize, type ReadRequest } from '../wire/reads.ts'
import type { PendingRead } from './pending.ts'
import type { LeaseKeeper } from './lease-keeper.ts'
import { LongReads } from './long-reads.ts'
import { stateReplaced, tooBusy } from './refusals.ts'
import type { StateInForce } from './state/state-in-force.ts'
import type { KeyEntry, StateMachine } from '../kv/types.ts'
import { copyRefusal } from '../kv/standby.ts'

const NO_REST = Object.freeze({ more: false, count: 0 })

/** Reads are served for this long before other work gets a turn, in milliseconds. Heartbeats must go out on time. */
const TURN_MS = 5

export interface ReadParts {
  readonly state: StateInForce
  readonly clock: Clock
  readonly leases: Pick<LeaseKeeper, 'answer'>
  /** The largest answer to a read of several keys, in bytes. */
  readonly maxResponseBytes: number
  /** The last entry that must be applied before this read is served; 0 if it need not wait. */
  entryBefore(body: ReadRequest): LogIndex
  /** A client reads page by page at this revision. */
  scanned(revision: number): void
  /** The refusal of a read while the state cannot be read. */
  unreadable(): ErrorDetail
  /** Called if the state cannot be read in a later turn. Then the node must stop. */
  failed(error: unknown): void
}

/**
 * The reads that wait at a node.
 *
 * A linearizable read waits for a round to begin, and then for the core to confirm that this node's state is current
 * (§6.4). All reads that come in one turn of the event loop share a round. Reads for which the leader's lease is enough form
 * rounds of their own, which the core confirms at once while the lease holds. Confirmed reads are served in order. If that
 * takes more than a turn, the connections share the later turns by cost. Once confirmed, a read may be served from any later state, even if this node no
 * longer leads.
 */
export class WaitingReads {
  readonly #parts: ReadParts
  readonly #long: LongReads
  #gathered: PendingRead[] = []
  #gatheredUnderLease: PendingRead[] = []
  /** The reads of each round, by the id of its `readIndex` input. */
  readonly #rounds = new ChurnMap<number, readonly PendingRead[]>()
  #unconfirmed = 0
  /** Confirmed reads of keys with fast writes that are done, but not applied. */
  #delayed: { readonly request: PendingRead; readonly upTo: LogIndex }[] = []
  #lastId = 0
  /** The confirmed reads that are next, and those that did not fit into the turn in which they were confirmed. */
  #ready: PendingRead[] = []
  readonly #backlog = new FairQueue<PendingRead>()
  #serving = false
  /** The time spent on reads since other work last had a turn, in milliseconds. */
  #servedMs = 0

  constructor(parts: ReadParts) {
    this.#parts = parts
    this.#long = new LongReads(parts.clock, parts)
  }

  /** The number of reads that wait for a round to begin or end, or to be served. */
  get count(): number {
    return this.#unconfirmed + this.#delayed.length + this.ready
  }

  /** True if linearizable reads have come since the last round began. */
  get due(): boolean {
    return this.#gathered.length + this.#gatheredUnderLease.length > 0
  }

  /** The number of reads that only wait to be served. */
  get ready(): number {
    return this.#ready.length + this.#backlog.size
  }

  /** True if a read may exceed the limit of waiting reads a little, because it is not of a client that has caused that. */
  isModest({ body, connection }: PendingRead): boolean {
    return (
      body.leases?.renew === true ||
      (connection !== undefined && this.#backlog.size > 0 && !this.#backlog.has(connection))
    )
  }

  /** Takes a read that has to be confirmed. */
  add(request: PendingRead): void {
    this.#unconfirmed++
    if (request.body.consistency === 'lease' && request.body.leases === undefined)
      this.#gatheredUnderLease.push(request)
    else this.#gathered.push(request)
  }

  /** Begins rounds for the reads that have come since the last call. Returns their ids; undefined for one without reads. */
  begin(): [confirmed: number | undefined, underLease: number | undefined] {
    const [requests, underLease] = [this.#gathered, this.#gatheredUnderLease]
    if (requests.length > 0) this.#gathered = []
    if (underLease.length > 0) this.#gatheredUnderLease = []
    return [this.#begin(requests), this.#begin(underLease)]
  }

  refuseGathered(refusal: ErrorDetail): void {
    for (const id of this.begin()) if (id !== undefined) this.refuse(id, refusal)
  }

  #begin(requests: readonly PendingRead[]): number | undefined {
    if (requests.length === 0) return undefined
    const id = ++this.#lastId
    this.#rounds.set(id, requests)
    return id
  }

  /** A round is confirmed. Passes on errors of the state; then all reads not yet served are refused. */
  confirmed(id: number): void {
    const now = this.#parts.clock.now()
    for (const request of this.#take(id)) {
      request.confirmedAt = now
      const upTo = this.#parts.entryBefore(request.body)
      if (upTo === 0) this.#ready.push(request)
      else this.#delayed.push({ request, upTo })
    }
    this.#serve()
  }

  /** Everything up to this entry is applied. Passes on errors of the state, like `confirmed`. */
  applied(index: LogIndex): void {
    if (this.#delayed.length > 0) {
      const delayed = this.#delayed
      this.#delayed = delayed.filter(({ upTo }) => upTo > index)
      for (const { request, upTo } of delayed) if (upTo <= index) this.#ready.push(request)
    }
    this.#long.resume()
    if (this.ready > 0) this.#serve()
  }

  /** This node no longer leads. The next leader knows what the delayed reads have to show. */
  refuseDelayed(refusal: ErrorDetail): void {
    const delayed = this.#delayed
    this.#delayed = []
    for (const { request } of delayed) request.fail(refusal)
  }

  /** Takes a read that needs no confirmation. Passes on errors of the state, like `confirmed`. */
  serve(request: PendingRead): void {
    this.#ready.push(request)
    this.#serve()
  }

  /** A round has failed. Its reads wait for another one. */
  again(id: number): void {
    const requests = this.#take(id)
    this.#unconfirmed += requests.length
    this.#gathered = [...requests, ...this.#gathered]
  }

  refuse(id: number, refusal: ErrorDetail): void {
    for (const request of this.#take(id)) request.fail(refusal)
  }

  /** Refuses all waiting reads, because this node is stopping. */
  stop(refusal: ErrorDetail): void {
    this.#long.stop(refusal)
    this.refuseDelayed(refusal)
    const all = [this.#takeReady(), this.#gathered, this.#gatheredUnderLease, ...this.#rounds.values()]
    this.#gathered = []
    this.#gatheredUnderLease = []
    this.#rounds.clear()
    this.#unconfirmed = 0
    for (const requests of all) for (const request of requests) request.fail(refusal)
  }

  /** A snapshot has replaced the state. Refuses reads of the past that have begun: clients must send them again. */
  stateReplaced(): void {
    this.#long.interrupt(stateReplaced())
    // They may have waited for an entry that the other state has.
    if (this.ready > 0) this.#parts.clock.soon(this.#nextTurn)
  }

  #take(id: number): readonly PendingRead[] {
    const requests = this.#rounds.get(id)!
    this.#rounds.delete(id)
    this.#unconfirmed -= requests.length
    return requests
  }

  /** Removes and returns the confirmed reads that are not served yet. */
  #takeReady(): PendingRead[] {
    return [...this.#backlog.clear(), ...this.#ready.splice(0)]
  }

  /**
   * Serves confirmed reads until the turn is over. The rest waits for the next turn. While an entry is applied that takes several
   * turns, all wait for its end.
   */
  #serve(): void {
    const { clock, state } = this.#parts
    if (this.#serving || state.machine.isBusy) return
    const [ready, backlog] = [this.#ready, this.#backlog]
    const wasOver = this.#servedMs >= TURN_MS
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
          // A renewal never waits, because its lease might end meanwhile.
          if (!(hasTime && backlog.size === 0) && request.body.leases?.renew !== true) {
            backlog.push(request.connection, request)
            continue
          }
        } else if (hasTime && backlog.size > 0) request = backlog.shift()!
        else break
        const isQueued = request !== ready[next - 1]
        this.#answer(request)
        const now = clock.now()
        if (isQueued) backlog.charge(now - last)
        this.#servedMs += now - last
        last = now
      }
      ready.length = 0
      if (!wasOver && this.#servedMs >= TURN_MS) clock.soon(this.#nextTurn)
    } catch (error) {
      const refusal = this.#parts.unreadable()
      ready.splice(0, next)
      for (const unserved of [request!, ...this.#takeReady()]) unserved.fail(refusal)
      throw error
    } finally {
      this.#serving = false
    }
  }

  /** Passes on errors of the state; then the read is not answered. */
  #answer(request: PendingRead): void {
    const { body, user } = request
    const { keys, range, leases, revision } = body
    const { state, maxResponseBytes } = this.#parts
    const { machine } = state
    const { rights } = machine
    if (request.congested) return request.fail(tooBusy())
    const denied = rights.enabled ? rights.refusalOf(user, needsOfRead(body)) : undefined
    if (denied !== undefined) return request.fail(denied)
    if (body.rights) {
      const rest = { ...NO_REST, rights: body.own ? rights.shownOf(user) : rights.shown }
      return request.succeed({ revision: machine.revision, entries: [], rest })
    }
    if (leases !== undefined) return this.#parts.leases.answer(request, leases)
    const incomplete = copyRefusal(machine.mirroring)
    if (incomplete !== undefined) return request.fail(incomplete)
    if (range !== undefined) {
      const pageBytes = Math.min(body.pageBytes ?? Infinity, maxResponseBytes)
      return this.#long.begin(machine.readRange(range, revision, pageBytes), request)
    }
    if (revision !== 0) return this.#long.begin(machine.readAt(keys, revision, maxResponseBytes), request)
    const entries = presentOfAll(machine, keys, maxResponseBytes)
    if (entries === undefined) request.fail(invalid(answerTooLarge(maxResponseBytes)))
    else request.succeed({ revision: machine.revision, entries })
  }

  readonly #nextTurn = (): void => {
    this.#servedMs = 0
    try {
      this.#serve()
      if (this.#servedMs < TURN_MS && this.#backlog.size === 0) this.#backlog.clear()
    } catch (error) {
      this.#parts.failed(error)
    }
  }
}

/**
 * The current entry of each key, in the order of the keys; undefined for a key that does not exist. Passes on errors of
 * the state.
 *
 * @param maxBytes the most bytes that the answer may have. There is no limit for a single key.
 * @returns undefined as soon as the answer would be larger. The remaining keys are not read.
 */
export function presentOfAll(
  machine: StateMachine,
  keys: readonly Uint8Array[],
  maxBytes: number,
): readonly (KeyEntry | undefined)[] | undefined {
  if (keys.length === 1) return [machine.get(keys[0]!)]
  const size = new AnswerSize(machine.revision, maxBytes)
  const entries: (KeyEntry | undefined)[] = []
  for (const key of keys) {
    const entry = machine.get(key)
    if (!size.fits(entry)) return undefined
    entries.push(entry)
  }
  return entries
}
