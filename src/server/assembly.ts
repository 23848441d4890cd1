import { type Clock, waitAtMost } from '../common/clock.ts'
import type { NodeConfig } from '../config/config.ts'
import { majorityOf } from '../raft/voting/quorum.ts'
import type { LoadedReplica } from '../replica/loading.ts'
import { Replica } from '../replica/replica.ts'
import type { ReplicaDeps } from '../replica/wiring/parts.ts'
import { Admission } from '../requests/admission.ts'
import { CallGuards } from '../requests/call-guard.ts'
import { Callers } from '../requests/callers.ts'
import { dismissClientsWhileStale } from '../requests/dismissals.ts'
import { type PeerChannel, PeerChannels } from '../requests/peer-channels.ts'
import { RateLimiter } from '../requests/rate-limits/limiter.ts'
import { Router } from '../requests/router.ts'
import type { Dial } from '../rpc/message-stream.ts'
import { ResponseBudget } from '../rpc/response-budget.ts'
import { Diagnosis } from '../telemetry/diagnosis.ts'
import { RequestObserver } from '../telemetry/observer.ts'
import { SlowLog } from '../telemetry/slow-log.ts'
import { StreamTransport } from '../transport/stream-transport.ts'
import type { Transport } from '../transport/transport.ts'
import { type ApiEnvironment, type Apis, wireApis } from './apis.ts'
import { type Feature, type FeatureDeps, type Features, featuresOf, type FeatureStatus } from './features.ts'
import { type JoinCaller, RepairLogin } from './repair-login.ts'
import { NodeHealth } from './health.ts'
import { conditionsOf, type NodeCondition } from '../replica/health/conditions.ts'
import { ExternalTokens, type ExternalTokensDeps } from '../requests/issuers/external-tokens.ts'
import { findSigner } from '../requests/issuers/verify.ts'
import { fetchKeySet } from '../config/issuer-key-source.ts'
import { issuerKeysOfPeers } from '../api/balsa/issuer-methods.ts'
import { TokenSigner } from '../requests/tokens/signer.ts'
import { bufferBytes } from '../config/memory-buffers.ts'

/** Everything that a node takes from its machine, besides its disk. A simulation provides its own. */
export interface Environment
  extends
    ApiEnvironment,
    Pick<ReplicaDeps, 'featureLevel' | 'randomBytes' | 'seed'>,
    Pick<FeatureDeps, 'archiveIo' | 'openSource'> {
  /** For the timers that must keep the process alive. Default: `clock`. */
  readonly mainClock?: Clock
  /** The total that the process has sent over the network. */
  readonly sentBytes: () => number
  /** Opens streams to other nodes for Raft, and channels for forwarded calls. */
  readonly dial: Dial
  readonly openChannel: (address: string) => PeerChannel
  /** Default: HTTP, and real signatures. */
  readonly issuerIo?: Pick<ExternalTokensDeps, 'fetchKeySet' | 'findSigner'> | undefined
  /** The login with which the node would join again. */
  readonly joinCaller?: JoinCaller | undefined
  readonly instruments?: Instruments
}

/** Where a simulation observes or controls a node. */
export interface Instruments {
  readonly transportOptions?: { readonly random?: () => number }
  readonly wrapTransport?: (transport: StreamTransport) => Transport
  readonly budget?: ResponseBudget | undefined
  readonly Callers?: typeof Callers
  readonly RequestObserver?: typeof RequestObserver
}

/** The replica, and its connections to other nodes. */
interface ConnectedReplica {
  readonly replica: Replica
  readonly transport: StreamTransport
  readonly channels: PeerChannels
}

/** What every request passes, whichever API it comes from. */
interface RequestPath {
  readonly admission: Admission
  readonly callers: Callers
  readonly externalTokens: ExternalTokens
  readonly guards: CallGuards
  readonly router: Router
  readonly budget: ResponseBudget
  readonly observer: RequestObserver
}

/** A whole node, except for its ports. */
export interface AssembledNode extends Apis, ConnectedReplica, RequestPath {
  readonly features: Features
  readonly health: NodeHealth
  readonly status: () => FeatureStatus
  readonly conditions: () => NodeCondition[]
  /** Resolves once the replica and all features have stopped. */
  readonly stopped: Replica['stopped']
  /** @param peerAddress the address at which other nodes reach this one */
  start(peerAddress: string): Promise<void>
  /**
   * Stops gracefully. A second call skips the waits, except for `finishCalls`.
   *
   * @param finishCalls runs after any handover, while the replica still serves
   */
  stop(finishCalls?: () => Promise<void>): Promise<void>
  /** Stops without handing anything over. */
  halt(): Promise<void>
}

/** Builds a node from its loaded disk, a clock and a network. Servers, simulations and the call counter all use this. */
export function assembleNode(config: NodeConfig, loaded: LoadedReplica, env: Environment): AssembledNode {
  const { clusterId, clusterName } = loaded.directory.identity
  const core = wireReplica(config, loaded, env)
  const requests = wireRequests(config, core, wireExternalTokens(loaded, core, env), env)
  const { channels, replica, transport } = core
  const { admission, budget, callers, guards, observer, router } = requests
  const { archiveIo, clock, logger, openSource, tracer } = env
  const author = { clusterId, clusterName, nodeId: config.id, version: env.version }
  const features = featuresOf({
    archiveIo,
    author,
    channels,
    clock,
    config,
    loaded,
    logger,
    openSource,
    replica,
    tracer,
  })
  const all: readonly Feature[] = Object.values(features)
  const status = (): FeatureStatus =>
    Object.assign({}, ...all.map((each) => each.status?.())) as FeatureStatus
  const caller = config.selfRepair ? env.joinCaller : undefined
  const repairLogin = caller && new RepairLogin({ caller, callers, replica })
  const conditions = (): NodeCondition[] => {
    const [view, { alarm, archive, follow, quotas }] = [replica.view(), status()]
    return conditionsOf({
      ...view,
      ...(view.role === 'leader' && { archive, follow }),
      alarm: alarm ?? view.alarm,
      isQuotaRejecting: quotas.isRejecting,
      rateLimited: requests.admission.limiter.recentlyRefused,
      certificates: env.certificates?.status,
      issuers: requests.externalTokens.keyRing.findings,
      selfRepair: repairLogin?.finding,
    })
  }
  const apis = wireApis(env, {
    admission,
    author,
    budget,
    callers,
    channels,
    config,
    guards,
    loaded,
    observer,
    replica,
    router,
    signer: wireSigner(loaded, core, env),
    transport,
    externalTokens: requests.externalTokens,
    features: all,
    archive: features.archive.manager,
    status,
    conditions,
    refreshConditions: repairLogin && (() => repairLogin.refresh()),
  })
  wireDismissals(loaded, core, env)
  const health = new NodeHealth(() => replica.view(), env.clock)
  const { events } = replica
  for (const topic of [events.readiness, events.status, events.cluster]) topic.observe(() => health.changed())

  const runHooks = (hook: 'drain' | 'releaseDisk' | 'stop'): Promise<unknown> =>
    Promise.all(all.map(async (feature) => feature[hook]?.()))
  const stopped = replica.stopped.then(async (reason) => {
    health.stopped()
    apis.exchanges.close()
    replica.watches.close()
    await runHooks('stop')
    return reason
  })
  let stopping: Promise<void> | undefined
  let isUrgent = false
  let endDrain = (): void => {}
  const drain = async (): Promise<void> => {
    if (!replica.isStopping) health.stopping()
    const ended = new Promise<void>((resolve) => (endDrain = resolve))
    if (config.drainMs > 0 && !isUrgent)
      await waitAtMost(
        env.mainClock ?? env.clock,
        config.drainMs,
        Promise.race([ended, stopped.then(() => {})]),
      )
    await runHooks('drain')
  }
  const stopGracefully = async (finishCalls?: () => Promise<void>): Promise<void> => {
    await replica.prepareStop(drain, () => isUrgent)
    await finishCalls?.()
    await runHooks('releaseDisk')
    await replica.stop()
    await stopped
  }
  return {
    ...{ ...core, ...requests, ...apis, conditions, features, health, status, stopped },
    async start(peerAddress) {
      for (const feature of all) await feature.start?.()
      await replica.start(peerAddress)
    },
    stop(finishCalls) {
      isUrgent = stopping !== undefined
      endDrain()
      return (stopping ??= stopGracefully(finishCalls))
    },
    halt: async () => void (await Promise.all([runHooks('releaseDisk'), replica.stop(), stopped])),
  }
}

function wireReplica(config: NodeConfig, loaded: LoadedReplica, env: Environment): ConnectedReplica {
  const { clientAddress, instruments, mainClock = env.clock } = env
  const { featureLevel, logger, onError, randomBytes, scheduler, seed } = env
  const { clusterId, clusterName, incarnation } = loaded.directory.identity
  const channels = new PeerChannels(loaded.members, env.openChannel, env.clock)
  const transport = new StreamTransport({
    ...instruments?.transportOptions,
    self: { id: config.id, incarnation, clientAddress },
    clusterId,
    clusterName,
    electionMs: config.electionMs,
    logger,
    dial: env.dial,
    maxUnsentBytes: bufferBytes('peerStream', config),
    maxInFlightBytes: bufferBytes('entriesInFlight', config),
    peers: loaded.members.others,
    settings: config.peers,
    clock: mainClock,
  })
  const replica = new Replica(config, loaded, {
    clientAddress,
    featureLevel,
    logger,
    onError,
    randomBytes,
    scheduler,
    seed,
    transport: instruments?.wrapTransport?.(transport) ?? transport,
    clock: mainClock,
    sentBytes: env.sentBytes,
    peerLost: (peer) => channels.lost(peer),
  })
  return { channels, replica, transport }
}

function wireDismissals(
  { members }: LoadedReplica,
  { replica, transport }: ConnectedReplica,
  { accounts, clock }: Environment,
): void {
  const isOutage = (): boolean => {
    const { voters } = members.configuration
    const mayBeUp = voters.filter((id) => id !== members.self && !transport.isDown(id))
    return mayBeUp.length < majorityOf(voters.length)
  }
  dismissClientsWhileStale({ accounts, clock, isOutage, replica })
}

function wireExternalTokens(
  { directory, members }: LoadedReplica,
  { channels, replica }: ConnectedReplica,
  { clock, issuerIo = { fetchKeySet, findSigner }, logger }: Environment,
): ExternalTokens {
  const tokens = new ExternalTokens(replica, {
    ...issuerIo,
    clock,
    logger,
    file: directory.issuerKeys,
    // A call would reopen the channels of a node that has stopped.
    fetchFromPeers: (source) =>
      issuerKeysOfPeers(channels, replica.isStopping ? [] : [...members.others.keys()], source),
    isCaughtUp() {
      const { leader, notReady, notServing, toReplay } = replica.view()
      return leader !== undefined && notReady === undefined && notServing === undefined && toReplay === 0
    },
  })
  replica.events.ticked.observe(tokens.tick.bind(tokens))
  return tokens
}

function wireSigner(
  { directory, members }: LoadedReplica,
  { channels, replica }: ConnectedReplica,
  { clock, logger }: Environment,
): TokenSigner {
  const signer = new TokenSigner({ channels, clock, logger, members, replica, file: directory.tokenKey })
  replica.events.stamped.observe(signer.maintain.bind(signer))
  return signer
}

function wireRequests(
  config: NodeConfig,
  { channels, replica }: ConnectedReplica,
  externalTokens: ExternalTokens,
  env: Environment,
): RequestPath {
  const { clock, cpuMs, instruments, logger, onError, tracer } = env
  const { electionMs, id } = config
  const { core, events } = replica
  const log = new SlowLog(logger, clock, config.slowMs)
  const diagnosis = new Diagnosis({ id, core, events, log, cpuMs, isTracing: tracer !== undefined })
  const hasLease = (lease: bigint): boolean => replica.machine.leases.find(lease) !== undefined
  const observer = new (instruments?.RequestObserver ?? RequestObserver)({
    id,
    clock,
    log,
    diagnosis,
    tracer,
    hasLease,
  })
  const callers = new (instruments?.Callers ?? Callers)(replica, undefined, externalTokens, clock)
  const admission = new Admission(callers, new RateLimiter({ replica, clock, logger }))
  const keySets = externalTokens.keySets.bind(externalTokens)
  const guards = new CallGuards({ replica, callers, keySets, clock, scheduler: env.scheduler })
  const budget = instruments?.budget ?? new ResponseBudget(clock, env.backlog)
  const router = new Router({
    replica,
    callers,
    channels,
    observer,
    clock,
    budget,
    config,
    electionMs,
    onError,
  })
  return { admission, budget, callers, externalTokens, guards, observer, router }
}
