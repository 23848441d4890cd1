import type { TraceContext } from '../../wire/trace-context.ts'

/** Records traces. It is an interface so that a node without tracing never loads OpenTelemetry. */
export interface Tracer {
  /** Begins the span of a request, unless too many are traced. A span that is never ended is not exported. */
  begin(name: string, parent: TraceContext | undefined): RequestSpan | undefined
  /** Sends the last spans. Never rejects. */
  close(): Promise<void>
}

export interface RequestSpan {
  readonly isSampled: boolean
  /** The context to send with the request if it is forwarded. */
  context(): TraceContext | undefined
  /** Adds a finished child span. Times are in milliseconds since the request began. */
  child(name: string, fromMs: number, toMs: number, node?: string): void
  /** @param error the code of the error; undefined if the request has succeeded */
  end(ms: number, error: string | undefined, attributes: Record<string, string | number | undefined>): void
}
