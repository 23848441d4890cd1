import type { AppliedLog } from '../../replica/applied-log.ts'
import { tooBusy } from '../../replica/refusals.ts'
import { grpcError, internalStatus } from '../../rpc/grpc-errors.ts'
import { encodeHeaders } from '../../rpc/http2/hpack.ts'
import type { UnaryCall } from '../../rpc/unary-call.ts'
import { undecodable, type ErrorDetail } from '../../wire/errors/error-detail.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { APPLIED_TRAILER } from '../../requests/forwarder.ts'
import type { Method, Pacing, Request, Responder } from '../../requests/request.ts'
import type { Router } from '../../requests/router.ts'
import type { UnaryRoute } from '../../requests/interceptors.ts'
import { LEADER_WAIT_MS } from '../../requests/resender.ts'
import type { Command } from '../../wire/types.ts'

type Applied = Pick<AppliedLog, 'index'>

/** Returns the routes of unary methods, keyed by path. */
export function unaryRoutes(
  router: Router,
  applied: Applied,
  methods: readonly Method<unknown, unknown>[],
): ReadonlyMap<string, UnaryRoute> {
  const handlerOf = (method: Method<unknown, unknown>) => (call: UnaryCall) => {
    let body: unknown
    try {
      body = method.request.decode(call.request)
    } catch (error) {
      if (!(error instanceof WireError)) throw error
      const detail = undecodable(error)
      router.observer.rejected(detail)
      return call.fail(grpcError(detail))
    }
    // A node waits on behalf of its own clients, and the library retries administrative calls itself.
    const leaderWaitMs = call.forwarded || method.name === undefined ? 0 : LEADER_WAIT_MS
    // Opening a session twice is harmless, because the unused one expires.
    const isRepeatable = method.kind === 'command' ? (body as Command).session !== 0 : method.kind !== 'other'
    router.submit(method, body, call, new UnaryResponder(call, applied, leaderWaitMs, isRepeatable))
  }
  return new Map(methods.map((method) => [method.path, { class: method.class, handle: handlerOf(method) }]))
}

class UnaryResponder implements Responder<unknown>, Pacing<unknown> {
  readonly call: UnaryCall
  readonly leaderWaitMs: number
  /** A refusal tells the client that nothing was executed, which an expired deadline does not. */
  readonly deadlineMarginMs = 100
  readonly waitsOnlyForLeader = true
  readonly #applied: Applied
  /** True if the client may send the call again even though it was executed. */
  readonly #isRepeatable: boolean

  constructor(call: UnaryCall, applied: Applied, leaderWaitMs: number, isRepeatable: boolean) {
    this.call = call
    this.leaderWaitMs = leaderWaitMs
    this.#applied = applied
    this.#isRepeatable = isRepeatable
  }

  get congested(): boolean {
    return this.call.congested
  }

  get pacing(): Pacing<unknown> {
    return this
  }

  send(result: unknown, { method }: Request, sent: () => void): void {
    const response = method.response.encode(result)
    const body = this.call.respondInSlices?.(response.length)
    const end = (): void => {
      if (body === undefined) this.call.respond(response)
      else body.end()
      sent()
    }
    const drained = body?.write(response)
    if (drained === undefined) end()
    else drained.then(end).catch((error) => this.call.fail(internalStatus(error)))
  }

  drop(): void {
    this.failed(tooBusy())
  }

  whenGone(run: () => void): () => void {
    let isListening = true
    this.call.onCancel(() => isListening && run())
    return () => void (isListening = false)
  }

  succeeded(result: unknown, { index, method }: Request): void {
    const response = method.response.encode(result)
    if (!this.call.forwarded || index === 0) return this.call.respond(response)
    // The node that forwarded a write waits until it has applied the write too.
    const trailers = encodeHeaders([
      ['grpc-status', '0'],
      [APPLIED_TRAILER, String(this.#applied.index)],
    ])
    this.call.respond(response, trailers)
  }

  failed(error: ErrorDetail): void {
    const failure = grpcError(error)
    this.call.fail(error.notExecuted || this.#isRepeatable ? failure : { ...failure, forbidsRetry: true })
  }
}
