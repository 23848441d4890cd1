import { pino } from 'pino'
import type { Clock } from '../../../src/common/clock.ts'
import type { NodeConfig } from '../../../src/config/config.ts'
import type { Handlers } from '../../../src/requests/interceptors.ts'
import type { AcceptedStream } from '../../../src/rpc/accepted-stream.ts'
import { NodeBacklog } from '../../../src/rpc/backlog.ts'
import { ClientAccounts } from '../../../src/rpc/client-accounts.ts'
import { Headers } from '../../../src/rpc/http2/headers.ts'
import type { Field } from '../../../src/rpc/http2/hpack.ts'
import type { Dial, StreamHandler } from '../../../src/rpc/message-stream.ts'
import type { AcceptedConnection } from '../../../src/rpc/open-connections.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'
import type { AssembledNode, Environment } from '../../../src/server/assembly.ts'
import type { LoadedReplica } from '../../../src/replica/loading.ts'
import { PeerGuard } from '../../../src/server/peer-guard.ts'
import { NODE_HEADER, nodeHeaderOf } from '../../../src/transport/hello.ts'
import { clientAddress } from './addresses.ts'
import { simulatedChannel } from './channel.ts'
import { CLIENT_STALL_TIMEOUT_MS, type Network, type PortHandler } from './network.ts'
import type { Process } from './process.ts'
import { serveCalls } from './unary.ts'
import { rethrow } from '../../../src/common/error-handler.ts'

/** The logger of simulated processes. */
export const SILENT = pino({ level: 'silent' })

/** What a simulated machine gives the node that runs on it. */
export function environmentOf(
  config: NodeConfig,
  { directory }: LoadedReplica,
  process: Process,
  network: Network,
  clock: Clock = process.clock,
): Omit<Environment, 'seed'> {
  const nodeHeader = nodeHeaderOf({ id: config.id, incarnation: directory.identity.incarnation })
  const dialWith = (headers: readonly Field[] = []): Dial =>
    network.dialer(process, CLIENT_STALL_TIMEOUT_MS, [[NODE_HEADER, nodeHeader], ...headers])
  return {
    clock,
    scheduler: new Scheduler(clock),
    logger: SILENT,
    onError: rethrow,
    version: 'simulated',
    machineTime: () => clock.now(),
    cpuMs: () => 0,
    residentBytes: () => 0,
    sentBytes: () => network.uplink(process.name).totalBytes,
    clientAddress: clientAddress(config.id),
    accounts: new ClientAccounts(clock),
    backlog: new NodeBacklog(config.responseBytes, clock),
    dial: network.dialer(process, config.electionMs * 1.5, [[NODE_HEADER, nodeHeader]]),
    openChannel: (address) => simulatedChannel(dialWith, address),
    archiveIo: { journal: { written: Promise.resolve(), read: async () => [], append() {}, remove() {} } },
  }
}

/** A node's client port on the simulated network. */
export function clientPortOf(node: AssembledNode): Map<string, StreamHandler> {
  return portOf(node.forClients, false)
}

/** A node's peer port on the simulated network. Like the real one, it refuses calls from unknown nodes. */
export function peerPortOf(node: AssembledNode, { directory }: LoadedReplica): Map<string, PortHandler> {
  const guard = new PeerGuard(directory, '', node.transport.streamHandlers.keys())
  const unary = new Set(node.forPeers.flatMap((api) => [...api.unary.keys()]))
  const guarded =
    (path: string, handle: StreamHandler): PortHandler =>
    (stream, fields) => {
      const headers = new Headers({ fields: [[':path', path], ...fields], isTruncated: false })
      // Simulated connections have no certificates.
      const refusal = guard.refusalOf(headers, {} as AcceptedConnection)
      if (refusal === undefined) handle(stream)
      else if (unary.has(path)) serveCalls(path, (call) => call.fail(refusal), true)(stream)
      else stream.end()
    }
  return new Map([...portOf(node.forPeers, true)].map(([path, handle]) => [path, guarded(path, handle)]))
}

/**
 * Adapts the handlers of a port to the simulated network. Its streams have no metadata, so etcd's streams and backups
 * cannot be dialed.
 *
 * @param forwarded true for the peer port
 */
function portOf(apis: readonly Handlers<AcceptedStream>[], forwarded: boolean): Map<string, StreamHandler> {
  return new Map(
    apis.flatMap(({ streams, unary }) => [
      ...(streams as unknown as ReadonlyMap<string, StreamHandler>),
      ...[...unary].map(([path, handle]) => [path, serveCalls(path, handle, forwarded)] as const),
    ]),
  )
}
