import type { CountedCall } from '../rpc/counted-call.ts'
import type { TracedApi, TracedCaller } from '../rpc/tracer.ts'
import type { CallStatus } from '../rpc/trailers.ts'
import type { UnaryCall, UnaryHandler } from '../rpc/unary-call.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import { NO_BYTES } from '../wire/encoding/protobuf.ts'
import type { Admission, CallClass, Ticket } from './admission.ts'
import { internalStatus } from '../rpc/grpc-errors.ts'

export interface UnaryRoute {
  readonly class: CallClass
  readonly handle: UnaryHandler
}

/** The methods of one API, by path. A stream admits each of its requests as it arrives. */
export interface Api<Stream> {
  readonly unary: ReadonlyMap<string, UnaryRoute>
  readonly streams: ReadonlyMap<string, (stream: Stream) => void>
  /** Translates a refusal. */
  statusOf(error: ErrorDetail): CallStatus
}

/** A port's handlers, by method path. */
export interface Handlers<Stream> {
  readonly unary: ReadonlyMap<string, (call: UnaryCall & CountedCall) => void>
  readonly streams: ReadonlyMap<string, (stream: Stream) => void>
}

/** Returns a function that sees the start of each call of a method, or undefined if the method is of no interest. */
export type CallObserver = (
  api: TracedApi,
  path: string,
) => ((call: CountedCall & TracedCaller) => void) | undefined

/**
 * Surrounds the methods of an API with everything that a call passes: first the observers, which so see refused calls
 * too, and then admission.
 */
export function intercept<Stream extends CountedCall & TracedCaller>(
  name: TracedApi,
  api: Api<Stream>,
  admission: Admission,
  observers: readonly CallObserver[],
): Handlers<Stream> {
  const observed = <Call extends CountedCall & TracedCaller>(path: string, handle: (call: Call) => void) => {
    const starts = observers.flatMap((observer) => observer(name, path) ?? [])
    const handleObserved = (call: Call): void => {
      for (const start of starts) start(call)
      handle(call)
    }
    return [path, starts.length === 0 ? handle : handleObserved] as const
  }
  return {
    unary: new Map([...api.unary].map(([path, route]) => observed(path, admitted(route, api, admission)))),
    streams: new Map([...api.streams].map(([path, handle]) => observed(path, handle))),
  }
}

function admitted(
  { class: callClass, handle }: UnaryRoute,
  api: Pick<Api<never>, 'statusOf'>,
  admission: Admission,
): (call: UnaryCall & CountedCall) => void {
  if (callClass === 'probe') return handle
  const proceed = (call: UnaryCall & CountedCall, { account, refusal }: Ticket): void => {
    if (refusal !== undefined) {
      call.request = NO_BYTES
      refusal
        .then((error) => call.fail(api.statusOf(error)))
        .catch((error) => call.fail(internalStatus(error)))
      return
    }
    if (account?.bytes.isLimited) call.onEnd(() => account.bytes.take(call.sentBytes))
    handle(call)
  }
  return (call) => {
    // The router authenticates each attempt at a request, so without limits there is nothing to do here.
    if (!admission.limiter.isActive) return handle(call)
    const ticket = admission.admit(call, callClass, call.request.length)
    if (ticket instanceof Promise)
      ticket.then((resolved) => proceed(call, resolved)).catch((error) => call.fail(internalStatus(error)))
    else proceed(call, ticket)
  }
}
