import type { RequestSpan } from '../replica/diagnosis/tracer.ts'
import type { Pending } from '../replica/pending.ts'
import type { Store } from '../replica/store.ts'
import type { LeaderHint } from '../errors.ts'
import type { Caller } from '../rpc/message-stream.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import type { Holding } from '../wire/fast-writes.ts'
import type { ReadAnswer } from '../wire/reads.ts'
import type { Callers } from './callers.ts'
import type { MethodName } from './request-meter.ts'

/** With methods rather than properties, so that any Method is a `Method<unknown, unknown>`. */
export interface MethodCodec<Message> {
  encode(message: Message): Uint8Array
  decode(bytes: Uint8Array): Message
}

/** Something that a node can be asked. Its unary form is what nodes of all releases understand. */
export interface Method<Body, Result> {
  /** The name in the metrics. Undefined for the methods that administer the cluster. */
  readonly name?: MethodName
  readonly path: string
  readonly request: MethodCodec<Body>
  readonly response: MethodCodec<Result>
  /** A `read` changes nothing, so it can always be repeated. The body of a `command` is a Command. */
  readonly kind: 'read' | 'command' | 'other'
  /** True for a read whose response can hold many values. */
  readonly mayBeLarge?: boolean
  /** Runs the request on this node. If that takes the leader, it fails with NOT_LEADER. */
  execute(request: Request<Body, Result>, node: { store: Store; callers: Pick<Callers, 'hasToken'> }): void
  /** Returns the error of a write that was applied but did not succeed; undefined if its result is a response. */
  errorOf?(result: Result, body: Body): ErrorDetail | undefined
}

/** The part of an API that encodes responses. One object may serve many requests. */
export interface Responder<Result> {
  /** True if a read should be refused, because the client has many unread responses. Default: no. */
  readonly congested?: boolean
  /** The time for which a request waits for a leader, in milliseconds. Default: none, because the client retries. */
  readonly leaderWaitMs?: number
  /** Given for a stream. Its client follows the leader itself, and gets results as they are. A node's also gets the commit index. */
  readonly stream?: 'client' | 'node'
  /** Given if the call is in the method's unary form. Then a unary call forwards it as it is: both ends may know more than this node. */
  readonly call?: { readonly request: Uint8Array; answer(response: Uint8Array): void }
  /** Given if large reads wait for the node's response budget in the router. etcd's API has admitted its own already. */
  readonly pacing?: Pacing<Result>
  succeeded(result: Result, request: Request<unknown, Result>): void
  failed(error: ErrorDetail, id: number): void
  held?(holding: Holding, id: number): void
}

/** Follows a large response to its client. */
export interface Pacing<Result> {
  /** Like `succeeded`. Calls `sent` when the response has left this process, unless the client goes first. */
  send(result: Result, request: Request<unknown, Result>, sent: () => void): void
  /** Calls `run` if the client cancels or disconnects. Returns a function that undoes that. */
  whenGone(run: () => void): () => void
}

/** A read's place in the response budget. */
export interface ReadTurn {
  /** False if the result must be dropped. Then the request runs again in its turn, or fails. */
  isReady(answer: ReadAnswer): boolean
  respond(answer: ReadAnswer): void
  /** The request has ended without `respond`. */
  release(): void
}

/** Takes a request when one attempt at it has ended. */
export interface Completion {
  succeeded<Result>(request: Request<unknown, Result>, result: Result): void
  failed(request: Request, error: ErrorDetail): void
}

/** One request, from whichever API, from its arrival to its response. */
export class Request<Body = unknown, Result = unknown> implements Pending<Result> {
  readonly method: Method<Body, Result>
  body: Body
  readonly caller: Caller
  readonly responder: Responder<Result>
  /** Its number on its stream. */
  readonly id: number
  /** The bytes from which a Command was decoded, if they are in the form of the log. */
  readonly bytes: Uint8Array | undefined
  readonly #completion: Completion

  user: string | undefined
  /** The last entry that was applied when the user was authenticated. */
  authenticatedAt = 0
  attempts = 0
  /** The node to which the current attempt was forwarded. */
  leader: LeaderHint | undefined
  /** The error that the leader has responded with. The leader has counted it. */
  leaderError: ErrorDetail | undefined
  /** The times at which the first and the current attempt began, in milliseconds; 0 while they are not needed. */
  startedAt = 0
  attemptedAt = 0
  confirmedAt = 0
  index = 0
  span: RequestSpan | undefined
  turn: ReadTurn | undefined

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
    this.responder = responder
    this.id = id
    this.bytes = bytes
  }

  get connection(): Caller['connection'] {
    return this.caller.connection
  }

  get congested(): boolean {
    return this.responder.congested === true || this.caller.cancelled === true
  }

  get needsCommitNews(): boolean {
    return this.caller.forwarded === true && this.responder.stream !== 'node'
  }

  succeed(result: Result): void {
    this.#completion.succeeded(this, result)
  }

  fail(error: ErrorDetail): void {
    this.#completion.failed(this, error)
  }

  failAtLeader(error: ErrorDetail): void {
    this.leaderError = error
    this.fail(error)
  }

  held(holding: Holding): void {
    this.responder.held?.(holding, this.id)
  }
}
