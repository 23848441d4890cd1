import type { TracedCaller } from '../../rpc/tracer.ts'
import { type TraceContext, validTrace } from '../../wire/exchange/trace-context.ts'

/**
 * Returns the caller's span, in the formats that OTEL_PROPAGATORS lists. As in a composite propagator, the last one that
 * finds a context wins.
 */
export function parentOf(caller: TracedCaller, propagators: readonly string[]): TraceContext | undefined {
  // Nodes and Balsa's streams have one format, whichever the first node received.
  const headers = caller.forwarded === true ? undefined : caller.traceHeaders
  let parent: TraceContext | undefined
  for (const name of propagators) {
    if (name === 'tracecontext') parent = caller.trace ?? parent
    else if (name === 'b3' || name === 'b3multi')
      parent = (headers === undefined ? caller.trace : b3In(headers)) ?? parent
  }
  return parent
}

/** Both B3 propagators must accept both encodings, and prefer the single header. */
function b3In(headers: NonNullable<TracedCaller['traceHeaders']>): TraceContext | undefined {
  const state = headers.get('x-b3-flags') === '1' ? 'd' : headers.get('x-b3-sampled')
  return (
    fromB3(headers.get('b3')?.split('-') ?? []) ??
    fromB3([headers.get('x-b3-traceid'), headers.get('x-b3-spanid'), state])
  )
}

function fromB3([traceId = '', spanId = '', state = '']: readonly (string | undefined)[]):
  TraceContext | undefined {
  const fullId = traceId.length === 16 ? traceId.padStart(32, '0') : traceId
  const flags = ['1', 'd', 'true'].includes(state) ? '01' : '00'
  return validTrace({ traceparent: `00-${fullId}-${spanId}-${flags}`.toLowerCase() })
}
