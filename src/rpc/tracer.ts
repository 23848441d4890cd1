import type { TraceContext } from '../wire/exchange/trace-context.ts'

/** Records traces. This is an interface so that a node without tracing never loads OpenTelemetry. */
export interface Tracer {
  /**
   * Starts a server span. A span that is never ended is not exported.
   *
   * @param method `service/method`
   */
  startSpan(api: TracedApi, method: string, caller: TracedCaller): Span
  /** Flushes the remaining spans. Never rejects. */
  close(): Promise<void>
}

export type TracedApi = 'balsa' | 'etcd' | 'etcd-json' | 'console'

/** The part of a `Caller` that traces use. */
export interface TracedCaller {
  /** The caller's span in W3C form, from headers or from a frame of Balsa's own streams. */
  readonly trace?: TraceContext | undefined
  /** The call's headers, which may have a context in another format. */
  readonly traceHeaders?: { get(name: string): string | undefined } | undefined
  readonly address?: string | undefined
  readonly forwarded?: boolean
}

export interface Span {
  readonly isSampled: boolean
  /** Undefined unless the span is sampled. */
  readonly traceId: string | undefined
  /** The context to send with a request that is forwarded. */
  context(): TraceContext | undefined
  /**
   * Returns a view of this span for one of the requests that the call makes. Its times start now, and ending it does
   * not end the call.
   */
  forRequest(): Span
  /** Adds a finished child span. Times are in milliseconds since the start. */
  child(name: string, fromMs: number, toMs: number, node?: string): void
  /** @param code the gRPC status code */
  end(code: number, attributes?: Record<string, string | number | undefined>): void
}

/** A span that records nothing, and passes `context` on to the leader. */
export function unsampledSpan(context?: TraceContext): Span {
  const span: Span = {
    isSampled: false,
    traceId: undefined,
    context: () => context,
    forRequest: () => span,
    child() {},
    end() {},
  }
  return span
}
