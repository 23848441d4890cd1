import type { Logger } from 'pino'
import { operatorMethod } from '../api/balsa/operator-method.ts'
import { EtcdMetrics } from '../api/etcd/metrics/metrics.ts'
import { callSpans } from '../api/tracing.ts'
import { ArchiveManager, type ArchiveManagerDeps } from '../backup/archive/writer/archive-manager.ts'
import type { BaseAuthor } from '../backup/archive/writer/base.ts'
import type { Clock } from '../common/clock.ts'
import type { NodeConfig } from '../config/config.ts'
import type { DataAlarm } from '../health/findings.ts'
import type { LoadedReplica } from '../replica/loading.ts'
import type { Replica } from '../replica/replica.ts'
import type { CallObserver } from '../requests/interceptors.ts'
import type { PeerChannels } from '../requests/peer-channels.ts'
import type { Method } from '../requests/request.ts'
import type { Tracer } from '../rpc/tracer.ts'
import { hasPaddedPassword, openSource } from '../standby/open-source.ts'
import { Standby, type StandbyDeps } from '../standby/standby.ts'
import { startAuditLog } from '../telemetry/audit.ts'
import type { HistogramMetric, NumberMetric, Reading } from '../telemetry/metrics.ts'
import { QuotaMonitor } from '../telemetry/quota-monitor.ts'
import { archiveStatus, setArchiveRequest } from '../wire/recovery/archive.ts'
import { followRequest, followResponse } from '../wire/recovery/follow.ts'
import { followMethod, setArchiveMethod } from '../wire/services.ts'
import { BackgroundTasks } from './background-tasks.ts'
import { bufferBytes } from '../config/memory-buffers.ts'

/** The features' part of a node's status and metrics. */
export interface FeatureStatus extends Pick<Reading, 'archive' | 'follow' | 'quotas'> {
  readonly alarm: DataAlarm | undefined
}

/** What a feature adds to a node. The hooks are listed in the order in which they run. */
export interface Feature {
  readonly methods?: readonly Method<unknown, unknown>[]
  readonly observer?: CallObserver
  metrics?(): readonly (NumberMetric | HistogramMetric)[]
  status?(): Partial<FeatureStatus>
  /** The replica has not applied anything yet. */
  start?(): Promise<void> | void
  /** The node is about to stop gracefully, and may still be the leader. */
  drain?(): Promise<void>
  /** The data directory is about to be closed. */
  releaseDisk?(): Promise<void>
  /** The replica has stopped. */
  stop?(): Promise<void> | void
}

export interface FeatureDeps {
  readonly config: NodeConfig
  readonly loaded: LoadedReplica
  readonly replica: Replica
  readonly channels: PeerChannels
  readonly author: BaseAuthor
  readonly clock: Clock
  readonly logger: Logger
  readonly tracer?: Tracer | undefined
  /** Default: the archive uses real files and stores. */
  readonly archiveIo?: Pick<ArchiveManagerDeps, 'journal' | 'load'>
  /** Default: a standby connects over the real network. */
  readonly openSource?: StandbyDeps['openSource']
}

/** The features by name. One that the settings turn off adds nothing. */
export type Features = Readonly<
  Record<'audit' | 'backgroundTasks' | 'etcdMetrics' | 'quotas' | 'tracing', Feature>
> & {
  readonly archive: Feature & { readonly manager: ArchiveManager }
  readonly standby: Feature & { readonly manager: Standby }
}

export function featuresOf(deps: FeatureDeps): Features {
  const { config, logger, replica, tracer } = deps
  return {
    audit: config.audit ? { start: () => startAuditLog(replica, logger) } : {},
    archive: archive(deps),
    standby: standby(deps),
    backgroundTasks: backgroundTasks(deps),
    quotas: quotas(deps),
    tracing: tracer === undefined ? {} : { observer: callSpans(tracer) },
    etcdMetrics: config.etcdMetrics ? etcdMetrics(deps) : {},
  }
}

function archive({ archiveIo, author, clock, config, logger, replica }: FeatureDeps): Features['archive'] {
  const manager = new ArchiveManager({
    ...archiveIo,
    author,
    clock,
    logger,
    replica,
    dataDir: config.dataDir,
    maxJournalBytes: bufferBytes('archiveJournal', config),
    uploadBytes: bufferBytes('archiveUpload', config),
  })
  const method = { path: setArchiveMethod.path, request: setArchiveRequest, response: archiveStatus }
  return {
    manager,
    methods: [operatorMethod(replica, method, (request) => manager.set(request))],
    status: () => ({ archive: manager.status }),
    start: () => manager.start(),
    drain: () => manager.flush(),
    stop: () => manager.stop(),
  }
}

function standby({
  author,
  clock,
  config,
  logger,
  openSource: open,
  replica,
}: FeatureDeps): Features['standby'] {
  const manager = new Standby({
    clock,
    logger,
    replica,
    clusterId: author.clusterId,
    openSource: open ?? ((source, prefix) => openSource(source, prefix, config, clock)),
    hasPaddedPassword: () => hasPaddedPassword(config),
  })
  const method = { path: followMethod.path, request: followRequest, response: followResponse }
  return {
    manager,
    methods: [operatorMethod(replica, method, (request) => manager.handle(request))],
    status: () => ({ follow: manager.status }),
    start: () => manager.start(),
    stop: () => manager.stop(),
  }
}

function backgroundTasks({ channels, clock, config, loaded, logger, replica }: FeatureDeps): Feature {
  const { directory, members } = loaded
  const tasks = new BackgroundTasks(config, { channels, clock, directory, logger, members, replica })
  return {
    status: () => ({ alarm: tasks.alarm }),
    start: () => tasks.start(),
    releaseDisk: () => tasks.stop(),
    // After a failure, the scrubber may be waiting for a disk that never responds.
    stop: () => void tasks.stop(),
  }
}

function quotas({ clock, config, logger, replica }: FeatureDeps): Feature {
  const monitor = new QuotaMonitor(replica, clock, logger)
  return {
    status: () => ({
      quotas: {
        exceeded: monitor.counts,
        isRejecting: monitor.isRejecting,
        showsPrefixes: config.metricsPrefixes,
      },
    }),
  }
}

function etcdMetrics({ channels, clock, config, replica }: FeatureDeps): Feature {
  const metrics = new EtcdMetrics({ channels, clock, replica, minFreeBytes: config.minFreeBytes })
  return { observer: metrics.calls.observer, metrics: () => metrics.metrics, stop: () => metrics.close() }
}
