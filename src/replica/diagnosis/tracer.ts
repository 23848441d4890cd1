import type { TraceContext } from '../../wire/trace-context.ts'

/** Records traces. This is an interface so that a node without tracing never loads OpenTelemetry. */
export interface Tracer {
  /**
   * Starts a request's span, unless the tracing rate limit is reached. A span that is never ended is not exported.
   */
  startSpan(name: string, parent: TraceContext | undefined): RequestSpan | undefined
  /** Flushes the remaining spans. Never rejects. */
  close(): Promise<void>
}

export interface RequestSpan {
  readonly isSampled: boolean
  /** The context to send with the request if it is forwarded. */
  context(): TraceContext | undefined
  /** Adds a finished child span. Times are in milliseconds since the request started. */
  child(name: string, fromMs: number, toMs: number, node?: string): void
  /** @param error the error code, or undefined if the request succeeded */
  end(ms: number, error: string | undefined, attributes: Record<string, string | number | undefined>): void
}
