import type { Logger } from 'pino'
import type { Tracer } from '../replica/diagnosis/tracer.ts'

/**
 * Loads and starts OpenTelemetry if the process's `OTEL_…` variables enable tracing. Invalid values only cause a
 * warning: platforms set these variables for every program, and they must not keep the store from starting.
 */
export async function startTracing(
  node: { readonly id: string; readonly version: string },
  logger: Logger,
): Promise<Tracer | undefined> {
  const variable = (name: string): string | undefined =>
    process.env[`OTEL_${name}`]?.trim().toLowerCase() || undefined
  const endpoint = variable('EXPORTER_OTLP_TRACES_ENDPOINT') ?? variable('EXPORTER_OTLP_ENDPOINT')
  const exporters = variable('TRACES_EXPORTER') ?? (endpoint === undefined ? 'none' : 'otlp')
  if (exporters === 'none' || variable('SDK_DISABLED') === 'true') return undefined
  const protocol =
    variable('EXPORTER_OTLP_TRACES_PROTOCOL') ?? variable('EXPORTER_OTLP_PROTOCOL') ?? 'http/protobuf'
  try {
    if (!exporters.split(/\s*,\s*/).includes('otlp'))
      throw new Error('set OTEL_TRACES_EXPORTER to otlp or none')
    const { EXPORTERS, OpenTelemetryTracer } = await import('./open-telemetry.ts')
    if (!Object.hasOwn(EXPORTERS, protocol))
      throw new Error(`set OTEL_EXPORTER_OTLP_PROTOCOL to one of ${Object.keys(EXPORTERS).join(', ')}`)
    // The exporter would silently send to its default address instead.
    if (
      protocol !== 'grpc' &&
      endpoint !== undefined &&
      !(/^https?:\/\//.test(endpoint) && URL.canParse(endpoint))
    )
      throw new Error('set OTEL_EXPORTER_OTLP_ENDPOINT to a URL that starts with http:// or https://')
    const { OTLPTraceExporter } = await EXPORTERS[protocol as keyof typeof EXPORTERS]()
    const tracer = new OpenTelemetryTracer(new OTLPTraceExporter(), node, logger)
    logger.info({ protocol }, 'tracing enabled')
    return tracer
  } catch (error) {
    logger.warn(`tracing disabled: ${(error as Error).message}`)
    return undefined
  }
}
