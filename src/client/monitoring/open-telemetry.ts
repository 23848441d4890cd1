import { InvalidArgumentError } from '../../common/errors.ts'
import type { TraceContext } from '../../wire/exchange/trace-context.ts'
import type { CallHooks, EndedCall, StartedCall } from './hooks.ts'

/**
 * The subset of `@opentelemetry/api` that the client uses. The application passes the module in, so that bundlers and
 * the type checker do not look for it in applications that do not use it.
 */
export interface OpenTelemetryApi {
  readonly trace: {
    getTracer(name: string): {
      startSpan(name: string, options: { kind: number; attributes: OtelAttributes }): OtelSpan
    }
  }
  readonly metrics: { getMeterProvider(): OtelMeterProvider }
}

type OtelAttributes = Record<string, string | number>

interface OtelSpan {
  spanContext(): { traceId: string; spanId: string; traceFlags: number; traceState?: { serialize(): string } }
  setAttributes(attributes: OtelAttributes): unknown
  setStatus(status: { code: number }): unknown
  end(): void
}

interface OtelMeterProvider {
  getMeter(name: string): {
    createHistogram(
      name: string,
      options: object,
    ): { record(value: number, attributes: OtelAttributes): void }
    createCounter(name: string, options: object): { add(value: number, attributes: OtelAttributes): void }
  }
}

const SCOPE = 'balsa-client'
const SPAN_KIND_CLIENT = 2
const STATUS_ERROR = 2
const BUCKETS_SECONDS = [
  0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10,
] as const

/**
 * Returns hooks that record a span and metrics for each call, and propagate the span context to the nodes. They never
 * record keys, values or error messages, which may contain keys.
 *
 * @param api the `@opentelemetry/api` module
 * @throws InvalidArgumentError if `api` is not that module
 */
export function openTelemetry(api: OpenTelemetryApi): CallHooks {
  if (typeof api?.trace?.getTracer !== 'function' || typeof api.metrics?.getMeterProvider !== 'function')
    throw new InvalidArgumentError(
      'openTelemetry requires the @opentelemetry/api module, including trace and metrics',
    )
  const tracer = api.trace.getTracer(SCOPE)
  // The API cannot tell an application that turned propagation off from one that registered no propagator.
  const propagates = !/^(?:[\s,]*(?:none|baggage))+[\s,]*$/i.test(process.env.OTEL_PROPAGATORS ?? '')
  const spans = new Map<StartedCall, OtelSpan>()
  let instruments = instrumentsOf(api.metrics.getMeterProvider())
  return {
    onStart(call) {
      // Renewals run on a timer, so their spans would be added forever to the trace that granted the lease.
      if (call.name === 'renewLeases') return undefined
      const span = tracer.startSpan(call.name, { kind: SPAN_KIND_CLIENT, attributes: startAttributes(call) })
      spans.set(call, span)
      return propagates ? contextOf(span) : undefined
    },
    onEnd(call) {
      const attributes = endAttributes(call)
      const span = spans.get(call)
      spans.delete(call)
      span?.setAttributes({ ...attributes, 'balsa.attempts': call.attempts })
      if (call.error !== undefined) span?.setStatus({ code: STATUS_ERROR })
      span?.end()

      // Unlike a tracer, a meter created before the SDK started remains a no-op.
      const provider = api.metrics.getMeterProvider()
      if (provider !== instruments.provider) instruments = instrumentsOf(provider)
      instruments.duration.record(call.durationMs / 1000, attributes)
      if (call.attempts > 1) instruments.retries.add(call.attempts - 1, attributes)
    },
  }
}

function instrumentsOf(provider: OtelMeterProvider) {
  const meter = provider.getMeter(SCOPE)
  const duration = meter.createHistogram('db.client.operation.duration', {
    description: 'Duration of a call, including all attempts.',
    unit: 's',
    advice: { explicitBucketBoundaries: [...BUCKETS_SECONDS] },
  })
  const retries = meter.createCounter('balsa.client.retries', {
    description: 'Number of retried requests.',
    unit: '{retry}',
  })
  return { provider, duration, retries }
}

function startAttributes({ name }: StartedCall): OtelAttributes {
  return { 'db.system.name': 'balsa', 'db.operation.name': name }
}

function endAttributes(call: EndedCall): OtelAttributes {
  const attributes = startAttributes(call)
  const address = /^\[?(.+?)\]?:(\d+)$/.exec(call.endpoint ?? '')
  if (address !== null) {
    attributes['server.address'] = address[1]!
    attributes['server.port'] = Number(address[2])
  }
  if (call.error !== undefined) attributes['error.type'] = call.outcome
  return attributes
}

/** Bypasses the application's propagator, which may use another format or add baggage. */
function contextOf(span: OtelSpan): TraceContext {
  const { traceId, spanId, traceFlags, traceState } = span.spanContext()
  const flags = traceFlags.toString(16).padStart(2, '0')
  return { traceparent: `00-${traceId}-${spanId}-${flags}`, tracestate: traceState?.serialize() }
}
