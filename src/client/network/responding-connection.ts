import type { Clock, Timer } from '../../common/clock.ts'
import { DialedConnection, type DialOptions } from '../../rpc/dialed-connection.ts'
import { Hosts } from '../../rpc/hosts.ts'
import type { StreamStatus } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'

/** Delay before a silent address is dialed again in parallel, in milliseconds. */
const REDIAL_MS = 500

const MAX_CONNECTIONS = 8

interface DialListener {
  /** The connection closes with its last stream. */
  responded(connection: DialedConnection): void
  failed(failure: StreamStatus): void
}

/**
 * Connects for a request that cannot be repeated. A TCP load balancer accepts a connection even if the node behind it
 * is paused, so this waits for the server's first frame, and meanwhile tries further connections.
 *
 * @returns a function that cancels the attempts
 */
export function dialUntilResponding(
  address: string,
  options: DialOptions,
  clock: Clock,
  listener: DialListener,
): () => void {
  const hosts = options.hosts ?? new Hosts()
  const pending = new Set<DialedConnection>()
  let dials = 0
  let timer: Timer | undefined
  const cancel = (): void => {
    timer?.cancel()
    for (const connection of pending) {
      pending.delete(connection)
      connection.close()
    }
  }
  const dial = (): void => {
    const connection: DialedConnection = new DialedConnection(address, {
      ...options,
      hosts,
      closeWhenIdle: true,
    })
    connection.onSettled = () => {
      if (!pending.delete(connection)) return
      // The others may only be slow, and the reason why this one exceeded a connection limit.
      if (connection.isClosed && connection.failure.code === status.UNAVAILABLE && pending.size > 0) return
      cancel()
      if (!connection.isClosed) return listener.responded(connection)
      const { failure } = connection
      listener.failed(failure.code === status.UNAVAILABLE ? { ...failure, unprocessed: true } : failure)
    }
    pending.add(connection)
    if (++dials < MAX_CONNECTIONS) timer = clock.after(REDIAL_MS, dial)
  }
  dial()
  return cancel
}
