import { type Clock, timeOfDay, type Timer } from '../common/clock.ts'
import type { Replica } from '../replica/replica.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import type { Request } from './request.ts'
import { STALE_NODE, tooBusy } from '../replica/refusals.ts'
import { type QueuedRequest, RequestQueue, sizeOfRequest } from './request-queue.ts'
import { bufferBytes, type BufferSettings } from '../config/memory-buffers.ts'

/** The `leaderWaitMs` of the APIs. With the two election timeouts that are added, it equals etcd's request timeout. */
export const LEADER_WAIT_MS = 5000

/** A caller that requires a leader is refused after this many election timeouts without one, like a stream in etcd. */
export const NO_LEADER_TIMEOUTS = 3

/** The limit on the wait for the outcome of a write that outlives its call, in milliseconds. */
const MAX_OUTCOME_WAIT_MS = 600_000

/**
 * A stale node holds a request for only this many milliseconds if its client would try another node. etcd's client
 * makes 100 attempts, which must outlast an election even if all nodes are stale.
 */
const STALE_WAIT_MS = 250

/** The delay between attempts while the leader stays the same, in milliseconds. */
const RETRY_DELAY_MS = 25

export interface ResenderDeps {
  readonly replica: Pick<Replica, 'events' | 'isStale' | 'isStopping' | 'status'> & {
    readonly servingGuard: Pick<Replica['servingGuard'], 'refusal'>
  }
  readonly clock: Clock
  readonly electionMs: number
  readonly config: BufferSettings
}

interface ResenderActions {
  attempt(request: Request): void
  giveUp(request: Request, error: ErrorDetail): void
}

interface HeldRequest extends QueuedRequest {
  readonly error: ErrorDetail
}

/** Holds the requests that no leader has executed, and sends them again, in order, for as long as their callers wait. */
export class Resender {
  readonly #deps: ResenderDeps
  readonly #actions: ResenderActions
  readonly #waiting: RequestQueue<HeldRequest>
  /** Infinity while a leader is known. */
  #leaderlessSince: number
  #timer: Timer | undefined

  constructor(deps: ResenderDeps, actions: ResenderActions) {
    const { clock, replica } = deps
    this.#deps = deps
    this.#actions = actions
    this.#waiting = new RequestQueue(bufferBytes('heldRequests', deps.config))
    this.#leaderlessSince = replica.status.leader === undefined ? clock.now() : Infinity
    replica.events.status.observe(({ leader }) => {
      this.#leaderlessSince = leader === undefined ? Math.min(this.#leaderlessSince, clock.now()) : Infinity
      // This runs inside the driver's cycle, which must not be reentered.
      if (leader !== undefined && this.#waiting.length > 0) clock.soon(this.#resend)
    })
  }

  get memoryBytes(): number {
    return this.#waiting.memoryBytes
  }

  /** False once a request must get a response, even if there is no leader or its outcome is unknown. */
  mayWait({ caller, responder, startedAt }: Request): boolean {
    const { clock, electionMs, replica } = this.#deps
    const { deadlineMarginMs = 0, leaderWaitMs = 0 } = responder
    if (leaderWaitMs === 0 || replica.isStopping || caller.cancelled === true) return false
    if ((caller.deadline ?? Infinity) - deadlineMarginMs <= timeOfDay(clock)) return false
    const now = clock.now()
    if (caller.needsLeader === true && now - this.#leaderlessSince >= NO_LEADER_TIMEOUTS * electionMs)
      return false
    return now < startedAt + leaderWaitMs + 2 * electionMs
  }

  /** Like `mayWait`, for a write that may have been executed. */
  mayWaitForOutcome(request: Request): boolean {
    if (!request.outlivesCall) return this.mayWait(request)
    const { clock, replica } = this.#deps
    return !replica.isStopping && clock.now() < request.startedAt + MAX_OUTCOME_WAIT_MS
  }

  /** @param error the outcome of the last attempt, which had no effect */
  add(request: Request, error: ErrorDetail): void {
    const isFinal =
      request.responder.waitsOnlyForLeader === true &&
      (error.diagnosis !== undefined || this.#deps.replica.servingGuard.refusal !== undefined)
    if (isFinal || !this.mayWait(request)) return this.#actions.giveUp(request, error)
    if (this.#waiting.isFull) return this.#actions.giveUp(request, tooBusy())
    this.#hold({ request, error, bytes: sizeOfRequest(request) })
  }

  #shouldMove({ caller, startedAt }: Request): boolean {
    const { clock, replica } = this.#deps
    return caller.triesOtherNodes === true && replica.isStale && clock.now() - startedAt >= STALE_WAIT_MS
  }

  #hold(held: HeldRequest): void {
    this.#waiting.push(held)
    this.#timer ??= this.#deps.clock.after(RETRY_DELAY_MS, this.#resend)
  }

  readonly #resend = (): void => {
    this.#timer?.cancel()
    this.#timer = undefined
    const hasLeader = this.#deps.replica.status.leader !== undefined
    for (const held of this.#waiting.takeAll()) {
      const { error, request } = held
      try {
        if (!this.mayWait(request)) this.#actions.giveUp(request, error)
        else if (this.#shouldMove(request)) this.#actions.giveUp(request, STALE_NODE)
        // A stale read needs no leader, only a node that has begun to serve.
        else if (hasLeader || request.method.kind === 'read') this.#actions.attempt(request)
        else this.#hold(held)
      } catch (unexpected) {
        request.abort(unexpected)
      }
    }
  }
}
