import { Priority, type Scheduler } from '../../common/scheduler.ts'
import { FairQueue } from '../../common/fair-queue.ts'
import type { PastRead, RangeRead } from '../../kv/types.ts'
import { type ErrorDetail, INTERNAL_ERROR } from '../../wire/errors/error-detail.ts'
import { type PendingRead, ignoresPartialEntry } from '../pending.ts'
import { tooBusy } from '../refusals.ts'
import type { CurrentState } from '../state/current-state.ts'
import { type ErrorHandler, rethrow } from '../../common/error-handler.ts'
import { StopError } from '../../common/errors.ts'

/** How many bytes of history a read scans before yielding to the next read. */
const SLICE_BYTES = 256 * 1024
/** The maximum number of slices per turn. Each is charged at least its share of one millisecond. */
const SLICES_PER_TURN = 4

/** The size of a range read's first slice, which is enough for most ranges. */
const FIRST_SLICE_BYTES = 64 * 1024

/** The maximum number of waiting reads. Connections with only a few reads may exceed it, up to double. */
const MAX_WAITING = 1000
const LIGHT_USE_READS = 16

/**
 * The number of reads that run concurrently. The rest wait, because each running read holds up to 4 MiB of its
 * response. A connection's first read may exceed the limit, up to double.
 */
const MAX_RUNNING = 8

interface ActiveRead {
  readonly read: PastRead | RangeRead
  readonly request: PendingRead
  /** The revision of a read of keys. */
  readonly revision: number
}

export interface LongReadsDeps {
  readonly state: CurrentState
  readonly scheduler: Scheduler
  /** A client is paging through this revision. */
  scanned(revision: number): void
  /** Called if history cannot be read. The node must then stop. */
  failed(error: unknown): void
  readonly onError?: ErrorHandler
}

/** A read changes nothing, so an unexpected error fails only that read. Damage and disk errors are thrown again. */
export function readFailureOf(error: unknown, { onError = rethrow }: LongReadsDeps): ErrorDetail {
  if (error instanceof StopError) throw error
  onError(error)
  return INTERNAL_ERROR
}

/**
 * In-progress reads of ranges and of older revisions. Such reads can be slow, so connections take turns, one slice at
 * a time. A revision never changes, so a read needs to be
 * confirmed only once.
 */
export class LongReads {
  readonly #deps: LongReadsDeps
  readonly #running = new FairQueue<ActiveRead>()
  readonly #queued = new FairQueue<ActiveRead>()
  /** The number of reads in both queues, per connection. */
  readonly #counts = new Map<unknown, number>()
  /** Running reads that wait for the entry in progress. */
  readonly #held: ActiveRead[] = []
  /** Running reads that wait for the disk. Only the first one reads, so that the log always finds a free thread. */
  readonly #cold: ActiveRead[] = []
  #readAheadAt = 0
  #scheduled = false
  #stopError: ErrorDetail | undefined

  constructor(deps: LongReadsDeps) {
    this.#deps = deps
  }

  /** The age of the disk read in progress, in milliseconds. */
  get readingMs(): number {
    return this.#cold.length === 0 ? 0 : this.#deps.scheduler.clock.now() - this.#readAheadAt
  }

  /**
   * Serves the read, immediately if it is cheap. State machine errors propagate, and leave the request without a
   * response.
   */
  submit(read: PastRead | RangeRead, request: PendingRead, revision = request.body.revision): void {
    const active = { read, request, revision }
    if (this.#stopError !== undefined) request.fail(this.#stopError)
    else if (this.#respond(active, read.advance(request.body.range === undefined ? 0 : FIRST_SLICE_BYTES)))
      return
    else this.#add(active)
  }

  /** Resumes reads that were waiting for an entry to finish applying. */
  resume(): void {
    if (this.#held.length > 0)
      for (const each of this.#held.splice(0)) this.#running.push(each.request.connection, each)
    this.#schedule()
  }

  /** Fails all current and future reads. */
  stop(refusal: ErrorDetail): void {
    this.#stopError ??= refusal
    this.interrupt(this.#stopError)
  }

  /** Fails all current reads, because the state they were reading has been replaced. */
  interrupt(refusal: ErrorDetail): void {
    this.#counts.clear()
    const waiting = [...this.#held.splice(0), ...this.#cold.splice(0)]
    for (const each of [...this.#running.clear(), ...this.#queued.clear(), ...waiting])
      each.request.fail(refusal)
  }

  get #runningCount(): number {
    return this.#running.size + this.#cold.length
  }

  #readAhead(): void {
    const next = this.#cold[0]
    this.#readAheadAt = this.#deps.scheduler.clock.now()
    void (next?.read as RangeRead | undefined)?.readAhead!().then(() => {
      if (this.#cold[0] !== next) return
      this.#running.push(next!.request.connection, this.#cold.shift()!)
      this.#schedule()
      this.#readAhead()
    })
  }

  #add(active: ActiveRead): void {
    const { connection } = active.request
    const count = this.#counts.get(connection) ?? 0
    if (this.#running.size + this.#queued.size >= (count < LIGHT_USE_READS ? 2 : 1) * MAX_WAITING)
      return active.request.fail(tooBusy())
    this.#counts.set(connection, count + 1)
    const queue = this.#runningCount < (count === 0 ? 2 : 1) * MAX_RUNNING ? this.#running : this.#queued
    queue.push(connection, active)
    this.#schedule()
  }

  /** Removes a finished read, which makes room for another. */
  #remove({ request: { connection } }: ActiveRead): void {
    const count = this.#counts.get(connection) ?? 0
    if (count > 1) this.#counts.set(connection, count - 1)
    else this.#counts.delete(connection)
    if (this.#runningCount < MAX_RUNNING && this.#queued.size > 0) {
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
    this.#deps.scheduler.later(Priority.Background, this, this.#runTurn)
  }

  readonly #runTurn = (): void => {
    this.#scheduled = false
    const { isBusy } = this.#deps.state.machine
    const running = this.#running
    const { scheduler } = this.#deps
    for (let slice = 0; slice < SLICES_PER_TURN && running.size > 0; slice++) {
      const startedAt = scheduler.clock.now()
      const next = running.shift()!
      const { read, request } = next
      if (isBusy && !ignoresPartialEntry(request.body)) {
        this.#held.push(next)
        continue
      }
      let result: ReturnType<typeof read.advance>
      try {
        result = this.#advance(next)
      } catch (error) {
        // Put it back: stopping the node fails all queued reads.
        running.push(request.connection, next)
        return this.#deps.failed(error)
      }
      const now = scheduler.clock.now()
      running.charge(Math.max(now - startedAt, 1 / SLICES_PER_TURN))
      if (request.account !== undefined) request.account.costMs += now - startedAt
      if (result !== undefined) this.#remove(next)
      else if (!('needsDisk' in read && read.needsDisk)) running.push(request.connection, next)
      else if (this.#cold.push(next) === 1) this.#readAhead()
      try {
        this.#respond(next, result)
      } catch (error) {
        return this.#deps.failed(error)
      }
      if (!scheduler.spend(Priority.Background, startedAt)) break
    }
    this.#schedule()
  }

  #advance({ read, request }: ActiveRead): ReturnType<(PastRead | RangeRead)['advance']> {
    try {
      // Read nothing for a client that has disconnected or could not receive the response.
      return request.congested ? tooBusy() : read.advance(SLICE_BYTES, true)
    } catch (error) {
      return readFailureOf(error, this.#deps)
    }
  }

  /** Responds if the read has finished, and returns whether it has. */
  #respond(
    { request, revision }: ActiveRead,
    result: ReturnType<(PastRead | RangeRead)['advance']>,
  ): boolean {
    if (result === undefined) return false
    if ('code' in result) request.fail(result)
    else if (request.congested) request.fail(tooBusy())
    else if ('rest' in result) {
      if (result.rest.more) this.#deps.scanned(result.revision)
      request.succeed(result)
    } else request.succeed({ revision, entries: result })
    return true
  }
}
