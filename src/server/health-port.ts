import { once } from 'node:events'
import type { AddressInfo, Socket } from 'node:net'
import type { Logger } from 'pino'
import { pageHandler, newPageServer, type PageSources } from './pages.ts'
import { listenOn } from './ports.ts'

/** Probes and Prometheus need only a few. Beyond this, the connection that was used least recently is closed. */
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
  const open = new Set<Socket>()
  server.on('connection', (socket) => {
    open.add(socket.once('close', () => open.delete(socket)))
    if (open.size <= MAX_CONNECTIONS) return
    const [oldest] = open
    open.delete(oldest!.destroy())
  })
  server.on('request', ({ socket }) => open.delete(socket) && open.add(socket))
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
