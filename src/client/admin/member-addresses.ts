import { systemClock } from '../../common/clock.ts'
import { dialTls, withoutScheme } from '../access/credentials.ts'
import { helloOf } from '../dispatch/node-stream.ts'
import type { OperatorOptions } from './operator-call.ts'
import { grpcConnector } from '../network/grpc-connector.ts'
import type { ClusterStatus } from './status.ts'
import { OPTIONAL_HELLO_TIMEOUT_MS } from '../search/timing.ts'

/**
 * Returns those of `addresses` that may receive requests and credentials for the cluster of `status`. Any address that
 * is not one of the user's endpoints must first show, in an anonymous hello, that it leads to that cluster.
 */
export async function verifiedAddresses(
  addresses: readonly string[],
  { identity = '', strayEndpoints = [] }: ClusterStatus,
  { endpoints, timeoutMs, tls }: OperatorOptions,
): Promise<string[]> {
  const connector = grpcConnector(tls && dialTls(tls))
  const clock = systemClock({ keepAlive: true })
  const isVerified = async (address: string): Promise<boolean> => {
    if (strayEndpoints.some(({ endpoint }) => endpoint === address)) return false
    if (endpoints.some((endpoint) => withoutScheme(endpoint) === address)) return true
    const hello = await helloOf(connector, clock, address, Math.min(timeoutMs, OPTIONAL_HELLO_TIMEOUT_MS))
    return !(hello instanceof Error) && Buffer.from(hello.identity ?? []).toString('hex') === identity
  }
  const distinct = [...new Set(addresses.map(withoutScheme))]
  const results = await Promise.all(distinct.map(isVerified))
  return distinct.filter((_, i) => results[i])
}
