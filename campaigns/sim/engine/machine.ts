import { pino } from 'pino'
import type { Clock } from '../../../src/clock.ts'
import type { NodeConfig } from '../../../src/config/config.ts'
import type { Handlers } from '../../../src/requests/interceptors.ts'
import type { AcceptedStream } from '../../../src/rpc/accepted-stream.ts'
import { NodeBacklog } from '../../../src/rpc/backlog.ts'
import { ClientAccounts } from '../../../src/rpc/client-accounts.ts'
import type { StreamHandler } from '../../../src/rpc/message-stream.ts'
import { Scheduler } from '../../../src/scheduler.ts'
import type { Environment } from '../../../src/server/assembly.ts'
import { clientAddress } from './addresses.ts'
import { simulatedChannel } from './channel.ts'
import { CLIENT_STALL_TIMEOUT_MS, type Network } from './network.ts'
import type { Process } from './process.ts'
import { serveCalls } from './unary.ts'

/** The logger of simulated processes. */
export const SILENT = pino({ level: 'silent' })

/** What a simulated machine gives the node that runs on it. */
export function environmentOf(
  config: NodeConfig,
  process: Process,
  network: Network,
  clock: Clock = process.clock,
): Omit<Environment, 'seed'> {
  const dialCalls = network.dialer(process, CLIENT_STALL_TIMEOUT_MS)
  return {
    clock,
    scheduler: new Scheduler(clock),
    logger: SILENT,
    version: 'simulated',
    machineTime: () => clock.now(),
    cpuMs: () => 0,
    clientAddress: clientAddress(config.id),
    accounts: new ClientAccounts(clock),
    backlog: new NodeBacklog(config.responseBytes, clock),
    dial: network.dialer(process, config.electionMs * 1.5),
    openChannel: (address) => simulatedChannel(dialCalls, address),
    archiveIo: { journal: { written: Promise.resolve(), read: async () => [], append() {}, remove() {} } },
  }
}

/**
 * Adapts the handlers of a port to the simulated network. Its streams have no metadata, so etcd's streams and backups
 * cannot be dialed.
 *
 * @param forwarded true for the peer port
 */
export function portOf(
  apis: readonly Handlers<AcceptedStream>[],
  forwarded: boolean,
): Map<string, StreamHandler> {
  return new Map(
    apis.flatMap(({ streams, unary }) => [
      ...(streams as unknown as ReadonlyMap<string, StreamHandler>),
      ...[...unary].map(([path, handle]) => [path, serveCalls(path, handle, forwarded)] as const),
    ]),
  )
}
