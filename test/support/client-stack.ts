// For tests that build a client's parts themselves. These follow `npm test -- --grpc-js`, as `BalsaClient` does.
import { BalsaClient } from '../../src/client/client.ts'
import { grpcConnector } from '../../src/client/network/grpc-connector.ts'
import type { Connector, Runtime } from '../../src/client/network/runtime.ts'
import { STACK } from '../../src/client/network/stack-key.ts'
import { systemRuntime } from '../../src/client/network/system-runtime.ts'
import { ManualClock } from './manual-clock.ts'

export const isOnGrpcJs = BalsaClient[STACK] !== undefined

export const realConnector = (): Connector =>
  grpcConnector(undefined, undefined, undefined, BalsaClient[STACK])

export const realRuntime = (): Runtime => systemRuntime(undefined, undefined, BalsaClient[STACK])

/**
 * A client of a real node, on a clock that only the test advances. So its timeouts come exactly when the test wants
 * them, however fast or slow the machine is.
 */
export function clientOnManualClock(endpoint: string, connector = realConnector()) {
  const clock = new ManualClock({ realTurns: true })
  return { clock, client: new BalsaClient({ endpoints: [endpoint] }, { ...realRuntime(), clock, connector }) }
}
