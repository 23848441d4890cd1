import type { MethodDefinition } from '@grpc/grpc-js'
import { backupHandler } from '../api/balsa/backup-service.ts'
import { ClusterClients } from '../api/balsa/clients-service.ts'
import {
  type NodeDescription,
  type ReadStatus,
  statusReaders,
  transferAtLeader,
} from '../api/balsa/cluster-service.ts'
import { ExchangeService } from '../api/balsa/exchange/service.ts'
import { INSPECTION_METHODS, jobCheckMethod } from '../api/balsa/inspection.ts'
import { limitMethods } from '../api/balsa/limit-methods.ts'
import { locksRoutes } from '../api/balsa/locks/service.ts'
import { nodeLogLevel } from '../api/balsa/log-level-service.ts'
import { membersAtLeader } from '../api/balsa/members-service.ts'
import { withPeerSurvey } from '../api/balsa/peer-survey.ts'
import { tokenHandler } from '../api/balsa/token-service.ts'
import { unaryRoutes } from '../api/balsa/unary-service.ts'
import { watchHandler } from '../api/balsa/watch-service.ts'
import type { ConsoleDeps } from '../console/method.ts'
import { REPORT, reportHandler } from '../console/raft/collector.ts'
import { RaftRecorder } from '../console/raft/recorder.ts'
import type { EtcdStream } from '../api/etcd/calls.ts'
import { type EtcdServices, etcdServices } from '../api/etcd/services.ts'
import type { Clock } from '../common/clock.ts'
import type { Admission } from '../requests/admission.ts'
import { type Api, type Handlers, intercept, type UnaryRoute } from '../requests/interceptors.ts'
import { KV_METHODS } from '../requests/kv-methods.ts'
import type { Router } from '../requests/router.ts'
import type { AcceptedStream } from '../rpc/accepted-stream.ts'
import type { NodeBacklog } from '../rpc/backlog.ts'
import type { ClientAccounts } from '../rpc/client-accounts.ts'
import type { CountedCall } from '../rpc/counted-call.ts'
import { grpcError, internalStatus } from '../rpc/grpc-errors.ts'
import { handlersOf } from '../rpc/grpc-js-handlers.ts'
import type { ResponseBudget } from '../rpc/response-budget.ts'
import { status as grpcStatus } from '../rpc/status.ts'
import type { Tracer } from '../rpc/tracer.ts'
import type { Scheduler } from '../common/scheduler.ts'
import type { RequestObserver } from '../telemetry/observer.ts'
import type { StreamTransport } from '../transport/stream-transport.ts'
import type { StatusRequest } from '../wire/admin/cluster.ts'
import { clusterMethods } from '../wire/proto.ts'
import { forwardMethod, kvMethods, pingMethod, statusMethod, taggedPath } from '../wire/services.ts'
import type { NodeCertificates } from './certificates.ts'
import type { Feature, FeatureDeps, FeatureStatus } from './features.ts'
import type { EtcdNodeDeps } from '../api/etcd/node.ts'
import type { NodeCondition } from '../replica/health/conditions.ts'
import { type MemoryHolders, memoryLedgerOf } from './memory-ledger.ts'
import { EtcdSnapshotWriter } from '../backup/etcd-snapshot/writer.ts'
import { type ErrorHandler, guarded } from '../common/error-handler.ts'
import type { Logger } from 'pino'
import type { CallGuards } from '../requests/call-guard.ts'
import type { Callers } from '../requests/callers.ts'
import { explainTokenAtLeader, localIssuerKeys } from '../api/balsa/issuer-methods.ts'
import type { ExternalTokens } from '../requests/issuers/external-tokens.ts'
import type { TokenSigner } from '../requests/tokens/signer.ts'
import { fenceAtLeader } from '../requests/outcome-tracker.ts'
import type { BodyPool } from '../api/etcd/json/body-writer.ts'
import { bufferBytes } from '../config/memory-buffers.ts'
import type { ProcessUsage } from '../telemetry/activity.ts'

/** The host dependencies of the APIs. */
export interface ApiEnvironment extends ProcessUsage {
  readonly clock: Clock
  readonly logger: Logger
  readonly scheduler: Scheduler
  /** Fractional milliseconds since the Unix epoch. */
  readonly machineTime: () => number
  readonly version: string
  readonly buildCommit?: string | undefined
  /** The address at which clients reach this node. */
  readonly clientAddress: string
  readonly accounts: ClientAccounts
  /** Tracks unread responses on both ports. */
  readonly backlog: NodeBacklog
  /** Default: no TLS. */
  readonly certificates?: Pick<NodeCertificates, 'clients' | 'nodes' | 'status'>
  readonly tracer?: Tracer | undefined
  readonly onError: ErrorHandler
}

/** The parts of the node that the APIs use. */
interface ApiDeps extends Pick<FeatureDeps, 'author' | 'channels' | 'config' | 'loaded' | 'replica'> {
  readonly callers: Callers
  readonly signer: TokenSigner
  readonly admission: Admission
  readonly externalTokens: ExternalTokens
  readonly guards: CallGuards
  readonly budget: ResponseBudget
  readonly observer: RequestObserver
  readonly router: Router
  readonly transport: StreamTransport
  readonly features: readonly Feature[]
  readonly archive: MemoryHolders['archive']
  readonly status: () => FeatureStatus
  readonly conditions: () => readonly NodeCondition[]
  readonly refreshConditions?: NodeDescription['refreshConditions']
}

export interface Apis {
  /** The gRPC handlers of the two ports. The peer port also serves the client requests that other nodes forward. */
  readonly forClients: readonly Handlers<AcceptedStream>[]
  readonly forPeers: readonly Handlers<AcceptedStream>[]
  /** The services behind the plain HTTP APIs. */
  readonly etcd: EtcdServices
  readonly forEtcdJson: Handlers<EtcdStream & CountedCall>
  readonly jsonBodies: BodyPool
  readonly consoleDeps: Omit<ConsoleDeps, 'controlNode'>
  readonly exchanges: ExchangeService
}

/** Builds Balsa's API and etcd's, and puts every method behind the same interceptors. */
export function wireApis(env: ApiEnvironment, deps: ApiDeps): Apis {
  const { accounts, clock, logger, machineTime, onError, scheduler, tracer } = env
  const { admission, budget, callers, channels, config, loaded, observer, replica, router } = deps
  const { id } = config
  const exchanges = new ExchangeService({ admission, channels, id, replica, router, scheduler })
  const clusterChanged = (): void => exchanges.clusterChanged()
  loaded.members.onChange(guarded(clusterChanged, onError))
  replica.events.cluster.observe(clusterChanged)
  replica.events.stale.observe((state, previous) => [state, previous].includes('current') && clusterChanged())
  // During a leadership transfer, client requests wait here, so clients need not look for another node yet.
  replica.events.status.observe(({ transferring }) => transferring === true || clusterChanged())
  const atLeader = {
    members: membersAtLeader(replica, loaded.directory.identity),
    transfer: transferAtLeader(replica),
  }
  const clients = new ClusterClients({
    accounts,
    channels,
    clock,
    id,
    logger,
    replica,
    members: loaded.members,
    activity: observer.clients,
  })
  const jsonBodies = { scheduler, onError, maxBytes: bufferBytes('jsonResponses', config), waitingBytes: 0 }
  const description = descriptionOf(env, deps, { ...deps, backlog: env.backlog, jsonBodies })
  const status = statusOfNodes(clock, deps, description)
  const recorder = new RaftRecorder(replica.core, replica.events, machineTime)
  const { forClients, forPeers } = balsaApis(env, deps, { atLeader, clients, exchanges, recorder, status })
  const etcd = etcdApi(env, deps, atLeader)
  const observers = deps.features.flatMap((feature) => feature.observer ?? [])
  return {
    forClients: [
      intercept('balsa', forClients, admission, observers),
      intercept<AcceptedStream>('etcd', etcd, admission, observers),
    ],
    forPeers: [intercept('balsa', forPeers, admission, [])],
    forEtcdJson: intercept<EtcdStream & CountedCall>('etcd-json', etcd, admission, observers),
    consoleDeps: {
      admission,
      budget,
      callers,
      channels,
      clock,
      config,
      onError,
      replica,
      router,
      signer: deps.signer,
      tracer,
      clients,
      description,
      readStatus: status.quick,
      recorder,
    },
    etcd,
    exchanges,
    jsonBodies,
  }
}

function statusOfNodes(
  clock: Clock,
  { channels, observer, replica }: ApiDeps,
  description: NodeDescription,
): BalsaParts['status'] {
  const { exact, quick } = statusReaders(replica, description, observer.meter, clock)
  return {
    quick,
    exact: withPeerSurvey(exact, {
      clock,
      peers: () => replica.view().peers,
      learners: () => description.members.configuration.learners,
      fetchStatus: (id, timeoutMs) => channels.invoke(statusMethod, { activityMs: 0 }, id, timeoutMs),
    }),
  }
}

interface BalsaParts {
  readonly atLeader: EtcdNodeDeps['atLeader']
  readonly clients: ClusterClients
  readonly exchanges: ExchangeService
  readonly recorder: RaftRecorder
  readonly status: Readonly<Record<'exact' | 'quick', ReadStatus>>
}

function balsaApis(
  { clock, logger }: ApiEnvironment,
  deps: ApiDeps,
  { atLeader, clients, exchanges, recorder, status }: BalsaParts,
): Record<'forClients' | 'forPeers', Api<AcceptedStream>> {
  const { admission, author, callers, channels, config, guards, observer, replica, router } = deps
  const { id } = config
  const { Backup, StateDigests, Status } = clusterMethods()
  const shared: [string, UnaryRoute][] = [
    ...unaryRoutes(router, replica.applied, [
      ...Object.values(KV_METHODS),
      ...Object.values(atLeader),
      ...INSPECTION_METHODS,
      jobCheckMethod(replica),
      ...limitMethods(replica),
      explainTokenAtLeader(replica, deps.externalTokens, callers),
      ...clients.methods(),
      nodeLogLevel({ channels, id, logger, members: deps.loaded.members, replica }),
      ...deps.features.flatMap(({ methods = [] }) => methods),
    ]),
    [
      kvMethods.IssueToken.path,
      {
        class: 'read',
        handle: tokenHandler({ callers, clock, replica, signer: deps.signer }, (error) =>
          observer.rejected(error),
        ),
      },
    ],
    probe(StateDigests, async () => ({ id, clusterId: author.clusterId, digests: replica.digests.list })),
  ]
  const watch = watchHandler({
    admission,
    guards,
    watches: replica.watches,
    limits: config,
    cluster: () => replica.cluster,
  })
  const queueBytes = bufferBytes('backupChunks', config)
  const backup = backupHandler({ author, channels, clock, guards, queueBytes, replica })
  const forClients = balsaApi(
    [
      ...shared,
      ...locksRoutes({ clock, config, replica, router }, guards),
      probe(Status, (request) => status.exact(request as StatusRequest)),
    ],
    [
      [kvMethods.Exchange.path, exchanges.handle],
      [kvMethods.Watch.path, watch],
      ...handlersOf({ Backup }, { Backup: backup }),
    ],
  )
  const forPeers = balsaApi(
    [
      ...shared,
      ...unaryRoutes(router, replica.applied, [localIssuerKeys(deps.externalTokens), fenceAtLeader(replica)]),
      ...taggedRoutes(shared),
      [REPORT.path, { class: 'probe', handle: reportHandler(() => recorder.report()) }],
      probe(Status, (request) => status.quick(request as StatusRequest)),
    ],
    [
      ...deps.transport.streamHandlers,
      [pingMethod.path, (stream) => replica.speed.accept(stream)],
      [kvMethods.Exchange.path, exchanges.handleRelayed],
      [forwardMethod.path, exchanges.handleForwarded],
      [taggedPath(forwardMethod.path), exchanges.handleForwarded],
    ],
  )
  return { forClients, forPeers }
}

function taggedRoutes(routes: readonly [string, UnaryRoute][]): [string, UnaryRoute][] {
  return routes
    .filter(([, route]) => route.class === 'write')
    .map(([path, route]) => [taggedPath(path), route])
}

function balsaApi(
  unary: readonly [string, UnaryRoute][],
  streams: readonly (readonly [string, (stream: AcceptedStream) => void])[],
): Api<AcceptedStream> {
  return { unary: new Map(unary), streams: new Map(streams), statusOf: grpcError }
}

function etcdApi(
  { certificates, clock }: ApiEnvironment,
  deps: ApiDeps,
  atLeader: EtcdNodeDeps['atLeader'],
): EtcdServices {
  const { admission, budget, callers, conditions, config, replica, router } = deps
  return etcdServices({
    admission,
    budget,
    callers,
    clock,
    conditions,
    replica,
    router,
    signer: deps.signer,
    guards: deps.guards,
    id: config.id,
    clusterId: deps.author.clusterId,
    atLeader,
    maxRequestBytes: config.maxEtcdRequestBytes ?? config.maxValueBytes,
    electionMs: config.electionMs,
    maxTxnOps: config.maxTxnOps,
    async writeSnapshot(minRevision, signal) {
      // A snapshot fails well before writes would be refused.
      const options = { directory: config.dataDir, reserveBytes: 2 * config.minFreeBytes, signal }
      return EtcdSnapshotWriter.from(await replica.snapshot(minRevision), options)
    },
    tls: { clients: certificates?.clients !== undefined, nodes: certificates?.nodes !== undefined },
  })
}

function descriptionOf(
  env: ApiEnvironment,
  { author, conditions, config, loaded, refreshConditions, status }: ApiDeps,
  holders: MemoryHolders,
): NodeDescription {
  return {
    ...author,
    config,
    members: loaded.members,
    buildCommit: env.buildCommit,
    pid: process.pid,
    usage: env,
    clientAddress: env.clientAddress,
    peerAddress: config.peerAdvertise,
    archive: () => status().archive,
    follow: () => status().follow,
    conditions,
    refreshConditions,
    memoryUse: () => memoryLedgerOf(holders),
    certificates: () => env.certificates?.status ?? [],
  }
}

/** A method that describes this node, and so bypasses the router. */
function probe<Response>(
  method: MethodDefinition<object, Response>,
  respond: (request: object) => Promise<Response>,
): [string, UnaryRoute] {
  const handle: UnaryRoute['handle'] = (call) => {
    let request: object
    try {
      request = method.requestDeserialize(Buffer.from(call.request))
    } catch (error) {
      return call.fail({ code: grpcStatus.INTERNAL, details: (error as Error).message })
    }
    respond(request)
      .then((response) => call.respond(method.responseSerialize(response)))
      .catch((error) => call.fail(internalStatus(error)))
  }
  return [method.path, { class: 'probe', handle }]
}
