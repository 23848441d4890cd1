import { FairQueue } from '../../common/fair-queue.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { type PendingRead, ignoresPartialEntry } from '../pending.ts'
import { LongReads, type LongReadsDeps, readFailureOf } from './long-reads.ts'
import { stateReplaced } from '../refusals.ts'
import { Priority } from '../../common/scheduler.ts'
import { executeRead, type ReadExecutorDeps } from './executor.ts'

/** The most that a client is charged for a small read, in milliseconds. Anything longer was a pause of the process. */
const MAX_SMALL_COST_MS = 0.25

export interface ReadQueueDeps extends ReadExecutorDeps, LongReadsDeps {
  /** Returns the error for reads while the state is unreadable. */
  unreadable(): ErrorDetail
}

/**
 * Reads that may be served from this node's state. They are served in order. If that takes more than one turn, the
 * later turns are shared between connections by cost.
 *
 * While an entry is being applied over several turns, they see the state before it. That is linearizable too: a read
 * that must see the entry is not confirmed until it is applied.
 */
export class ReadQueue {
  readonly #deps: ReadQueueDeps
  readonly #longReads: LongReads
  /** The reads to serve next, and those left over from an earlier turn. */
  readonly #ready: PendingRead[] = []
  readonly #backlog = new FairQueue<PendingRead>()
  readonly #held: PendingRead[] = []
  #isServing = false
  #isScheduled = false

  constructor(deps: ReadQueueDeps) {
    this.#deps = deps
    this.#longReads = new LongReads(deps)
  }

  get size(): number {
    return this.#ready.length + this.#backlog.size + this.#held.length
  }

  /** See `LongReads.readingMs`. */
  get readingMs(): number {
    return this.#longReads.readingMs
  }

  /** The reads that wait for the entry in progress. A renewal waits nowhere else in this queue. */
  get held(): readonly PendingRead[] {
    return this.#held
  }

  /** True if a read may slightly exceed the limit on waiting reads: it is a renewal, or its client did not cause the backlog. */
  mayExceedLimit({ body, connection }: PendingRead): boolean {
    return (
      body.leases?.renew === true ||
      (connection !== undefined && this.#backlog.size > 0 && !this.#backlog.has(connection))
    )
  }

  /** Call `serve` afterward. */
  push(request: PendingRead): void {
    this.#ready.push(request)
  }

  /** Call when entries have been applied. State machine errors propagate, as in `serve`. */
  resume(): void {
    this.#longReads.resume()
    if (this.size > 0) this.serve()
  }

  /** Call when a snapshot has replaced the state. Fails the long reads in progress, which clients must retry. */
  stateReplaced(): void {
    this.#longReads.interrupt(stateReplaced())
    // These may have been waiting for an entry that the new state already includes.
    if (this.size > 0) this.#serveLater()
  }

  /** Fails all reads, because this node is stopping. */
  stop(refusal: ErrorDetail): void {
    this.#longReads.stop(refusal)
    for (const request of this.#takeAll()) request.fail(refusal)
  }

  /** Serves reads while the turn has time. State machine errors propagate, after all unserved reads have been failed. */
  serve(): void {
    const { scheduler, state } = this.#deps
    if (this.#isServing) return
    const [ready, backlog] = [this.#ready, this.#backlog]
    const { isBusy } = state.machine
    if (!isBusy && this.#held.length > 0) for (const held of this.#held.splice(0)) ready.push(held)
    let hasTime = scheduler.hasTime(Priority.Response)
    let last = scheduler.clock.now()
    let request: PendingRead | undefined
    let next = 0
    this.#isServing = true
    try {
      for (;;) {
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
        if (isBusy && !ignoresPartialEntry(request.body)) {
          this.#held.push(request)
          continue
        }
        const isQueued = request !== ready[next - 1]
        try {
          executeRead(request, this.#deps, this.#longReads, isBusy)
        } catch (error) {
          request.fail(readFailureOf(error, this.#deps))
        }
        const now = scheduler.clock.now()
        if (isQueued) backlog.charge(now - last)
        const { account, body } = request
        if (account !== undefined) {
          const isSmall = body.keys.length === 1 || body.leases?.renew === true
          account.costMs += Math.min(now - last, isSmall ? MAX_SMALL_COST_MS : Infinity)
        }
        hasTime = scheduler.spend(Priority.Response, last, now)
        last = now
      }
      ready.length = 0
      if (backlog.size > 0) this.#serveLater()
    } catch (error) {
      const refusal = this.#deps.unreadable()
      ready.splice(0, next)
      for (const unserved of [request!, ...this.#takeAll()]) unserved.fail(refusal)
      throw error
    } finally {
      this.#isServing = false
    }
  }

  #serveLater(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    this.#deps.scheduler.later(Priority.Response, this, () => {
      this.#isScheduled = false
      try {
        this.serve()
        // Without competition, nobody needs to stay in debt.
        if (this.#backlog.size === 0 && this.#deps.scheduler.hasTime(Priority.Response)) this.#backlog.clear()
      } catch (error) {
        this.#deps.failed(error)
      }
    })
  }

  #takeAll(): PendingRead[] {
    return [...this.#backlog.clear(), ...this.#ready.splice(0), ...this.#held.splice(0)]
  }
}
