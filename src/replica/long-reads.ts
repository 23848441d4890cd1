import type { Clock } from '../clock.ts'
import { FairQueue } from '../fair-queue.ts'
import type { PastRead, RangeRead } from '../kv/types.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import type { PendingRead } from './pending.ts'
import { tooBusy } from './refusals.ts'
import type { StateInForce } from './state/state-in-force.ts'

/** A read searches this many bytes of history before the next read has its turn. */
const PIECE_BYTES = 256 * 1024
/** The number of such pieces in one turn of the event loop. */
const PIECES = 4
/** A turn ends early after this long, and a piece counts as its share of a millisecond at least. */
const TURN_MS = 2

/** A read of a range begins with this many bytes. That is enough for most ranges. */
const FIRST_BYTES = 64 * 1024

/** The most reads that may wait. Connections with only a few may exceed it, up to twice as many. */
const MAX_WAITING = 1000
const MODEST_WAITING = 16

/**
 * The number of reads that take turns. The others wait, because each one in progress holds up to 4 MiB of its answer. The first
 * read of a connection may exceed it, up to twice as many.
 */
const AT_A_TIME = 8

interface Waiting {
  readonly read: PastRead | RangeRead
  readonly request: PendingRead
}

export interface LongReadParts {
  readonly state: StateInForce
  /** A client reads page by page at this revision. */
  scanned(revision: number): void
  /** History cannot be read. Then the node must stop. */
  failed(error: unknown): void
}

/**
 * The reads of older revisions and of ranges that have begun. Such a read may take long. So their connections take turns, piece
 * by piece, and hold up other work for about a millisecond at most. A revision never changes, so a read that was confirmed once
 * needs no second confirmation.
 */
export class LongReads {
  readonly #clock: Clock
  readonly #parts: LongReadParts
  readonly #running = new FairQueue<Waiting>()
  readonly #queued = new FairQueue<Waiting>()
  /** The number of reads in both, by connection. */
  readonly #counts = new Map<unknown, number>()
  #scheduled = false
  #stopped: ErrorDetail | undefined

  constructor(clock: Clock, parts: LongReadParts) {
    this.#clock = clock
    this.#parts = parts
  }

  /** Serves the read, at once if that is cheap. Passes on errors of the state; then the read was not answered. */
  begin(read: PastRead | RangeRead, request: PendingRead): void {
    const waiting = { read, request }
    if (this.#stopped !== undefined) request.fail(this.#stopped)
    else if (this.#answer(waiting, read.advance(request.body.range === undefined ? 0 : FIRST_BYTES))) return
    else this.#add(waiting)
  }

  /** An entry was applied. The reads go on, if they had to wait for that. */
  resume(): void {
    this.#schedule()
  }

  /** Refuses all waiting reads, and all later ones. */
  stop(refusal: ErrorDetail): void {
    this.#stopped ??= refusal
    this.interrupt(this.#stopped)
  }

  /** Refuses all waiting reads, because the state that they were reading was replaced. */
  interrupt(refusal: ErrorDetail): void {
    this.#counts.clear()
    for (const each of [...this.#running.clear(), ...this.#queued.clear()]) each.request.fail(refusal)
  }

  #add(waiting: Waiting): void {
    const { connection } = waiting.request
    const own = this.#counts.get(connection) ?? 0
    if (this.#running.size + this.#queued.size >= (own < MODEST_WAITING ? 2 : 1) * MAX_WAITING)
      return waiting.request.fail(tooBusy())
    this.#counts.set(connection, own + 1)
    const queue = this.#running.size < (own === 0 ? 2 : 1) * AT_A_TIME ? this.#running : this.#queued
    queue.push(connection, waiting)
    this.#schedule()
  }

  /** A read has ended, and makes room for another. */
  #remove({ request: { connection } }: Waiting): void {
    const own = this.#counts.get(connection) ?? 0
    if (own > 1) this.#counts.set(connection, own - 1)
    else this.#counts.delete(connection)
    if (this.#running.size < AT_A_TIME && this.#queued.size > 0) {
      const next = this.#queued.shift()!
      this.#queued.charge(1)
      this.#running.push(next.request.connection, next)
    }
    // Forgets the connections that have gone.
    for (const queue of [this.#running, this.#queued]) if (queue.size === 0) queue.clear()
  }

  #schedule(): void {
    if (this.#scheduled || this.#running.size === 0) return
    this.#scheduled = true
    this.#clock.soon(this.#turn)
  }

  readonly #turn = (): void => {
    this.#scheduled = false
    if (this.#parts.state.machine.isBusy) return
    const running = this.#running
    const end = this.#clock.now() + TURN_MS
    for (let piece = 0, now = 0; piece < PIECES && running.size > 0 && now < end; piece++) {
      const began = this.#clock.now()
      const next = running.shift()!
      const { read, request } = next
      let found: ReturnType<typeof read.advance>
      try {
        // Nothing is read for a client that has gone, or that would not get the answer.
        found = request.congested ? tooBusy() : read.advance(PIECE_BYTES)
      } catch (error) {
        // All reads are answered when the node stops.
        running.push(request.connection, next)
        return this.#parts.failed(error)
      }
      now = this.#clock.now()
      running.charge(Math.max(now - began, 1 / PIECES))
      if (found === undefined) running.push(request.connection, next)
      else this.#remove(next)
      try {
        this.#answer(next, found)
      } catch (error) {
        return this.#parts.failed(error)
      }
    }
    this.#schedule()
  }

  /** Answers the request if the read has finished. Returns whether it has. */
  #answer({ request }: Waiting, found: ReturnType<(PastRead | RangeRead)['advance']>): boolean {
    if (found === undefined) return false
    if ('code' in found) request.fail(found)
    else if (request.congested) request.fail(tooBusy())
    else if ('rest' in found) {
      if (found.rest.more) this.#parts.scanned(found.revision)
      request.succeed(found)
    } else request.succeed({ revision: request.body.revision, entries: found })
    return true
  }
}
