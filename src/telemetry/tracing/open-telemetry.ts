// The build bundles the OpenTelemetry packages into this file. They are not installed in production, so no other file
// may import them.
import type { VerifyOptions } from '@grpc/grpc-js'
import * as otel from '@opentelemetry/api'
import { diagLogLevelFromString, setGlobalErrorHandler, W3CTraceContextPropagator } from '@opentelemetry/core'
import {
  defaultResource,
  detectResources,
  envDetector,
  type Resource,
  resourceFromAttributes,
} from '@opentelemetry/resources'
import {
  BatchSpanProcessor,
  ParentBasedSampler,
  type ReadableSpan,
  type Sampler,
  type SpanExporter,
  TraceIdRatioBasedSampler,
  TracerProvider,
} from '@opentelemetry/sdk-trace'
import { isIP } from 'node:net'
import { hostname } from 'node:os'
import type { Logger } from 'pino'
import { waitAtMost, systemClock } from '../../common/clock.ts'
import { applyNoProxyToGrpcJs } from '../../outbound/proxy.ts'
import { statusName } from '../../rpc/status.ts'
import { type Span, type TracedApi, type TracedCaller, type Tracer, unsampledSpan } from '../../rpc/tracer.ts'
import { throttle } from '../../transport/throttle.ts'
import { type TraceContext, validTrace } from '../../wire/exchange/trace-context.ts'
import type { ClusterRef } from '../../wire/types.ts'
import { credentialsForAddress } from '../../workarounds/grpc-server-name.ts'
import { loadPackage } from '../../workarounds/load-package.ts'
import type { TracingSettings } from './otel-variables.ts'
import { parentOf } from './propagators.ts'

/** The exporters by the names of their protocols. */
const EXPORTERS = Object.freeze({
  'http/protobuf': () => import('@opentelemetry/exporter-trace-otlp-proto'),
  'http/json': () => import('@opentelemetry/exporter-trace-otlp-http'),
  grpc: () => {
    // The exporter would load this for its first batch, when an upgrade may have removed the files.
    loadPackage('grpc')
    const { env } = process
    const endpoint = env.OTEL_EXPORTER_OTLP_TRACES_ENDPOINT?.trim() || env.OTEL_EXPORTER_OTLP_ENDPOINT?.trim()
    applyNoProxyToGrpcJs(endpoint || 'localhost:4317', env)
    return import('@opentelemetry/exporter-trace-otlp-grpc')
  },
})

/** How long a stopping node waits for the collector to accept the last spans, in milliseconds. */
const FLUSH_MS = 2000

/** The minimum time between log lines of the same kind, in milliseconds. */
const LOG_EVERY_MS = 60_000

/** Kinds of log lines beyond this number share one rate limit. */
const MAX_LOG_KINDS = 32
const MAX_LOG_LENGTH = 500

/** The maximum number of requests traced per second. The spans of a burst would otherwise delay heartbeats. */
const MAX_TRACED_PER_SECOND = 50

/** The statuses that the semantic conventions for gRPC count as errors of the server. */
const SERVER_ERRORS: ReadonlySet<string> = new Set([
  'UNKNOWN',
  'DEADLINE_EXCEEDED',
  'UNIMPLEMENTED',
  'INTERNAL',
  'UNAVAILABLE',
  'DATA_LOSS',
])

export interface TracedNode {
  readonly id: string
  readonly version: string
  readonly clusterName: string
  /** A new node learns the cluster's identity only after it has started. */
  cluster(): ClusterRef
  /** The advertised `host:port` for clients, or for other nodes. */
  address(isForPeers: boolean): string | undefined
}

/** Starts the SDK. Only its diagnostics are registered globally, because it has no other way to report them. */
export async function startOpenTelemetry(
  settings: TracingSettings,
  node: TracedNode,
  logger: Logger,
): Promise<Tracer> {
  const { OTLPTraceExporter } = await EXPORTERS[settings.protocol]()
  const exportFailed = logDiagnostics(settings, logger)
  const exporter: SpanExporter = new OTLPTraceExporter(await exporterOptions(settings))
  const configured = detectResources({ detectors: [envDetector] })
  const withResource: SpanExporter = {
    export(spans, done) {
      // A provider's resource is fixed, but the cluster's identity is not known at startup.
      const resource = { value: resourceOf(node).merge(configured) }
      exporter.export(
        spans.map((span) => Object.create(span, { resource }) as ReadableSpan),
        (result) => {
          if (result.error !== undefined) exportFailed(result.error)
          done(result)
        },
      )
    },
    shutdown: () => exporter.shutdown(),
  }
  const provider = new TracerProvider({
    sampler: samplerOf(settings.sampling),
    spanLimits: settings.spanLimits,
    spanProcessors: [new BatchSpanProcessor({ ...settings.batching, exporter: withResource })],
  })
  return new OpenTelemetryTracer(provider, settings, node)
}

function samplerOf({ ratio, followsParent }: TracingSettings['sampling']): Sampler {
  const root = new TraceIdRatioBasedSampler(ratio)
  return followsParent ? new ParentBasedSampler({ root }) : root
}

async function exporterOptions({ protocol, tls }: TracingSettings): Promise<object> {
  if (tls === undefined) return {}
  const { host, ca, cert, key } = tls
  if (protocol !== 'grpc') return { keepAlive: true, httpAgentOptions: { ca, cert, key } }
  // The exporter accepts only the credentials of its own copy.
  const { credentials } = await import('@grpc/grpc-js')
  const create = (options?: VerifyOptions) => credentials.createSsl(ca, key, cert, options)
  try {
    return { credentials: isIP(host) ? credentialsForAddress(host, create) : create() }
  } catch (cause) {
    const advice = 'OTEL_EXPORTER_OTLP_CLIENT_KEY must be the key of the certificate, without a password'
    throw new Error(`${advice} (${(cause as Error).message})`, { cause })
  }
}

function resourceOf(node: TracedNode): Resource {
  const { clusterId, identity } = node.cluster()
  return defaultResource().merge(
    resourceFromAttributes({
      'service.name': 'balsa',
      'service.namespace': node.clusterName,
      'service.instance.id': node.id,
      'service.version': node.version,
      'balsa.cluster.name': node.clusterName,
      'balsa.cluster.id': Buffer.from(clusterId).toString('hex'),
      ...(identity && { 'balsa.cluster.identity': Buffer.from(identity).toString('hex') }),
      'host.name': hostname(),
      'process.pid': process.pid,
    }),
  )
}

/** Sends the SDK's diagnostics to the node's log. Returns a function that logs a failed export. */
function logDiagnostics({ logLevel, secrets }: TracingSettings, logger: Logger): (error: unknown) => void {
  const clock = systemClock()
  const throttles = new Map<string, () => boolean>()
  const log = (level: 'info' | 'warn', heading: string, details: readonly unknown[], kind: string): void => {
    const key = throttles.has(kind) || throttles.size < MAX_LOG_KINDS ? kind : ''
    if (!throttles.has(key)) throttles.set(key, throttle(clock, LOG_EVERY_MS))
    if (!throttles.get(key)!()) return
    // A collector may quote the credentials that it rejects.
    const text = secrets.reduce(
      (rest, secret) => rest.replaceAll(secret, '[redacted]'),
      details.map(describe).filter(Boolean).join(' '),
    )
    logger[level](`${heading}: ${text.slice(0, MAX_LOG_LENGTH)}`)
  }
  const at =
    (level: 'info' | 'warn') =>
    (...details: unknown[]): void =>
      log(level, 'OpenTelemetry', details, describe(details[0]).replaceAll(/\d+/g, '').slice(0, 40))
  const exportFailed = (error: unknown): void =>
    log('warn', 'cannot send traces (check the collector and OTEL_EXPORTER_OTLP_ENDPOINT)', [error], 'export')
  otel.diag.setLogger(
    { error: at('warn'), warn: at('warn'), info: at('info'), debug: at('info'), verbose: at('info') },
    { logLevel: diagLogLevelFromString(logLevel) ?? otel.DiagLogLevel.WARN, suppressOverrideMessage: true },
  )
  // The batch processor reports here, also about exports that time out.
  setGlobalErrorHandler(exportFailed)
  return exportFailed
}

/** Omits other objects and the other fields of errors, which may hold headers, spans or a response body. */
function describe(detail: unknown): string {
  if (!(detail instanceof Error)) return typeof detail === 'string' ? detail : ''
  const code = String((detail as { code?: string | number }).code ?? '')
  return detail.message.includes(code) ? detail.message : `${code} ${detail.message}`.trim()
}

class OpenTelemetryTracer implements Tracer {
  readonly #provider: TracerProvider
  readonly #tracer: otel.Tracer
  readonly #node: TracedNode
  readonly #propagators: readonly string[]
  readonly #propagates: boolean
  readonly #w3c = new W3CTraceContextPropagator()
  /**
   * Requests traced in the current second. Those with a trace context are counted separately, so that others cannot
   * crowd them out.
   */
  #traced = { second: 0, roots: 0, children: 0 }

  constructor(provider: TracerProvider, { propagators }: TracingSettings, node: TracedNode) {
    this.#provider = provider
    this.#tracer = provider.getTracer('balsa', node.version)
    this.#node = node
    this.#propagators = propagators
    this.#propagates = propagators.some((name) => name !== 'none' && name !== 'baggage')
  }

  startSpan(api: TracedApi, method: string, caller: TracedCaller): Span {
    const parent = parentOf(caller, this.#propagators)
    const kind = parent === undefined ? 'roots' : 'children'
    if (!this.#hasRoom(kind)) return unsampledSpan(parent)
    const startTime = Date.now()
    const outer = this.#w3c.extract(otel.ROOT_CONTEXT, parent, otel.defaultTextMapGetter)
    const attributes = {
      'rpc.system.name': api === 'console' ? 'balsa_console' : 'grpc',
      'rpc.method': method,
      'balsa.api': api,
    }
    const span = this.#tracer.startSpan(method, { kind: otel.SpanKind.SERVER, startTime, attributes }, outer)
    const inner = otel.trace.setSpan(outer, span)
    if (!span.isRecording()) return unsampledSpan(this.#contextOf(inner))
    this.#traced[kind]++
    const isForwarded = caller.forwarded === true
    span.setAttributes({
      ...addressAttributes('server', this.#node.address(isForwarded)),
      ...addressAttributes('client', caller.address),
      ...addressAttributes('network.peer', isForwarded ? undefined : caller.address),
    })
    // Children are placed with the monotonic clock, because the wall clock has only whole milliseconds.
    const origin = startTime - performance.now()
    let requests = 0
    const viewFrom = (from: number, end: Span['end']): Span => ({
      isSampled: true,
      traceId: span.spanContext().traceId,
      context: () => this.#contextOf(inner),
      forRequest: () => {
        // A call can make any number of requests, so all but the first count against the rate limit.
        if (requests++ > 0) {
          if (!this.#hasRoom(kind)) return unsampledSpan(this.#contextOf(inner))
          this.#traced[kind]++
        }
        return viewFrom(origin + performance.now(), (_, fields = {}) => {
          if (span.isRecording()) span.setAttributes(fields)
        })
      },
      child: (name, fromMs, toMs, node) => {
        const options = { startTime: from + fromMs, attributes: { 'balsa.node': node } }
        this.#tracer.startSpan(name, options, inner).end(from + toMs)
      },
      end,
    })
    return viewFrom(startTime, (code, fields) => {
      if (!span.isRecording()) return
      const name = statusName(code)
      span.setAttributes({ ...fields, 'rpc.response.status_code': name })
      if (SERVER_ERRORS.has(name))
        span.setAttribute('error.type', name).setStatus({ code: otel.SpanStatusCode.ERROR })
      span.end(origin + performance.now())
    })
  }

  #hasRoom(kind: 'roots' | 'children'): boolean {
    const second = Math.floor(Date.now() / 1000)
    if (second !== this.#traced.second) this.#traced = { second, roots: 0, children: 0 }
    return this.#traced[kind] < MAX_TRACED_PER_SECOND
  }

  #contextOf(context: otel.Context): TraceContext | undefined {
    if (!this.#propagates) return undefined
    const headers = {}
    this.#w3c.inject(context, headers, otel.defaultTextMapSetter)
    return validTrace(headers)
  }

  /** Never rejects: a failure of the last export has already been logged. */
  close(): Promise<void> {
    return waitAtMost(systemClock({ keepAlive: true }), FLUSH_MS, this.#provider.shutdown()).catch(() => {})
  }
}

function addressAttributes(prefix: string, address = ''): otel.Attributes {
  const [, host, port] = /^\[?(.+?)\]?:(\d+)$/.exec(address) ?? []
  return host === undefined
    ? {}
    : { [`${prefix}.address`]: host, [`${prefix}.port`]: Number(port) || undefined }
}
