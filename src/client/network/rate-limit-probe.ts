import { callCluster, callRuntime } from './cluster-call.ts'
import type { ClientDeps } from '../deps.ts'

/** The key of the client's internal method for `hasNoRateLimits`. */
export const HAS_NO_RATE_LIMITS = Symbol.for('balsa.hasNoRateLimits')

/** True if a node's hello says that the cluster has no rate limits. Unlike a request, a hello counts against none. */
export function hasNoRateLimits(
  { dispatcher, runtime, topology }: ClientDeps,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const { clock, connector, keepAlive } = runtime
  const probes = callRuntime(connector, clock)
  keepAlive?.begin()
  return callCluster(probes, {
    endpoints: [dispatcher.leaderEndpoint ?? [], topology.configured].flat(),
    timeoutMs,
    isWrite: false,
    signal,
    async send(endpoint, remainingMs, canceled) {
      const hello = await probes.identify(endpoint, remainingMs, canceled)
      if (hello instanceof Error) throw hello
      return hello.hasNoRateLimits === true
    },
    // A node that refuses connections may be restarting.
    retries: ({ retryable }) => retryable,
  }).finally(() => keepAlive?.end())
}
