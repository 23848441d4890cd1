import { ChurnMap } from '../churn-map.ts'
import type { Clock } from '../clock.ts'
import { needsOfRead } from '../kv/rights.ts'
import { invalid, type ErrorDetail } from '../wire/error-detail.ts'
import type { LogIndex } from '../raft/types.ts'
import { answerTooLarge, AnswerSize } from '../wire/reads.ts'
import type { ReadCall } from './calls.ts'
import type { LeaseKeeper } from './lease-keeper.ts'
import { stateReplaced, tooBusy } from './refusals.ts'
import type { StateInForce } from './state/state-in-force.ts'
import type { KeyEntry, PastRead, RangeRead, StateMachine } from '../kv/types.ts'
import { copyRefusal } from '../kv/standby.ts'

const NO_REST = Object.freeze({ more: false, count: 0 })

/** Reads are served for this long before other work gets a turn, in milliseconds. Heartbeats must go out on time. */
const TURN_MS = 5

export interface ReadParts {
  readonly state: StateInForce
  readonly clock: Clock
  readonly leases: Pick<LeaseKeeper, 'answer'>
  /** The largest answer to a read of several keys, in bytes. */
  readonly maxAnswerBytes: number
  /** The last entry that must be applied before this read is served; 0 if it need not wait. */
  entryBefore(call: ReadCall): LogIndex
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
 * A linearizable read waits at the leader for a round to begin, and then for a majority to confirm that this node leads
 * (§6.4). All reads that come in one turn of the event loop share a round. Reads for which the leader's lease is enough form
 * rounds of their own, which the core confirms at once while the lease holds. Confirmed reads are served in order, over
 * several turns if that takes long. Once confirmed, a read may be served from any later state, even if this node no
 * longer leads.
 */
export class WaitingReads {
  readonly #parts: ReadParts
  readonly #long: LongReads
  #gathered: ReadCall[] = []
  #gatheredUnderLease: ReadCall[] = []
  /** The reads of each round, by the id of its `readIndex` input. */
  readonly #rounds = new ChurnMap<number, readonly ReadCall[]>()
  #unconfirmed = 0
  /** Confirmed reads of keys with fast writes that are done, but not applied. */
  #delayed: { readonly call: ReadCall; readonly upTo: LogIndex }[] = []
  #lastId = 0
  /** The confirmed reads. Those from `#head` on are still to be served. */
  #ready: ReadCall[] = []
  #head = 0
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
    return this.#gathered.length > 0
  }

  /** True if there are such reads for which the leader's lease is enough. */
  get dueUnderLease(): boolean {
    return this.#gatheredUnderLease.length > 0
  }

  /** The number of reads that only wait to be served. */
  get ready(): number {
    return this.#ready.length - this.#head
  }

  /** Takes a read that has to be confirmed. */
  add(call: ReadCall): void {
    this.#unconfirmed++
    if (call.underLease) this.#gatheredUnderLease.push(call)
    else this.#gathered.push(call)
  }

  /** Begins a round for the reads that have come since the last one. Returns its id. */
  begin(): number {
    const calls = this.#gathered
    this.#gathered = []
    return this.#begin(calls)
  }

  /** The same for the reads for which the leader's lease is enough. */
  beginUnderLease(): number {
    const calls = this.#gatheredUnderLease
    this.#gatheredUnderLease = []
    return this.#begin(calls)
  }

  #begin(calls: readonly ReadCall[]): number {
    const id = ++this.#lastId
    this.#rounds.set(id, calls)
    return id
  }

  /** A round is confirmed. Passes on errors of the state; then all reads not yet served are refused. */
  confirmed(id: number): void {
    for (const call of this.#take(id)) {
      const upTo = this.#parts.entryBefore(call)
      if (upTo === 0) this.#ready.push(call)
      else this.#delayed.push({ call, upTo })
    }
    this.#serve()
  }

  /** Everything up to this entry is applied. Passes on errors of the state, like `confirmed`. */
  applied(index: LogIndex): void {
    if (this.#delayed.length > 0) {
      const delayed = this.#delayed
      this.#delayed = delayed.filter(({ upTo }) => upTo > index)
      for (const { call, upTo } of delayed) if (upTo <= index) this.#ready.push(call)
    }
    this.#long.resume()
    if (this.ready > 0) this.#serve()
  }

  /** This node no longer leads. The next leader knows what the delayed reads have to show. */
  refuseDelayed(refusal: ErrorDetail): void {
    const delayed = this.#delayed
    this.#delayed = []
    for (const { call } of delayed) refuse(call, refusal)
  }

  /** Takes a read that needs no confirmation. Passes on errors of the state, like `confirmed`. */
  serve(call: ReadCall): void {
    this.#ready.push(call)
    this.#serve()
  }

  /** A round has failed. Its reads wait for another one. */
  again(id: number): void {
    const calls = this.#take(id)
    this.#unconfirmed += calls.length
    this.#gathered = [...calls, ...this.#gathered]
  }

  refuse(id: number, refusal: ErrorDetail): void {
    for (const call of this.#take(id)) refuse(call, refusal)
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
    for (const calls of all) for (const call of calls) refuse(call, refusal)
  }

  /** A snapshot has replaced the state. Refuses reads of the past that have begun: clients must send them again. */
  stateReplaced(): void {
    this.#long.interrupt(stateReplaced())
    // They may have waited for an entry that the other state has.
    if (this.ready > 0) this.#parts.clock.soon(this.#nextTurn)
  }

  #take(id: number): readonly ReadCall[] {
    const calls = this.#rounds.get(id)!
    this.#rounds.delete(id)
    this.#unconfirmed -= calls.length
    return calls
  }

  /** Removes and returns the confirmed reads that are not served yet. */
  #takeReady(): ReadCall[] {
    const calls = this.#ready.slice(this.#head)
    this.#ready = []
    this.#head = 0
    return calls
  }

  /**
   * Serves confirmed reads until the turn is over. The rest waits for the next turn. While an entry is applied that takes several
   * turns, all wait for its end.
   */
  #serve(): void {
    const { clock, state } = this.#parts
    if (this.#serving || this.#servedMs >= TURN_MS || state.machine.isBusy) return
    const began = clock.now() - this.#servedMs
    let call: ReadCall | undefined
    this.#serving = true
    try {
      while (this.ready > 0 && this.#servedMs < TURN_MS) {
        call = this.#ready[this.#head++]!
        this.#answer(call)
        this.#servedMs = clock.now() - began
      }
      this.#ready = this.#takeReady()
      if (this.#servedMs >= TURN_MS) clock.soon(this.#nextTurn)
    } catch (error) {
      const refusal = this.#parts.unreadable()
      refuse(call!, refusal)
      for (const unserved of this.#takeReady()) refuse(unserved, refusal)
      throw error
    } finally {
      this.#serving = false
    }
  }

  /** Passes on errors of the state; then the read is not answered. */
  #answer(call: ReadCall): void {
    const { id, reply, keys, range, leases, revision } = call
    const { state, maxAnswerBytes } = this.#parts
    const { machine } = state
    if (reply.congested) return refuse(call, tooBusy())
    const denied = this.#denied(call)
    if (denied !== undefined) return refuse(call, denied)
    if (call.rights) {
      const rights = call.own ? machine.rights.shownOf(reply.user) : machine.rights.shown
      return reply.found(id, machine.revision, [], { ...NO_REST, rights })
    }
    if (leases !== undefined) return this.#parts.leases.answer(call, leases)
    const incomplete = copyRefusal(machine.mirroring)
    if (incomplete !== undefined) return refuse(call, incomplete)
    if (range !== undefined) return this.#long.begin(machine.readRange(range, revision, maxAnswerBytes), call)
    if (revision !== 0) return this.#long.begin(machine.readAt(keys, revision, maxAnswerBytes), call)
    const entries = presentOfAll(machine, keys, maxAnswerBytes)
    if (entries === undefined) refuse(call, invalid(answerTooLarge(maxAnswerBytes)))
    else reply.found(id, machine.revision, entries)
  }

  /** The refusal of a read whose user does not have the rights for it, as they are now. */
  #denied(call: ReadCall): ErrorDetail | undefined {
    const { machine } = this.#parts.state
    if (!machine.rights.enabled) return undefined
    return machine.rights.refusalOf(call.reply.user, needsOfRead(call))
  }

  readonly #nextTurn = (): void => {
    this.#servedMs = 0
    try {
      this.#serve()
    } catch (error) {
      this.#parts.failed(error)
    }
  }
}

function refuse({ id, reply }: ReadCall, refusal: ErrorDetail): void {
  reply.refused(id, refusal)
}

/** A read searches this many bytes of history before the next read has its turn. */
const PIECE_BYTES = 256 * 1024
/** The number of such pieces in one turn of the event loop. */
const PIECES = 4

/** A read of a range begins with this many bytes. That is enough for most ranges. */
const FIRST_BYTES = 64 * 1024

/** The most reads that may wait. */
const MAX_WAITING = 1000

/** The number of reads that take turns. The others wait, because each one in progress holds up to 4 MiB of its answer. */
const AT_A_TIME = 16

interface Waiting {
  readonly read: PastRead | RangeRead
  readonly call: ReadCall
}

export interface LongReadParts {
  readonly state: StateInForce
  /** A client reads page by page at this revision. */
  scanned(revision: number): void
  /** History cannot be read. Then the node must stop. */
  failed(error: unknown): void
}

/**
 * The reads of older revisions and of ranges that have begun. Such a read may take long. So these reads take turns, piece
 * by piece, and hold up other work for about a millisecond at most. A revision never changes, so a read that was confirmed once
 * needs no second confirmation.
 */
export class LongReads {
  readonly #clock: Clock
  readonly #parts: LongReadParts
  #waiting: Waiting[] = []
  #scheduled = false
  #stopped: ErrorDetail | undefined

  constructor(clock: Clock, parts: LongReadParts) {
    this.#clock = clock
    this.#parts = parts
  }

  /** Serves the read, at once if that is cheap. Passes on errors of the state; then the read was not answered. */
  begin(read: PastRead | RangeRead, call: ReadCall): void {
    const waiting = { read, call }
    if (this.#stopped !== undefined) refuseWaiting(waiting, this.#stopped)
    else if (this.#answer(waiting, read.advance(call.range === undefined ? 0 : FIRST_BYTES))) return
    else if (this.#waiting.length >= MAX_WAITING) refuseWaiting(waiting, tooBusy())
    else {
      this.#waiting.push(waiting)
      this.#schedule()
    }
  }

  /** An entry was applied. The reads go on, if they had to wait for that. */
  resume(): void {
    this.#schedule()
  }

  /** Refuses all waiting reads, and all later ones. */
  stop(refusal: ErrorDetail): void {
    this.#stopped ??= refusal
    const waiting = this.#waiting
    this.#waiting = []
    for (const each of waiting) refuseWaiting(each, this.#stopped)
  }

  /** Refuses all waiting reads, because the state that they were reading was replaced. */
  interrupt(refusal: ErrorDetail): void {
    for (const each of this.#waiting.splice(0)) refuseWaiting(each, refusal)
  }

  #schedule(): void {
    if (this.#scheduled || this.#waiting.length === 0) return
    this.#scheduled = true
    this.#clock.soon(this.#turn)
  }

  readonly #turn = (): void => {
    this.#scheduled = false
    if (this.#parts.state.machine.isBusy) return
    for (let piece = 0; piece < PIECES && this.#waiting.length > 0; piece++) {
      const next = this.#waiting[0]!
      try {
        const found = next.read.advance(PIECE_BYTES)
        this.#waiting.shift()
        if (!this.#answer(next, found)) this.#waiting.splice(AT_A_TIME - 1, 0, next)
      } catch (error) {
        // The other reads are answered when the node stops.
        this.#parts.failed(error)
        return
      }
    }
    this.#schedule()
  }

  /** Answers the call if the read has finished. Returns whether it has. */
  #answer(waiting: Waiting, found: ReturnType<(PastRead | RangeRead)['advance']>): boolean {
    if (found === undefined) return false
    const { id, reply, revision } = waiting.call
    if ('code' in found) refuseWaiting(waiting, found)
    else if (reply.congested) refuseWaiting(waiting, tooBusy())
    else if ('rest' in found) {
      if (found.rest.more) this.#parts.scanned(found.revision)
      reply.found(id, found.revision, found.entries, found.rest)
    } else reply.found(id, revision, found)
    return true
  }
}

function refuseWaiting({ call: { id, reply } }: Waiting, refusal: ErrorDetail): void {
  reply.refused(id, refusal)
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
