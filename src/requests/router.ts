import type { Clock } from '../common/clock.ts'
import type { LeaderHint } from '../common/errors.ts'
import type { Replica } from '../replica/replica.ts'
import type { Caller } from '../rpc/message-stream.ts'
import type { ResponseBudget } from '../rpc/response-budget.ts'
import { type ErrorDetail, INTERNAL_ERROR } from '../wire/errors/error-detail.ts'
import type { ReadResponse, ReadRequest } from '../wire/keys/reads.ts'
import type { Callers } from './callers.ts'
import { Forwarder, type ForwarderDeps } from './forwarder.ts'
import { LargeRead, type LargeReadDeps } from './large-read.ts'
import { type Completion, type Method, Request, type Responder, type RequestListener } from './request.ts'
import { type CallerIdentity, UNTRUSTED } from '../kv/access/identity.ts'
import { type ErrorHandler, rethrow } from '../common/error-handler.ts'
import { notApplied, STALE_NODE, tooBusy } from '../replica/refusals.ts'
import { TakeoverQueue } from './takeover-queue.ts'
import { OutcomeTracker, type OutcomeTrackerDeps } from './outcome-tracker.ts'
import { Resender, type ResenderDeps } from './resender.ts'

export interface RouterDeps extends ForwarderDeps, OutcomeTrackerDeps, ResenderDeps {
  readonly replica: ForwarderDeps['replica'] &
    OutcomeTrackerDeps['replica'] &
    ResenderDeps['replica'] &
    Pick<Replica, 'machine' | 'staleness' | 'wallClock' | 'store'>
  readonly channels: ForwarderDeps['channels'] & OutcomeTrackerDeps['channels']
  readonly callers: Pick<Callers, 'userOf' | 'hasToken'>
  readonly observer: RequestListener
  readonly clock: Clock
  /** The node's memory budget for large responses. Default: large reads do not wait. */
  readonly budget?: ResponseBudget
  readonly onError?: ErrorHandler | undefined
}

/**
 * Handles requests from all APIs: authenticates each one, runs it locally or forwards it to the leader, and responds.
 *
 * A request forwarded by another node is never forwarded again, so it cannot loop. A write is retried only if it was
 * definitely not executed, which the `OutcomeTracker` finds out if the leader fails.
 */
export class Router implements Completion {
  readonly observer: RequestListener
  readonly #deps: RouterDeps
  readonly #node: Parameters<Method<unknown, unknown>['execute']>[1]
  readonly #resender: Resender
  readonly #outcomes: OutcomeTracker
  readonly #forwarder: Forwarder
  readonly #largeReads: LargeReadDeps | undefined
  readonly #takeover: TakeoverQueue

  constructor(deps: RouterDeps) {
    this.observer = deps.observer
    this.#deps = deps
    this.#node = {
      store: deps.replica.store,
      callers: deps.callers,
      replica: deps.replica,
    }
    this.#resender = new Resender(deps, {
      attempt: (request) => this.#attempt(request),
      giveUp: (request, error) => this.#finish(request, error),
    })
    this.#outcomes = new OutcomeTracker(deps, (request) => this.#resender.mayWaitForOutcome(request))
    this.#forwarder = new Forwarder(deps, this.#outcomes, (request) => {
      request.budgetSlot?.release()
      deps.observer.finished(request)
    })
    this.#takeover = new TakeoverQueue(deps, (request) => this.#attempt(request))
    const { budget, clock } = deps
    this.#largeReads = budget && { budget, clock, attempt: (request) => this.#attempt(request) }
  }

  /** The requests that wait here, and those that wait for another node. */
  get memoryUse(): Readonly<Record<'heldBytes' | 'forwardedBytes' | 'unsentBytes', number>> {
    return {
      heldBytes: this.#resender.memoryBytes + this.#takeover.memoryBytes,
      forwardedBytes: this.#outcomes.bytes,
      unsentBytes: this.#forwarder.unsentBytes,
    }
  }

  /** `responder` is called once, possibly before this returns. For `id` and `bytes`, see `Request`. */
  submit<Body, Result>(
    method: Method<Body, Result>,
    body: Body,
    caller: Caller,
    responder: Responder<Result>,
    id = 0,
    bytes?: Uint8Array,
  ): void {
    const request: Request = new Request(this, method, body, caller, responder, id, bytes)
    if (method.mayBeLarge === true) this.#pace(request)
    this.#attempt(request)
  }

  /** Makes a read wait for the response budget if it turns out to be large. */
  #pace(request: Request): void {
    const read = request as Request<ReadRequest, ReadResponse>
    const { pacing } = read.responder
    if (pacing !== undefined && this.#largeReads !== undefined)
      read.budgetSlot ??= new LargeRead(this.#largeReads, read, pacing)
  }

  #attempt(request: Request): void {
    const { callers, replica } = this.#deps
    if (request.caller.authorization !== undefined || request.caller.peerName !== undefined)
      request.authenticatedAt = replica.applied.index
    try {
      if (request.caller.authorization !== undefined && this.#takeover.mustWait(request))
        return this.#defer(request)
      const user = callers.userOf(request.caller)
      const running =
        user instanceof Promise
          ? user.then((known) =>
              this.#takeover.mustWait(request) ? this.#defer(request) : this.#route(request, known),
            )
          : this.#route(request, user)
      if (running instanceof Promise) running.catch((error) => request.abort(error))
    } catch (error) {
      request.abort(error)
    }
  }

  #defer(request: Request): void {
    if (!this.#takeover.isFull) return this.#takeover.add(request)
    this.observer.attempted(request)
    this.#finish(request, tooBusy())
  }

  #route(request: Request, user: CallerIdentity): Promise<void> | void {
    const { observer, replica } = this.#deps
    // The caller may have given up while the write waited for a password check or a takeover.
    if (request.attempts > 0 && request.method.kind !== 'read' && request.caller.cancelled === true)
      return this.#finish(request, notApplied())
    request.user = user
    observer.attempted(request)
    if (request.needsLogin && !replica.machine.accessControl.enabled) return this.#finish(request, UNTRUSTED)
    request.leader = undefined
    request.outcomeInLog = undefined
    request.index = 0
    request.attempts++
    const { role, transferring } = replica.status
    // A command goes straight to the leader, before it is encoded. During a leadership transfer, it waits here
    // instead.
    const isRemote = role !== 'leader' && !transferring && request.method.kind === 'command'
    const leader = isRemote && mayForward(request) ? replica.leaderHint() : undefined
    if (leader === undefined) return request.method.execute(request, this.#node)
    // This node would not see the write applied, and could only report an unknown outcome.
    if (replica.isStale && replica.staleness !== 'recovering' && request.caller.isNode !== true)
      return this.#finish(request, STALE_NODE)
    this.#forward(request, leader)
  }

  #forward(request: Request, leader: LeaderHint): void {
    request.leader = leader
    const attempt = this.#outcomes.begin(request, leader)
    if (attempt === undefined) request.fail(notApplied())
    else this.#forwarder.forward(attempt, leader.id)
  }

  succeeded<Result>(request: Request<unknown, Result>, result: Result): void {
    if (request.method.name === 'Get' && this.#deps.budget?.isTight === true) this.#pace(request)
    const { method, responder, budgetSlot } = request
    if (method.kind === 'read' && request.needsLogin && !this.#deps.replica.machine.accessControl.enabled)
      return this.#finish(request, UNTRUSTED)
    if (method.kind === 'read' && this.#hasUserChanged(request)) return this.#attempt(request)
    const error = responder.stream === undefined ? method.errorOf?.(result, request.body) : undefined
    if (error !== undefined) return this.#finish(request, error)
    if (budgetSlot?.isReady(result as ReadResponse) === false) return
    // The caller need not wait for the telemetry, but a request's span must end before that of its call.
    const isTraced = request.span !== undefined
    if (isTraced) this.observer.finished(request)
    if (budgetSlot === undefined) responder.succeeded(result, request)
    else budgetSlot.respond(result as ReadResponse)
    if (!isTraced) this.observer.finished(request)
  }

  failed(request: Request, error: ErrorDetail): void {
    const { leader: forwardedTo, method } = request
    const { code, leader, notExecuted } = error
    const isInDoubt = request.index > 0 && code === 'UNAVAILABLE' && !notExecuted && error !== INTERNAL_ERROR
    if (isInDoubt && this.#resender.mayWaitForOutcome(request)) return this.#outcomes.deposed(request, error)
    if (request.caller.cancelled === true && method.kind !== 'read') return this.#finish(request, error)
    if (forwardedTo === undefined && code === 'NOT_LEADER' && leader !== undefined && mayForward(request))
      return this.#forward(request, leader)
    // The leader changed before it accepted the request. This node may be the leader now.
    const leaderChanged = forwardedTo !== undefined && notExecuted && (leader?.term ?? 0) > forwardedTo.term
    if (leaderChanged && request.attempts === 1) return this.#attempt(request)
    if (method.kind === 'read' && this.#hasUserChanged(request)) return this.#attempt(request)
    if (error === INTERNAL_ERROR) return this.#finish(request, error)
    if (!isNoLeaderError(error, method.kind === 'read')) return this.#finish(request, error)
    request.caller.account?.markUnserved()
    this.#resender.add(request, error)
  }

  aborted(request: Request, error: unknown): void {
    const { onError = rethrow } = this.#deps
    onError(error)
    if (request.isAborted) return
    request.isAborted = true
    const { budgetSlot, id, responder } = request
    try {
      budgetSlot?.release()
      if (responder.aborted === undefined) responder.failed(INTERNAL_ERROR, id)
      else responder.aborted()
      // Not `finished`, which may have run already, or have thrown this very error.
      this.observer.rejected(INTERNAL_ERROR)
    } catch (another) {
      onError(another)
    }
  }

  #finish(request: Request, error: ErrorDetail): void {
    request.budgetSlot?.release()
    this.observer.finished(request, error)
    request.responder.failed(error, request.id)
  }

  /**
   * True if a read was authenticated against an older state than it was served from, and authentication would now
   * give a different result. A lagging node may have accepted a revoked password, or rejected a new one.
   */
  #hasUserChanged({ caller, authenticatedAt, confirmedAt, leader, user }: Request): boolean {
    const { callers, replica } = this.#deps
    if (confirmedAt === 0 || leader !== undefined) return false
    if (caller.authorization === undefined && caller.peerName === undefined) return false
    return replica.applied.index !== authenticatedAt && callers.userOf(caller) !== user
  }
}

function mayForward({ caller, responder }: Request): boolean {
  return caller.forwarded !== true && responder.stream === undefined
}

/**
 * True if nothing was done because there is no leader. An error with a reason is final, so there is no point in
 * waiting.
 */
export function isNoLeaderError({ code, reason, notExecuted }: ErrorDetail, isRead: boolean): boolean {
  return (notExecuted || isRead) && reason === undefined && (code === 'NOT_LEADER' || code === 'UNAVAILABLE')
}
