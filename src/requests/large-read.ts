import type { Clock, Timer } from '../common/clock.ts'
import type { LocalRead } from '../replica/pending.ts'
import { tooBusy } from '../replica/refusals.ts'
import type { BudgetUser, ResponseBudget } from '../rpc/response-budget.ts'
import { type ReadResponse, readResultSize } from '../wire/keys/reads.ts'
import type { Pacing, BudgetSlot, Request } from './request.ts'

/** The size of a full page with the default limits. */
const PAGE_BYTES = 4 * 1024 * 1024

export interface LargeReadDeps {
  readonly budget: ResponseBudget
  readonly clock: Clock
  /** Retries a request. */
  attempt(request: Request): void
}

/**
 * A read through Balsa's native API. If its response turns out to be large, it counts against the
 * node's budget until the client has consumed it. A read that must wait discards its result and runs again when
 * admitted, so that waiting uses no memory.
 */
export class LargeRead implements BudgetUser, BudgetSlot {
  readonly connection: unknown
  /** Keeps one client's pages below the backlog at which its small reads would be refused. */
  readonly maxPerConnection = 3
  readonly #deps: LargeReadDeps
  readonly #request: Request<LocalRead, ReadResponse>
  readonly #pacing: Pacing<ReadResponse>
  readonly #body: LocalRead
  #stage: 'probing' | 'waiting' | 'reading' | 'sending' = 'probing'
  #stopListening: (() => void) | undefined
  #stallTimer: Timer | undefined

  constructor(deps: LargeReadDeps, request: Request<LocalRead, ReadResponse>, pacing: Pacing<ReadResponse>) {
    this.connection = request.connection
    this.#deps = deps
    this.#request = request
    this.#pacing = pacing
    this.#body = request.body
    if (request.body.range !== undefined)
      request.body = { ...request.body, pageBytes: deps.budget.smallBytes }
  }

  isReady(result: ReadResponse): boolean {
    if (this.#stage !== 'probing') return true
    const { budget } = this.#deps
    const { revision, entries, rest } = result
    const size = readResultSize(revision, entries, rest)
    const limit = this.#body.range?.limit || Infinity
    const isTruncated = rest?.more === true && entries.length < limit
    if (!isTruncated && size <= budget.smallBytes) return true
    const expected = isTruncated ? Math.min(PAGE_BYTES, (size * limit) / Math.max(1, entries.length)) : size
    const extra = Math.max(0, Math.ceil(expected) - budget.workingBytes)
    this.#request.body = this.#body
    this.#stopListening = this.#pacing.whenGone(() => this.#cancel())
    const isAdmitted = budget.tryAdmit(this)
    if (isAdmitted && !isTruncated && (extra === 0 || budget.tryReserve(this, extra))) {
      this.#stage = 'reading'
      return true
    }
    this.#stage = 'waiting'
    this.#request.result = undefined
    if (isAdmitted) this.#reserve(extra)
    else if (!budget.enqueue(this, () => this.#reserve(extra))) this.#request.fail(tooBusy())
    return false
  }

  respond(result: ReadResponse): void {
    const request = this.#request
    if (this.#stage === 'probing') return request.responder.succeeded(result, request)
    this.#stage = 'sending'
    this.#stallTimer = this.#deps.budget.awaitClient(this)
    this.#pacing.send(result, request, () => this.release())
  }

  release(): void {
    this.#stopListening?.()
    this.#stallTimer?.cancel()
    this.#deps.budget.release(this)
  }

  /** The response has already been handed to the connection, and may stay there while the node has room. */
  evict(): void {
    if (this.#deps.budget.isExceeded) this.#pacing.drop()
    this.release()
  }

  #reserve(bytes: number): void {
    if (bytes === 0) this.#run()
    else this.#deps.budget.grow(this, bytes, () => this.#run())
  }

  #run(): void {
    this.#stage = 'reading'
    // Deferred, because the budget or the replica is in the middle of another read.
    this.#deps.clock.soon(() => this.#deps.attempt(this.#request))
  }

  /** A read that is already running is stopped by the replica. */
  #cancel(): void {
    if (this.#stage === 'waiting') this.#request.fail(tooBusy())
    else this.release()
  }
}
