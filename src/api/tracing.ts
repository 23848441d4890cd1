import type { CallObserver } from '../requests/interceptors.ts'
import { traceIn } from '../rpc/caller-headers.ts'
import { type Tracer, unsampledSpan } from '../rpc/tracer.ts'
import { LOCKS_PATH } from '../wire/unary/locks.ts'

/** These can stay open for days, and their traces would grow all that time. */
const ENDLESS_STREAMS: ReadonlySet<string> = new Set([
  '/etcdserverpb.Watch/Watch',
  '/etcdserverpb.Lease/LeaseKeepAlive',
  '/v3electionpb.Election/Observe',
])

/**
 * Gives each call of the etcd API and the Locks service a span with its method and status. The request observer knows
 * neither: it adds the stages of the requests that the call makes.
 */
export function callSpans(tracer: Tracer): CallObserver {
  return (api, path) => {
    if (api === 'balsa' && !path.startsWith(LOCKS_PATH)) return undefined
    if (ENDLESS_STREAMS.has(path)) return (call) => void (call.span = unsampledSpan())
    return (call) => {
      const { address, traceHeaders, trace = traceHeaders && traceIn(traceHeaders) } = call
      const span = (call.span = tracer.startSpan(api, path.slice(1), { address, trace, traceHeaders }))
      if (span.isSampled) call.onEnd((code) => span.end(code))
    }
  }
}
