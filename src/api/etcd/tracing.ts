import type { EtcdStream } from './calls.ts'
import type { EtcdServices } from './services.ts'
import { traceIn } from '../../rpc/caller-headers.ts'
import { type TracedApi, type Tracer, unsampledSpan } from '../../rpc/tracer.ts'
import type { UnaryHandler } from '../../rpc/unary-call.ts'
import { onCallEnd, onStreamEnd } from './call-ends.ts'

/** These can stay open for days, and their traces would grow all that time. */
const ENDLESS_STREAMS: ReadonlySet<string> = new Set([
  '/etcdserverpb.Watch/Watch',
  '/etcdserverpb.Lease/LeaseKeepAlive',
  '/v3electionpb.Election/Observe',
])

/**
 * Returns the same services, with a span for each call that has etcd's method and status. The request observer knows
 * neither: it adds the stages of the requests that the call makes.
 */
export function traceEtcd(services: EtcdServices, api: TracedApi, tracer: Tracer | undefined): EtcdServices {
  if (tracer === undefined) return services
  const unary =
    (path: string, handle: UnaryHandler): UnaryHandler =>
    (call) => {
      const span = tracer.startSpan(api, path.slice(1), call)
      if (span.isSampled) onCallEnd(call, (code) => span.end(code))
      handle(Object.assign(call, { span }))
    }
  const streaming =
    (path: string, handle: (stream: EtcdStream) => void) =>
    (stream: EtcdStream): void => {
      const { headers } = stream.context
      const span = ENDLESS_STREAMS.has(path)
        ? unsampledSpan()
        : tracer.startSpan(api, path.slice(1), {
            traceHeaders: headers,
            trace: traceIn(headers),
            address: stream.address,
          })
      if (span.isSampled) onStreamEnd(stream, (code) => span.end(code))
      handle(Object.assign(stream, { span }))
    }
  return {
    ...services,
    unary: new Map([...services.unary].map(([path, handle]) => [path, unary(path, handle)])),
    streams: new Map([...services.streams].map(([path, handle]) => [path, streaming(path, handle)])),
  }
}
