import type { Logger } from 'pino'
import type { ArchiveManager } from '../backup/archive/writer/archive-manager.ts'
import { systemClock } from '../clock.ts'
import type { NodeConfig } from '../config/config.ts'
import type { ConsoleDeps } from '../api/console/method.ts'
import { REPORT, reportHandler } from '../api/console/raft/collector.ts'
import { jsonGateway } from '../api/etcd/json/gateway.ts'
import { etcdServices } from '../api/etcd/services.ts'
import type { LoadedReplica } from '../replica/loading.ts'
import type { Replica } from '../replica/replica.ts'
import { grpcError } from '../rpc/grpc-errors.ts'
import type { ClientAccounts } from '../rpc/client-accounts.ts'
import type { Server } from '../rpc/server.ts'
import { backupHandler } from '../api/balsa/backup-service.ts'
import { Callers } from '../requests/callers.ts'
import { ClusterClients } from '../api/balsa/clients-service.ts'
import { ExchangeService } from '../api/balsa/exchange-service.ts'
import { statusHandler, statusReaders, transferAtLeader } from '../api/balsa/cluster-service.ts'
import { INSPECTION_METHODS } from '../api/balsa/inspection.ts'
import { KV_METHODS } from '../requests/kv-methods.ts'
import { limitMethods } from '../api/balsa/limit-methods.ts'
import { membersAtLeader } from '../api/balsa/members-service.ts'
import { operatorMethod } from '../api/balsa/operator-method.ts'
import type { Tracer } from '../rpc/tracer.ts'
import type { RequestObserver } from '../telemetry/observer.ts'
import type { PeerChannels } from '../requests/peer-channels.ts'
import type { NodeBacklog } from '../rpc/backlog.ts'
import { ResponseBudget } from '../rpc/response-budget.ts'
import { limitCalls } from '../requests/rate-limits/calls.ts'
import type { RateLimiter } from '../requests/rate-limits/limiter.ts'
import { Router } from '../requests/router.ts'
import { tokenHandler } from '../api/balsa/token-service.ts'
import { unaryHandlers } from '../api/balsa/unary-service.ts'
import { watchHandler } from '../api/balsa/watch-service.ts'
import { archiveStatus, setArchiveRequest } from '../wire/archive.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import { clusterMethods } from '../wire/proto.ts'
import { followMethod, forwardMethod, kvMethods, setArchiveMethod } from '../wire/services.ts'
import type { NodeCertificates } from './certificates.ts'
import { lazyConsole } from '../api/console/lazy.ts'
import type { EtcdCallMeter } from '../api/etcd/metrics/call-meter.ts'
import type { NodeHealth } from './health.ts'
import type { PageSources } from './pages.ts'
import { addReflection } from './reflection.ts'
import { digestsHandler, type BackgroundTasks } from './background-tasks.ts'
import { localLogLevel } from '../api/balsa/log-level-service.ts'
import type { Standby } from '../standby/standby.ts'
import { followRequest, followResponse } from '../wire/follow.ts'
import { traceEtcd } from '../api/etcd/tracing.ts'

export interface ServicesDeps extends Pick<ConsoleDeps, 'recorder' | 'controlNode'> {
  readonly config: NodeConfig
  readonly loaded: LoadedReplica
  readonly replica: Replica
  readonly channels: PeerChannels
  readonly observer: RequestObserver
  readonly tracer?: Tracer | undefined
  readonly limiter: RateLimiter
  /** Set with `--etcd-metrics on`. */
  readonly etcdCalls?: EtcdCallMeter | undefined
  readonly health: NodeHealth
  readonly archiveManager: ArchiveManager
  readonly standby: Standby
  readonly backgroundTasks: BackgroundTasks
  readonly certificates: NodeCertificates
  readonly version: string
  readonly buildCommit?: string | undefined
  readonly logger: Logger
  /** The address at which clients reach this node. */
  readonly clientAddress: string
  readonly backlog: NodeBacklog
  readonly accounts: ClientAccounts
  /** The two ports. */
  readonly clients: Server
  readonly peers: Server
}

/**
 * Adds all services to a node's ports. Both ports serve client requests: the peer port gets those that other nodes
 * forward. Returns the services that the node needs afterward.
 */
export function addServices(deps: ServicesDeps): {
  readonly exchanges: ExchangeService
  /** Serves etcd's JSON API and the console. */
  readonly http: PageSources['others']
} {
  const { config, loaded, replica, channels, backgroundTasks, certificates, clients, peers, version } = deps
  const { limiter } = deps
  const { id } = config
  const { members } = loaded
  const { identity } = loaded.directory
  const { clusterId, clusterName } = identity
  const { meter } = deps.observer
  const failed = (error: ErrorDetail): void => meter.failed(error)
  const callers = new Callers(replica)
  const clock = systemClock()
  const budget = new ResponseBudget(clock, deps.backlog)
  const router = new Router({ replica, callers, channels, observer: deps.observer, clock, budget })
  const exchanges = new ExchangeService({ id, replica, router, limiter, callers, channels, clock })
  members.onChange(() => exchanges.clusterChanged())
  const atLeader = {
    archive: operatorMethod(
      replica,
      callers,
      { path: setArchiveMethod.path, request: setArchiveRequest, response: archiveStatus },
      (request) => deps.archiveManager.set(request),
    ),
    follow: operatorMethod(
      replica,
      callers,
      { path: followMethod.path, request: followRequest, response: followResponse },
      (request) => deps.standby.handle(request),
    ),
    members: membersAtLeader(replica, callers, identity),
    transfer: transferAtLeader(replica, callers),
  }
  const { accounts, logger, observer } = deps
  const activity = observer.clients
  const directory = new ClusterClients({
    id,
    replica,
    members,
    channels,
    callers,
    accounts,
    activity,
    clock,
    logger,
  })
  const calls = new Map([
    ...unaryHandlers(router, replica.applied, directory.methods()),
    ...unaryHandlers(router, replica.applied, [...Object.values(KV_METHODS), ...Object.values(atLeader)]),
    ...unaryHandlers(router, replica.applied, limitMethods(replica, callers)),
    ...unaryHandlers(router, replica.applied, INSPECTION_METHODS),
    [kvMethods.IssueToken.path, tokenHandler(replica, callers, failed)],
  ])
  clients.addUnaryHandlers(limitCalls(limiter, callers, calls, grpcError))
  clients.addUnaryHandlers(unaryHandlers(router, replica.applied, [localLogLevel(id, deps.logger, callers)]))
  const watch = watchHandler({
    watches: replica.watches,
    callers,
    limiter,
    limits: config,
    cluster: () => replica.cluster,
  })
  clients.addStreamHandlers(
    new Map([
      [kvMethods.Exchange.path, exchanges.handle],
      [kvMethods.Watch.path, watch],
    ]),
  )
  peers.addUnaryHandlers(calls)
  peers.addUnaryHandlers(new Map([[REPORT.path, reportHandler(() => deps.recorder.report())]]))
  peers.addStreamHandlers(
    new Map([
      [kvMethods.Exchange.path, exchanges.handleRelayed],
      [forwardMethod.path, exchanges.handleForwarded],
    ]),
  )
  const unmeasured = etcdServices({
    id,
    clusterId,
    router,
    limiter,
    atLeader,
    callers,
    replica,
    clock,
    maxRequestBytes: config.maxEtcdRequestBytes ?? config.maxValueBytes,
    maxTxnOps: config.maxTxnOps,
    budget,
    async writeSnapshot(minRevision, signal) {
      const { EtcdSnapshotWriter } = await import('../backup/etcd-snapshot/writer.ts')
      // A snapshot fails well before writes would be refused.
      const options = { directory: config.dataDir, reserveBytes: 2 * config.minFreeBytes, signal }
      return EtcdSnapshotWriter.from(await replica.snapshot(minRevision), options)
    },
    tls: { clients: certificates.clients !== undefined, nodes: certificates.nodes !== undefined },
  })
  const etcd = deps.etcdCalls?.measure(unmeasured) ?? unmeasured
  const etcdOverGrpc = traceEtcd(etcd, 'etcd', deps.tracer)
  clients.addUnaryHandlers(etcdOverGrpc.unary)
  clients.addStreamHandlers(etcdOverGrpc.streams)
  const { Backup, StateDigests, Status } = clusterMethods()
  const digests = digestsHandler(id, clusterId, replica.digests)
  const description = {
    config,
    members,
    clusterId,
    clusterName,
    version,
    buildCommit: deps.buildCommit,
    pid: process.pid,
    clientAddress: deps.clientAddress,
    peerAddress: config.peerAdvertise,
    archive: () => deps.archiveManager.status,
    follow: () => deps.standby.status,
    alarm: () => backgroundTasks.alarm,
    certificates: () => certificates.status,
  }
  const status = statusReaders(replica, description, meter, clock)
  const author = { clusterId, clusterName, nodeId: id, version }
  const backup = backupHandler({ replica, callers, channels, author, clock })
  clients.addService(
    { Status, Backup, StateDigests },
    { Status: statusHandler(status.exact), Backup: backup, StateDigests: digests },
  )
  deps.health.addTo(clients)
  addReflection(clients)
  peers.addService({ Status, StateDigests }, { Status: statusHandler(status.quick), StateDigests: digests })
  const gateway = jsonGateway(traceEtcd(etcd, 'etcd-json', deps.tracer))
  const webConsole = lazyConsole({
    tracer: deps.tracer,
    recorder: deps.recorder,
    controlNode: deps.controlNode,
    config,
    description,
    readStatus: status.quick,
    clients: directory,
    replica,
    router,
    limiter,
    callers,
    channels,
    clock,
  })
  return { exchanges, http: (...request) => gateway(...request) || webConsole(...request) }
}
