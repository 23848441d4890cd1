import type { Clock } from '../clock.ts'
import { FairQueue } from '../fair-queue.ts'
import type { PastRead, RangeRead } from '../kv/types.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import type { PendingRead } from './pending.ts'
import { tooBusy } from './refusals.ts'
import type { StateInForce } from './state/state-in-force.ts'

/** How many bytes of history a read scans before yielding to the next read. */
const PIECE_BYTES = 256 * 1024
/** The number of slices per event loop turn. */
const PIECES = 4
/** A turn ends early after this long. Each slice is charged at least its share of one millisecond. */
const TURN_MS = 2

/** The size of a range read's first slice, which is enough for most ranges. */
const FIRST_BYTES = 64 * 1024

/** The maximum number of waiting reads. Connections with only a few reads may exceed it, up to double. */
const MAX_WAITING = 1000
const MODEST_WAITING = 16

/**
 * The number of reads that run concurrently. The rest wait, because each running read holds up to 4 MiB of its
 * response. A connection's first read may exceed the limit, up to double.
 */
const AT_A_TIME = 8

interface Waiting {
  readonly read: PastRead | RangeRead
  readonly request: PendingRead
}

export interface LongReadParts {
  readonly state: StateInForce
  /** A client is paging through this revision. */
  scanned(revision: number): void
  /** Called if history cannot be read. The node must then stop. */
  failed(error: unknown): void
}

/**
 * In-progress reads of ranges and of older revisions. Such reads can be slow, so connections take turns, one slice at
 * a time, and block other work for about a millisecond at most. A revision never changes, so a read needs to be
 * confirmed only once.
 */
export class LongReads {
  readonly #clock: Clock
  readonly #parts: LongReadParts
  readonly #running = new FairQueue<Waiting>()
  readonly #queued = new FairQueue<Waiting>()
  /** The number of reads in both queues, per connection. */
  readonly #counts = new Map<unknown, number>()
  #scheduled = false
  #stopped: ErrorDetail | undefined

  constructor(clock: Clock, parts: LongReadParts) {
    this.#clock = clock
    this.#parts = parts
  }

  /**
   * Serves the read, immediately if it is cheap. State machine errors propagate, and leave the request without a
   * response.
   */
  begin(read: PastRead | RangeRead, request: PendingRead): void {
    const waiting = { read, request }
    if (this.#stopped !== undefined) request.fail(this.#stopped)
    else if (this.#answer(waiting, read.advance(request.body.range === undefined ? 0 : FIRST_BYTES))) return
    else this.#add(waiting)
  }

  /** Resumes reads that were waiting for an entry to finish applying. */
  resume(): void {
    this.#schedule()
  }

  /** Fails all current and future reads. */
  stop(refusal: ErrorDetail): void {
    this.#stopped ??= refusal
    this.interrupt(this.#stopped)
  }

  /** Fails all current reads, because the state they were reading has been replaced. */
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

  /** Removes a finished read, which makes room for another. */
  #remove({ request: { connection } }: Waiting): void {
    const own = this.#counts.get(connection) ?? 0
    if (own > 1) this.#counts.set(connection, own - 1)
    else this.#counts.delete(connection)
    if (this.#running.size < AT_A_TIME && this.#queued.size > 0) {
      const next = this.#queued.shift()!
      this.#queued.charge(1)
      this.#running.push(next.request.connection, next)
    }
    // Drop the bookkeeping for connections that are gone.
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
        // Read nothing for a client that has disconnected or could not receive the response.
        found = request.congested ? tooBusy() : read.advance(PIECE_BYTES)
      } catch (error) {
        // Put it back: stopping the node fails all queued reads.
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

  /** Responds if the read has finished, and returns whether it has. */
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
