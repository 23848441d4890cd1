import type { Logger } from 'pino'
import type { Tracer } from '../../rpc/tracer.ts'
import type { TracedNode } from './open-telemetry.ts'
import { readOtelVariables } from './otel-variables.ts'

/**
 * Loads and starts OpenTelemetry if the process's `OTEL_…` variables enable tracing. Invalid values only cause a
 * warning: platforms set these variables for every program, and they must not keep the store from starting.
 */
export async function startTracing(node: TracedNode, logger: Logger): Promise<Tracer | undefined> {
  const settings = readOtelVariables(process.env, (message) => logger.warn(message))
  if (settings === undefined) return undefined
  try {
    const { startOpenTelemetry } = await import('./open-telemetry.ts')
    const tracer = await startOpenTelemetry(settings, node, logger)
    logger.info({ protocol: settings.protocol }, 'tracing enabled')
    return tracer
  } catch (error) {
    logger.warn(`tracing disabled: ${(error as Error).message}`)
    return undefined
  }
}
