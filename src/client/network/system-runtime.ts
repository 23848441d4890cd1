import { randomInt } from 'node:crypto'
import { hostname } from 'node:os'
import { clearInterval, setInterval } from 'node:timers'
import { type Clock, systemClock } from '../../common/clock.ts'
import type { DialOptions } from '../../rpc/dialed-connection.ts'
import type { ClientStack } from '../../rpc/stack.ts'
import type { DialTls } from '../../rpc/tls/dialer.ts'
import { detached } from './detached.ts'
import { grpcConnector } from './grpc-connector.ts'
import type { Runtime } from './runtime.ts'

/** The maximum delay that setInterval accepts, in milliseconds. */
const MAX_INTERVAL_MS = 2 ** 31 - 1

/** The real runtime. Its timers and connections do not keep the process alive. */
export function systemRuntime(tls?: DialTls, headers?: DialOptions['headers'], stack?: ClientStack): Runtime {
  return {
    connector: grpcConnector(tls, headers, undefined, stack),
    anonymous: grpcConnector(tls, undefined, undefined, stack),
    clock: detachedClock(systemClock()),
    random: Math.random,
    randomInt,
    process: () => ({ host: hostNameIfAllowed(), pid: process.pid }),
    keepAlive: new KeepAlive(),
  }
}

function detachedClock(clock: Clock): Clock {
  const after = clock.after.bind(clock)
  const soon = clock.soon.bind(clock)
  return {
    ...clock,
    after: (milliseconds, run) => detached(after, milliseconds, run),
    soon: (run) => detached(soon, run),
  }
}

function startIdleTimer(): NodeJS.Timeout {
  return setInterval(() => {}, MAX_INTERVAL_MS)
}

/**
 * Keeps the process alive while a call is pending. The client's connections and timers do not, so a program that
 * never closes its client exits as soon as no call is waiting for a response.
 */
class KeepAlive {
  #count = 0
  #timer: NodeJS.Timeout | undefined

  /** Each `begin` needs a matching `end`. */
  begin(): void {
    if (this.#count++ === 0) this.#timer = detached(startIdleTimer)
  }

  end(): void {
    if (--this.#count === 0) clearInterval(this.#timer)
  }
}

/** Deno throws without `--allow-sys`. The name is only for display, so locks must work without it. */
function hostNameIfAllowed(): string {
  try {
    return hostname()
  } catch {
    return ''
  }
}
