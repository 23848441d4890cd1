import type { AddressInfo } from 'node:net'
import type { Logger } from 'pino'
import { answerPages, newPageServer, type PageSources } from './pages.ts'
import { listenOn } from './ports.ts'

/** Probes and Prometheus need a few. */
const MOST_CONNECTIONS = 100

/** The port for those that have no certificate, once it listens. */
export interface HealthPort {
  /** The address that was bound, `host:port`. */
  readonly address: string
  close(): void
}

/**
 * Answers probes and Prometheus without TLS at an address of their own. Throws ConfigurationError or NotReadyError if it cannot listen
 * there.
 */
export async function openHealthPort(
  address: string,
  sources: Omit<PageSources, 'others'>,
  logger: Pick<Logger, 'warn'>,
): Promise<HealthPort> {
  const server = newPageServer()
  server.maxConnections = MOST_CONNECTIONS
  server.on('request', answerPages(sources))
  const listen = (host: string, port: number): Promise<number> =>
    new Promise((resolve, reject) => {
      server.once('error', reject).listen({ host, port }, () => {
        server.off('error', reject)
        // The process has no file descriptor left. Without a listener, the error would end it.
        server.on('error', (error) => logger.warn(`cannot accept a health check connection: ${error.message}`))
        resolve((server.address() as AddressInfo).port)
      })
    })
  return {
    address: await listenOn({ listen }, address, '--health-listen', { logger }),
    close() {
      server.close()
      server.closeAllConnections()
    },
  }
}
