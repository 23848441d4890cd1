// The build bundles the OpenTelemetry packages into this file. They are not installed in production, so no other file
// may import them.
import * as otel from '@opentelemetry/api'
import { W3CTraceContextPropagator } from '@opentelemetry/core'
import {
  defaultResource,
  detectResources,
  envDetector,
  resourceFromAttributes,
} from '@opentelemetry/resources'
import { BasicTracerProvider, BatchSpanProcessor, type SpanExporter } from '@opentelemetry/sdk-trace-base'
import type { Logger } from 'pino'
import { waitAtMost, systemClock } from '../clock.ts'
import type { RequestSpan, Tracer } from '../replica/diagnosis/tracer.ts'
import { throttle } from '../transport/throttle.ts'
import { type TraceContext, validTrace } from '../wire/trace-context.ts'

/** The exporters by the names of their protocols. */
export const EXPORTERS = Object.freeze({
  'http/protobuf': () => import('@opentelemetry/exporter-trace-otlp-proto'),
  'http/json': () => import('@opentelemetry/exporter-trace-otlp-http'),
  grpc: () => import('@opentelemetry/exporter-trace-otlp-grpc'),
})

/** How long a stopping node waits for the collector to accept the last spans, in milliseconds. */
const FLUSH_MS = 2000

/** The minimum time between warnings about the collector, in milliseconds. */
const WARN_EVERY_MS = 60_000

/** The maximum number of requests traced per second. The spans of a burst would otherwise delay heartbeats. */
const MAX_TRACED_PER_SECOND = 50

/**
 * Records spans with the OpenTelemetry SDK. Registers nothing globally, because the node may be embedded in another
 * program.
 */
export class OpenTelemetryTracer implements Tracer {
  readonly #provider: BasicTracerProvider
  readonly #tracer: otel.Tracer
  readonly #propagator = new W3CTraceContextPropagator()
  /**
   * Requests traced in the current second. Those with a trace context are counted separately, so that others cannot
   * crowd them out.
   */
  #traced = { second: 0, roots: 0, children: 0 }

  constructor(exporter: SpanExporter, { id, version }: { id: string; version: string }, logger: Logger) {
    const service = { 'service.name': 'balsa', 'service.version': version, 'service.instance.id': id }
    this.#provider = new BasicTracerProvider({
      resource: defaultResource()
        .merge(resourceFromAttributes(service))
        .merge(detectResources({ detectors: [envDetector] })),
      spanProcessors: [new BatchSpanProcessor(withWarnings(exporter, logger))],
    })
    this.#tracer = this.#provider.getTracer('balsa', version)
  }

  startSpan(name: string, parent: TraceContext | undefined): RequestSpan | undefined {
    const startedAt = Date.now()
    const second = Math.floor(startedAt / 1000)
    if (second !== this.#traced.second) this.#traced = { second, roots: 0, children: 0 }
    const kind = parent === undefined ? 'roots' : 'children'
    if (this.#traced[kind] >= MAX_TRACED_PER_SECOND) return undefined
    const outer = this.#propagator.extract(otel.ROOT_CONTEXT, parent, otel.defaultTextMapGetter)
    const span = this.#tracer.startSpan(name, { kind: otel.SpanKind.SERVER, startTime: startedAt }, outer)
    if (span.isRecording()) this.#traced[kind]++
    const inner = (): otel.Context => otel.trace.setSpan(outer, span)
    return {
      isSampled: span.isRecording(),
      context: () => {
        const headers = {}
        this.#propagator.inject(inner(), headers, otel.defaultTextMapSetter)
        return validTrace(headers)
      },
      child: (childName, fromMs, toMs, node) => {
        const options = { startTime: startedAt + fromMs, attributes: { 'balsa.node': node } }
        this.#tracer.startSpan(childName, options, inner()).end(startedAt + toMs)
      },
      end(ms, error, attributes) {
        span.setAttributes({ ...attributes, 'error.type': error })
        if (error !== undefined) span.setStatus({ code: otel.SpanStatusCode.ERROR })
        span.end(startedAt + ms)
      },
    }
  }

  /** Never rejects: a failure of the last export has already been logged. */
  close(): Promise<void> {
    return waitAtMost(systemClock({ keepAlive: true }), FLUSH_MS, this.#provider.shutdown()).catch(() => {})
  }
}

/** Logs failed exports, which the SDK would swallow. */
function withWarnings(exporter: SpanExporter, logger: Logger): SpanExporter {
  const mayWarn = throttle(systemClock(), WARN_EVERY_MS)
  return {
    export: (spans, done) =>
      exporter.export(spans, (result) => {
        if (result.error !== undefined && mayWarn())
          logger.warn(
            { err: result.error },
            'cannot send traces: check the collector and OTEL_EXPORTER_OTLP_ENDPOINT',
          )
        done(result)
      }),
    shutdown: () => exporter.shutdown(),
  }
}
