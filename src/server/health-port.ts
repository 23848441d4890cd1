import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import type { Logger } from 'pino'
import { pageHandler, newPageServer, type PageSources } from './pages.ts'
import { listenOn } from './ports.ts'

/** Probes and Prometheus need only a few. */
const MAX_CONNECTIONS = 100

/** A listening port for health checks and metrics that requires no certificate. */
export interface HealthPort {
  /** The bound address, as `host:port`. */
  readonly address: string
  close(): void
}

/**
 * Serves probes and Prometheus on a separate address, without TLS. Throws ConfigurationError or NotReadyError if it
 * cannot listen there.
 */
export async function openHealthPort(
  address: string,
  sources: Omit<PageSources, 'others'>,
  logger: Pick<Logger, 'warn'>,
): Promise<HealthPort> {
  const server = newPageServer()
  server.maxConnections = MAX_CONNECTIONS
  server.on('request', pageHandler(sources))
  const listen = async (host: string, port: number): Promise<number> => {
    await once(server.listen({ host, port }), 'listening')
    // The process is out of file descriptors. Without a listener, the error would crash it.
    server.on('error', (error) => logger.warn(`cannot accept a health check connection: ${error.message}`))
    return (server.address() as AddressInfo).port
  }
  return {
    address: await listenOn({ listen }, address, '--health-listen', { logger }),
    close() {
      server.close()
      server.closeAllConnections()
    },
  }
}
