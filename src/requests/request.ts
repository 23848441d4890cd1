import type { Pending } from '../replica/pending.ts'
import type { Store } from '../replica/store.ts'
import type { LeaderHint } from '../common/errors.ts'
import type { ClientAccount } from '../rpc/client-accounts.ts'
import type { Caller } from '../rpc/message-stream.ts'
import type { Span } from '../rpc/tracer.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import type { Holding } from '../wire/exchange/fast-writes.ts'
import type { ReadResponse } from '../wire/keys/reads.ts'
import type { TraceContext } from '../wire/exchange/trace-context.ts'
import type { Callers } from './callers.ts'
import type { MethodName } from './request-meter.ts'
import type { CallClass } from './admission.ts'
import type { ClientRequest } from '../wire/exchange/frames.ts'
import type { CallerIdentity } from '../kv/access/identity.ts'
import type { Replica } from '../replica/replica.ts'
import type { WriteTag } from '../wire/log/write-tag.ts'

/** Declared with methods rather than properties, so that any Method is assignable to `Method<unknown, unknown>`. */
export interface MethodCodec<Message> {
  encode(message: Message): Uint8Array
  decode(bytes: Uint8Array): Message
}

/** An RPC method of a node. Nodes of all releases understand its unary form. */
export interface Method<Body, Result> {
  /** The name used in metrics. Undefined for cluster administration methods. */
  readonly name?: MethodName
  readonly path: string
  readonly request: MethodCodec<Body>
  readonly response: MethodCodec<Result>
  /**
   * A `read` changes nothing, so it can always be retried. A `command` or a `session` change is one log entry, and
   * responds with that entry's result. The body of a `command` is a Command.
   */
  readonly kind: 'read' | 'command' | 'session' | 'other'
  readonly class: CallClass
  /** True for a read whose response can hold many values. */
  readonly mayBeLarge?: boolean
  /**
   * Runs the request on this node. Fails it with NOT_LEADER if it requires the leader and this node is not. Throwing or
   * rejecting aborts the request.
   */
  execute(
    request: Request<Body, Result>,
    node: {
      store: Store
      callers: Pick<Callers, 'hasToken'>
      replica: Pick<Replica, 'leaderHint' | 'machine' | 'status' | 'wallClock'>
    },
  ): Promise<void> | void
  /**
   * Returns the error for a write that was applied but did not succeed, or undefined if its result is a normal
   * response.
   */
  errorOf?(result: Result, body: Body): ErrorDetail | undefined
}

/** The part of an API that encodes responses. One object may serve many requests. */
export interface Responder<Result> {
  /** True if a read should be refused, because the client has many unread responses. Default: no. */
  readonly congested?: boolean
  /**
   * The time for which a request waits for a leader and is resent, in milliseconds beyond two election timeouts. With
   * 0, the default, it does not wait at all, because the client retries.
   */
  readonly leaderWaitMs?: number
  /** That wait ends this many milliseconds before the caller's deadline, so that the refusal reaches it. Default: 0. */
  readonly deadlineMarginMs?: number
  /**
   * True if a refusal that no election would cure is reported immediately, as when this node does not serve or another
   * runs an older release. By default the request waits for that too, because etcd's clients expect no such errors.
   */
  readonly waitsOnlyForLeader?: boolean
  /**
   * Set for streams, whose clients track the leader themselves and receive results unchanged. A node's stream also
   * receives the commit index.
   */
  readonly stream?: 'client' | 'node'
  /**
   * Set if the call uses the method's unary form. It is then forwarded verbatim, since both ends may know fields that
   * this node does not.
   */
  readonly call?: { readonly request: Uint8Array; respond(response: Uint8Array): void }
  /** Set if large reads must wait in the router for the node's response budget. The etcd API does that itself. */
  readonly pacing?: Pacing<Result>
  succeeded(result: Result, request: Request<unknown, Result>): void
  failed(error: ErrorDetail, id: number): void
  held?(holding: Holding, id: number): void
  /** Ends the call after an unexpected error, which has been reported. Default: it fails with INTERNAL_ERROR. */
  aborted?(): void
}

/** Tracks the delivery of a large response to its client. */
export interface Pacing<Result> {
  /** Like `succeeded`. Calls `sent` once the response has left this process, unless the client disconnects first. */
  send(result: Result, request: Request<unknown, Result>, sent: () => void): void
  /** Discards a response that the client is not reading, along with its stream. */
  drop(): void
  /** Calls `run` if the client cancels or disconnects. Returns an unsubscribe function. */
  whenGone(run: () => void): () => void
}

/** A read's slot in the response budget. */
export interface BudgetSlot {
  /** False if the result must be discarded. The request then either runs again when admitted, or fails. */
  isReady(result: ReadResponse): boolean
  respond(result: ReadResponse): void
  /** Call if the request ends without `respond`. */
  release(): void
}

/** Receives the outcome of each attempt at a request. */
export interface Completion {
  succeeded<Result>(request: Request<unknown, Result>, result: Result): void
  failed(request: Request, error: ErrorDetail): void
  aborted(request: Request, error: unknown): void
}

/** Sees every request. */
export interface RequestListener {
  attempted(request: Request): void
  finished(request: Request, error?: ErrorDetail): void
  /** A call failed before it became a request, or was aborted. */
  rejected(error: ErrorDetail): void
  /** These requests pass through this node on their way to the leader. */
  relayed(requests: readonly ClientRequest[], account: ClientAccount): void
}

/** A single request from any API, from arrival to response. */
export class Request<Body = unknown, Result = unknown> implements Pending<Result> {
  readonly method: Method<Body, Result>
  body: Body
  readonly caller: Caller
  readonly account: ClientAccount | undefined
  readonly needsLogin: boolean
  readonly tag: WriteTag | undefined
  readonly responder: Responder<Result>
  /** The request's id within its stream. */
  readonly id: number
  /** The bytes that a Command was decoded from, if they are in the log's format. */
  readonly bytes: Uint8Array | undefined
  readonly #completion: Completion

  user: CallerIdentity
  /** The applied index at the time the user was authenticated. */
  authenticatedAt = 0
  attempts = 0
  /** True once an unexpected error has ended it. The store may still deliver an outcome, which is ignored. */
  isAborted = false
  /** The node that the current attempt was forwarded to. */
  leader: LeaderHint | undefined
  /** The error returned by the leader, which has already counted it. */
  leaderError: ErrorDetail | undefined
  /** Set if the outcome of a write's last attempt came from this node's log, and not from the leader. */
  outcomeInLog: 'applied' | 'lost' | undefined
  /** When the first and the current attempt started, in milliseconds, or 0 while not needed. */
  startedAt = 0
  attemptedAt = 0
  confirmedAt = 0
  index = 0
  span: Span | undefined
  budgetSlot: BudgetSlot | undefined
  /** Undefined if it failed, or if the leader's response was passed on without decoding. */
  result: Result | undefined

  constructor(
    completion: Completion,
    method: Method<Body, Result>,
    body: Body,
    caller: Caller,
    responder: Responder<Result>,
    id: number,
    bytes: Uint8Array | undefined,
  ) {
    this.#completion = completion
    this.method = method
    this.body = body
    this.caller = caller
    this.account = caller.account
    // Like `needsLogin()`, which would be one more call for each request.
    this.needsLogin = caller.needsLogin === true || caller.account?.needsLogin === true
    this.tag = caller.tag
    this.responder = responder
    this.id = id
    this.bytes = bytes
  }

  get connection(): Caller['connection'] {
    return this.caller.connection
  }

  get address(): string | undefined {
    return this.caller.address
  }

  /** The context to forward. A node that does not trace passes on the caller's. */
  get trace(): TraceContext | undefined {
    return this.span === undefined ? this.caller.trace : this.span.context()
  }

  get congested(): boolean {
    return this.responder.congested === true || this.caller.cancelled === true
  }

  /** True for a canceled write whose outcome is still needed. It is never sent again. */
  get outlivesCall(): boolean {
    const { cancelled, needsOutcome } = this.caller
    return cancelled === true && needsOutcome === true && this.method.kind !== 'read'
  }

  get needsCommitNotice(): boolean {
    return this.caller.forwarded === true && this.responder.stream !== 'node'
  }

  /** Neither this nor `fail` throws, because the driver calls them, and would stop the node. */
  succeed(result: Result): void {
    this.result = result
    try {
      if (!this.isAborted) this.#completion.succeeded(this, result)
    } catch (error) {
      this.abort(error)
    }
  }

  fail(detail: ErrorDetail): void {
    try {
      if (!this.isAborted) this.#completion.failed(this, detail)
    } catch (error) {
      this.abort(error)
    }
  }

  /** Ends the request because of an unexpected error. */
  abort(error: unknown): void {
    this.#completion.aborted(this, error)
  }

  held(holding: Holding): void {
    try {
      if (!this.isAborted) this.responder.held?.(holding, this.id)
    } catch (error) {
      this.abort(error)
    }
  }
}
