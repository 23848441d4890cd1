import { BalsaClient, type ClientOptions } from '../../../src/client/client.ts'
import { UnavailableError } from '../../../src/common/errors.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import type { Dial } from '../../../src/rpc/message-stream.ts'
import { exchangeMethod, watchMethod } from '../../../src/wire/services.ts'
import { clientAddress } from '../engine/addresses.ts'
import type { Rng } from '../engine/rng.ts'
import { CLIENT_STALL_TIMEOUT_MS, type Network } from '../engine/network.ts'
import type { Process } from '../engine/process.ts'
import type { Settings } from '../settings.ts'

/**
 * Creates a real library client in a simulated process.
 *
 * @param known the nodes to use as its endpoints
 * @param onWatchProgress called when a watch connects to a node, and after each message that it receives
 */
export function createClient(
  process: Process,
  {
    plan,
    network,
  }: { readonly plan: Pick<Settings, 'timeoutMs'>; readonly network: Pick<Network, 'dialer'> },
  known: readonly NodeId[],
  rng: Rng,
  onWatchProgress?: () => void,
  options?: Pick<ClientOptions, 'failFast' | 'login' | 'readFrom'>,
): BalsaClient {
  let headers: Readonly<Record<string, string>> = {}
  const dial: Dial = (...args) =>
    network.dialer(process, CLIENT_STALL_TIMEOUT_MS, Object.entries(headers))(...args)
  const dialAnonymously = network.dialer(process, CLIENT_STALL_TIMEOUT_MS)
  const status = async (endpoint: string): Promise<never> => {
    throw new UnavailableError(`${endpoint} is simulated and does not report status`)
  }
  return new BalsaClient(
    { endpoints: known.map(clientAddress), timeoutMs: plan.timeoutMs, ...options },
    {
      connector: {
        connect: (endpoint, listener) => dial(endpoint, exchangeMethod.path, listener),
        watch: (endpoint, listener) => {
          onWatchProgress?.()
          const message = (bytes: Uint8Array): void => {
            listener.message(bytes)
            onWatchProgress?.()
          }
          return dial(endpoint, watchMethod.path, { ...listener, message })
        },
        status,
        askMembers: async (endpoint) => {
          throw new UnavailableError(`${endpoint} is simulated and does not list members`)
        },
        issueToken: async (endpoint) => {
          throw new UnavailableError(`${endpoint} is simulated and does not issue tokens`)
        },
        transferLeadership: async (endpoint) => {
          throw new UnavailableError(`${endpoint} is simulated: use a fault to transfer leadership`)
        },
      },
      anonymous: {
        connect: (endpoint, listener) => dialAnonymously(endpoint, exchangeMethod.path, listener),
        status,
      },
      useHeaders: (current) => void (headers = current),
      clock: process.clock,
      random: () => rng.unit(),
    },
  )
}
