import { etcdServices, type EtcdServices } from '../../src/api/etcd/services.ts'
import type { NodeConfig } from '../../src/config/config.ts'
import { SlowLog } from '../../src/telemetry/slow-log.ts'
import type { LoadedReplica } from '../../src/replica/loading.ts'
import type { Replica } from '../../src/replica/replica.ts'
import type { IncomingStream, StreamHandler } from '../../src/rpc/message-stream.ts'
import type { UnaryHandler } from '../../src/rpc/unary-call.ts'
import { Callers } from '../../src/requests/callers.ts'
import { transferAtLeader } from '../../src/api/balsa/cluster-service.ts'
import { ExchangeService } from '../../src/api/balsa/exchange-service.ts'
import { KV_METHODS } from '../../src/requests/kv-methods.ts'
import { membersAtLeader } from '../../src/api/balsa/members-service.ts'
import { RequestObserver } from '../../src/telemetry/observer.ts'
import type { PeerChannels } from '../../src/requests/peer-channels.ts'
import type { Request } from '../../src/requests/request.ts'
import { Router } from '../../src/requests/router.ts'
import { unaryHandlers } from '../../src/api/balsa/unary-service.ts'
import { watchHandler } from '../../src/api/balsa/watch-service.ts'
import type { ErrorDetail } from '../../src/wire/error-detail.ts'
import { exchangeMethod, forwardMethod, watchMethod } from '../../src/wire/services.ts'
import type { Process } from './engine/process.ts'
import { serveCalls } from './engine/unary.ts'

const ETCD_PATHS = ['Range', 'Put', 'DeleteRange', 'Txn'].map((name) => `/etcdserverpb.KV/${name}`)

/** Observes the requests and responses that pass through one node's services. */
export interface ServiceWatcher {
  attempted(request: Request): void
  finished(request: Request, error: ErrorDetail | undefined): void
  /** A frame is sent to a library client. */
  responds(frame: Uint8Array): void
}

interface ServiceDeps {
  readonly config: NodeConfig
  readonly process: Process
  readonly loaded: LoadedReplica
  readonly replica: Replica
  readonly channels: PeerChannels
  readonly logger: ConstructorParameters<typeof SlowLog>[0]
  /** The user that every caller is authenticated as. */
  readonly user: string | undefined
  readonly watcher: ServiceWatcher
}

/** The handlers of a node's two ports, by path. */
export interface Services {
  readonly forClients: Map<string, StreamHandler>
  readonly forNodes: Map<string, StreamHandler>
  close(): void
}

/** Assembles the router and the APIs in front of it, as src/server/services.ts does. */
export function servicesOf(deps: ServiceDeps): Services {
  const { config, process, loaded, replica, channels, logger, user, watcher } = deps
  const { id } = config
  const { clock } = process
  const callers = new (class extends Callers {
    override userOf = () => user
  })(replica)
  const observer = new (class extends RequestObserver {
    override attempted(request: Request): void {
      super.attempted(request)
      watcher.attempted(request)
    }

    override finished(request: Request, error?: ErrorDetail): void {
      super.finished(request, error)
      watcher.finished(request, error)
    }
  })({ id, clock, log: new SlowLog(logger, clock, 0), diagnosis: { batchOf: () => undefined } })
  const router = new Router({ replica, callers, channels, observer, clock })
  const exchanges = new ExchangeService({ id, replica, router, callers, channels, clock })
  replica.onChange(() => process.alive && exchanges.clusterChanged())
  const exchange = (client: IncomingStream): void => {
    const send = client.send.bind(client)
    client.send = (frame) => {
      watcher.responds(frame)
      send(frame)
    }
    exchanges.handle(client)
  }
  const watch = watchHandler({
    watches: replica.watches,
    callers,
    limits: config,
    cluster: () => replica.cluster,
  })

  // Loading etcd's .proto files takes longer than some tests do, so defer it until the first call.
  let etcd: EtcdServices | undefined
  const { identity } = loaded.directory
  const etcdHandler: UnaryHandler = (call) => {
    etcd ??= etcdServices({
      id,
      clusterId: identity.clusterId,
      router,
      atLeader: {
        members: membersAtLeader(replica, callers, identity),
        transfer: transferAtLeader(replica, callers),
      },
      callers,
      replica,
      clock,
      maxRequestBytes: config.maxValueBytes,
      maxTxnOps: config.maxTxnOps,
      writeSnapshot: () => Promise.reject(new Error('etcd snapshots are not simulated')),
      tls: { clients: false, nodes: false },
    })
    etcd.unary.get(call.path)!(call)
  }
  const calls = [
    ...unaryHandlers(router, replica.applied, [
      ...Object.values(KV_METHODS),
      membersAtLeader(replica, callers, identity),
    ]),
  ]
  return {
    forClients: new Map([
      [exchangeMethod.path, exchange],
      [watchMethod.path, watch],
      ...calls.map(([path, handler]) => [path, serveCalls(path, handler, false)] as const),
      ...ETCD_PATHS.map((path) => [path, serveCalls(path, etcdHandler, false)] as const),
    ]),
    forNodes: new Map([
      [exchangeMethod.path, exchanges.handleRelayed],
      [forwardMethod.path, exchanges.handleForwarded],
      ...calls.map(([path, handler]) => [path, serveCalls(path, handler, true)] as const),
    ]),
    close() {
      exchanges.close()
      replica.watches.close()
    },
  }
}
