import { converted, message, type MessageType, string } from '../encoding/codec.ts'

/** The span that a request belongs to, as the two W3C Trace Context headers. */
export interface TraceContext {
  readonly traceparent: string
  readonly tracestate?: string | undefined
}

/** Version, trace id, span id and flags. An all-zero id means that nothing is traced. */
const TRACEPARENT = /^00-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}$/
const TRACESTATE = /^[ -~]{1,512}$/

/** Returns the valid part of a context, if any. The rest is dropped, because tracing must never fail a request. */
export function validTrace(value: unknown): TraceContext | undefined {
  const { traceparent, tracestate } = Object(value) as Record<string, unknown>
  if (typeof traceparent !== 'string' || !TRACEPARENT.test(traceparent)) return undefined
  const hasState = typeof tracestate === 'string' && TRACESTATE.test(tracestate)
  return hasState ? { traceparent, tracestate } : { traceparent }
}

/** Decodes to undefined if the context is not valid. */
export const traceContext: MessageType<TraceContext | undefined> = converted(
  message<TraceContext>({ traceparent: [1, string], tracestate: [2, string] }),
  (trace) => trace!,
  validTrace,
)
