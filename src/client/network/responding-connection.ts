import type { Clock } from '../../common/clock.ts'
import { DialedConnection, type DialOptions } from '../../rpc/dialed-connection.ts'
import { Hosts } from '../../rpc/hosts.ts'
import type { StreamStatus } from '../../rpc/message-stream.ts'
import type { LookupProblem } from '../../common/resolver.ts'
import { status } from '../../rpc/status.ts'
import { SearchDriver } from '../search/driver.ts'
import { MAX_BALANCED_ATTEMPTS } from '../search/search.ts'
import { HEAD_START_MS } from '../search/timing.ts'
import { Topology } from '../search/topology.ts'

interface DialListener {
  /** The connection closes with its last stream. */
  responded(connection: DialedConnection): void
  failed(failure: StreamStatus): void
}

export interface PendingDial {
  readonly lookupProblem: LookupProblem | undefined
  cancel(): void
}

/**
 * Connects for a request that cannot be repeated. A TCP load balancer accepts a connection even if the node behind it
 * is paused, so this waits for the server's first frame, and meanwhile tries further connections.
 */
export function dialUntilResponding(
  address: string,
  options: DialOptions,
  clock: Clock,
  listener: DialListener,
): PendingDial {
  const hosts = options.hosts ?? new Hosts()
  let dialsLeft = MAX_BALANCED_ATTEMPTS
  let latest: DialedConnection | undefined
  const cancel = (): void => {
    dialsLeft = 0
    driver.notify({ type: 'cancel' })
  }
  const driver: SearchDriver = new SearchDriver(new Topology([address]), clock, {
    isNeeded: () => dialsLeft > 0,
    round: () => [{ endpoint: address }],
    pauseMs: () => HEAD_START_MS,
    dial(attempt) {
      dialsLeft--
      const connection = new DialedConnection(address, { ...options, hosts, closeWhenIdle: true })
      latest = connection
      connection.onSettled = () => {
        const { pending } = driver.search
        if (!pending.includes(attempt)) return
        const { failure, isClosed } = connection
        const isUnavailable = isClosed && failure.code === status.UNAVAILABLE
        driver.notify({ type: isClosed ? 'failed' : 'responded', attempt })
        // The others may only be slow, and the reason why this one exceeded a connection limit.
        if (isUnavailable && pending.length > 1) return driver.step()
        cancel()
        if (!isClosed) listener.responded(connection)
        else listener.failed(isUnavailable ? { ...failure, unprocessed: true } : failure)
      }
      return () => connection.close()
    },
  })
  driver.step()
  return {
    get lookupProblem() {
      return latest?.lookupProblem
    },
    cancel,
  }
}
