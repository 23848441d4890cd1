import type { Clock } from '../clock.ts'
import type { LeaderHint } from '../errors.ts'
import type { LogIndex } from '../raft/types.ts'
import type { AppliedLog } from '../replica/applied-log.ts'
import type { Reply } from '../replica/calls.ts'
import type { Store } from '../replica/store.ts'
import type { Asking } from '../rpc/message-stream.ts'
import type { CallStatus } from '../rpc/trailers.ts'
import { decodeErrorDetail, ERROR_TRAILER, type ErrorDetail } from '../wire/error-detail.ts'
import type { FoundEntries, ReadAnswer } from '../wire/reads.ts'
import type { RangeRest } from '../wire/range.ts'
import type { Codec } from '../wire/codec.ts'
import type { CommandResult } from '../wire/types.ts'
import type { Callers } from './callers.ts'
import type { ForwardedCall, Forwarder } from './forwarder.ts'
import type { TraceContext } from '../wire/trace-context.ts'
import { statusName } from '../rpc/status.ts'
import type { Timing } from '../replica/diagnosis/request-timeline.ts'

/** A client that stays with this node, whoever leads. */
export interface Caller extends Asking {
  /** In milliseconds since 1970. Default: none. */
  readonly deadline?: number
  /** True if another node has forwarded the request. It must not be forwarded again. Default: no. */
  readonly forwarded?: boolean
  /** True if a read should be refused, because the client has many unread answers. Default: no. */
  readonly congested?: boolean
  /** True if the client wants to hear soon if there is no leader, instead of waiting for one. Default: no. */
  readonly needsLeader?: boolean
  /** Calls `run` when the client does not wait any more. */
  whenCancelled?(run: () => void): void
}

/** The ways to the store of this node and to that of the leader. */
export interface Ways {
  readonly store: Store
  readonly applied: Pick<AppliedLog, 'index' | 'whenReached'>
  readonly callers: Pick<Callers, 'userOf' | 'hasToken'>
  readonly forwarder: Pick<Forwarder, 'unary'>
  readonly clock: Clock
}

/**
 * A unary method that the leader answers. Nodes ask the leader with it, whichever API the request came in by, because the nodes of
 * all releases know it.
 */
export interface LeaderMethod<Request, Answer> {
  readonly path: string
  readonly request: Codec<Request>
  readonly response: Codec<Answer>
  /** True if it changes nothing, so that it can be repeated whatever became of it. */
  readonly isRead: boolean
  /** Asks this node. It refuses the request and names the leader, if that is another node. */
  ask(request: Request, reply: RoutedRequest<Request, Answer>, store: Store): void
  /** Returns the error of a write that was applied but did not succeed; undefined if its result is an answer. */
  refusalOf?(result: CommandResult, request: Request): ErrorDetail | undefined
}

/** The id of every request. A reply takes only one answer, so any id will do. */
export const ID = 0

/** A node that has not applied a write this long after the leader answers that it does not know, in milliseconds. */
const LATE_MS = 5000

/** The pause before a request looks for a leader again, in milliseconds. */
const PAUSE_MS = 25

/**
 * A request on its way to the leader. It asks the store of this node, which refuses it if another node leads, and then that node.
 * A forwarded request is not forwarded again. But if the leader has changed before it took the request, this node starts again,
 * once: it may lead itself now.
 *
 * The APIs differ in how the client gets the answer.
 */
export abstract class RoutedRequest<Request, Answer> implements Reply {
  user: string | undefined
  protected readonly method: LeaderMethod<Request, Answer>
  protected readonly request: Request
  readonly caller: Caller
  protected readonly ways: Ways
  /** Until then it waits for a leader if there is none, by the clock of this node. */
  readonly #patientUntil: number
  #tries = 0
  /** The timing of the last call to the leader. */
  #forwarding: Timing | undefined

  /** @param patienceMs the time for which it waits for a leader. Default: none, because the client asks again */
  constructor(
    ways: Ways,
    method: LeaderMethod<Request, Answer>,
    request: Request,
    caller: Caller,
    patienceMs = 0,
  ) {
    this.method = method
    this.request = request
    this.caller = caller
    this.ways = ways
    this.#patientUntil = patienceMs === 0 ? 0 : ways.clock.now() + patienceMs
  }

  /** The request as the leader gets it. */
  protected abstract encoded(): Uint8Array
  /** This node has answered. */
  abstract answered(answer: Answer): void
  /** The leader has answered, which is another node. */
  protected abstract answeredByLeader(response: Uint8Array): void
  /** The leader has refused it, or cannot be reached. */
  protected abstract refusedByLeader(why: CallStatus): void
  protected abstract failed(detail: ErrorDetail): void

  /** Asks the store of this node. */
  ask(): void {
    this.#tries++
    const user = this.ways.callers.userOf(this.caller)
    if (user instanceof Promise) void user.then((known) => this.#askAs(known))
    else this.#askAs(user)
  }

  #askAs(user: string | undefined): void {
    this.user = user
    this.method.ask(this.request, this, this.ways.store)
  }

  get hasToken(): boolean {
    return this.ways.callers.hasToken(this.caller)
  }

  get forwarded(): boolean {
    return this.caller.forwarded ?? false
  }

  get trace(): TraceContext | undefined {
    return this.caller.trace
  }

  get congested(): boolean {
    return this.caller.congested ?? false
  }

  written(_id: number, result: CommandResult): void {
    const refusal = this.method.refusalOf?.(result, this.request)
    if (refusal === undefined) this.answered(result as Answer)
    else this.#fail(refusal)
  }

  found(_id: number, revision: number, entries: FoundEntries, rest?: RangeRest): void {
    this.answered({ revision, entries, rest } satisfies ReadAnswer as Answer)
  }

  refused(_id: number, detail: ErrorDetail): void {
    const { code, leader } = detail
    if (code === 'NOT_LEADER' && leader !== undefined && !this.caller.forwarded) this.#forward(leader)
    else if (!this.asksAgain(detail)) this.#fail(detail)
  }

  #forward(leader: LeaderHint): void {
    const { caller } = this
    const timing = (this.#forwarding = this.ways.store.timeline?.forwarding(
      this.method.path,
      this,
      leader.id,
    ))
    const call: ForwardedCall = {
      path: this.method.path,
      request: this.encoded(),
      deadline: caller.deadline ?? Infinity,
      peerName: caller.peerName,
      authorization: caller.authorization,
      trace: timing?.span?.context() ?? caller.trace,
      // Not a getter: V8 would put it into the old generation, and the whole request with it.
      isCongested: () => this.congested,
      answer: (response, applied) =>
        this.#whenApplied(applied, () => {
          timing?.end()
          this.answeredByLeader(response)
        }),
      fail: (why) => {
        timing?.end(statusName(why.code))
        this.refusedByLeader(why)
      },
      whenCancelled: (run) =>
        caller.whenCancelled?.(() => {
          timing?.end('CANCELLED')
          run()
        }),
    }
    const moved = this.#tries === 1 ? (): void => this.ask() : undefined
    this.ways.forwarder.unary(call, leader, { isRead: this.method.isRead, moved })
  }

  /**
   * Whoever has changed something through this node finds it here: by a stale read, when logging in, in a list. So the answer waits
   * until this node has applied the change, too.
   */
  #whenApplied(upTo: LogIndex, answer: () => void): void {
    const { applied, clock } = this.ways
    if (applied.index >= upTo) {
      answer()
      return
    }
    const cancel = applied.whenReached(upTo, () => {
      timer.cancel()
      answer()
    })
    const timer = clock.after(LATE_MS, () => {
      cancel()
      this.#forwarding?.end('TIMEOUT')
      const message = 'the leader has executed the request, but this node lags behind it: ask another node'
      this.#fail({ code: 'TIMEOUT', message, notExecuted: false, leader: undefined })
    })
  }

  /** If this refusal says that there is no leader, and there is time left, asks again in a moment. Otherwise returns false. */
  protected asksAgain(detail: ErrorDetail): boolean {
    const { clock } = this.ways
    const isOver = this.#patientUntil === 0 || clock.now() >= this.#patientUntil
    if (isOver || (this.caller.deadline ?? Infinity) <= Date.now() || !this.foundNoLeader(detail))
      return false
    clock.after(PAUSE_MS, () => this.ask())
    return true
  }

  /** True if nothing was done, for want of a leader. A refusal with a reason is an answer: there is nothing to wait for. */
  protected foundNoLeader({ code, reason, notExecuted }: ErrorDetail): boolean {
    const isHarmless = notExecuted || this.method.isRead
    return isHarmless && reason === undefined && (code === 'NOT_LEADER' || code === 'UNAVAILABLE')
  }

  #fail(detail: ErrorDetail): void {
    this.ways.store.meter.failed(detail)
    this.failed(detail)
  }
}

/** The detail of a failed call; one without a detail may have been executed. */
export function detailOf({ details, metadata }: CallStatus): ErrorDetail {
  const [trailer] = metadata?.get(ERROR_TRAILER) ?? []
  if (trailer instanceof Buffer) return decodeErrorDetail(trailer)
  return { code: 'OUTCOME_UNKNOWN', message: details, notExecuted: false, leader: undefined }
}
