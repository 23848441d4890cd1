import { isUtf8 } from 'node:buffer'
import { monitorEventLoopDelay, performance } from 'node:perf_hooks'
import type { Metric, Registry } from '@prometheus-io/client'
import { DURATION_BOUNDS_MS, type DurationHistogram } from '../common/clock.ts'
import type { NodeConfig } from '../config/config.ts'
import { KV_LIMITS } from '../kv/limits.ts'
import { CONDITIONS, isNodeCondition } from '../health/conditions.ts'
import { isArchiveFailing, isStandbyFailing, isStandbyLagging, lagBehind } from '../health/progress.ts'
import type { DiskStatus } from '../replica/health/disk-status.ts'
import type { Replica, ReplicaView } from '../replica/replica.ts'
import type { RateLimiter } from '../requests/rate-limits/limiter.ts'
import { METHODS, type RequestMeter, TIMED_EVERY } from '../requests/request-meter.ts'
import type { OpenConnections } from '../rpc/open-connections.ts'
import type { ArchiveStatus } from '../wire/recovery/archive.ts'
import type { CertificateStatus } from '../wire/admin/cluster.ts'
import type { FollowStatus } from '../wire/recovery/follow.ts'
import { type LimitMode, usageRatio } from '../wire/access/limits.ts'
import type { NodeCondition } from '../replica/health/conditions.ts'
import { loadPackage } from '../workarounds/load-package.ts'

/** The sampling interval for event loop delay, in milliseconds. Each sample wakes an idle process. */
const SAMPLE_INTERVAL_MS = 100

const NODE_CONDITIONS = Object.keys(CONDITIONS).filter(isNodeCondition)

/** Reads the node's state. `NodeMetrics` adds the event loop delay. */
export type ReadNode = () => Promise<Omit<Reading, 'eventLoopDelay'>>

type Durations = Pick<DurationHistogram, 'counts' | 'sumMs'>

type Labels = Readonly<Record<string, string>>

/** One node's metrics in the Prometheus text format. Nothing is global, because a process may run several nodes. */
export class NodeMetrics {
  readonly #read: ReadNode
  readonly #metrics: readonly (NumberMetric | HistogramMetric)[]
  /** Loaded at the first scrape. */
  #registry: Registry | undefined
  readonly #eventLoop = monitorEventLoopDelay({ resolution: SAMPLE_INTERVAL_MS })
  #reading: Reading | undefined

  /** @param optional metrics that a setting has enabled */
  constructor(read: ReadNode, optional: readonly (NumberMetric | HistogramMetric)[] = []) {
    this.#read = read
    this.#metrics = [...METRICS, ...optional]
    this.#eventLoop.enable()
  }

  /** Reads the node, and returns all metrics. */
  async text(): Promise<string> {
    const registry = (this.#registry ??= this.#newRegistry())
    const reading = await this.#read()
    this.#reading = { ...reading, eventLoopDelay: this.#eventLoopDelay() }
    return registry.metrics()
  }

  /** Stops measuring. */
  close(): void {
    this.#eventLoop.disable()
  }

  /**
   * The metric classes of Prometheus's client are unsuitable: a gauge without a value reports 0, and a histogram cannot be
   * given bucket counts. The registry only calls `get`.
   */
  #newRegistry(): Registry {
    const { Registry } = loadPackage('prometheus')
    const registry = new Registry()
    for (const metric of this.#metrics) {
      const { name, help, type } = metric
      const get = () => Promise.resolve({ name, help, type, values: valuesOf(metric, this.#reading!) })
      registry.registerMetric({ name, help, type, get } as unknown as Metric)
    }
    return registry
  }

  #eventLoopDelay(): EventLoopDelay | undefined {
    const delay = this.#eventLoop
    if (delay.count === 0) return undefined
    // A delay is measured from one timer to the next, so it includes the interval.
    const seconds = (nanoseconds: number): number =>
      Math.max(0, nanoseconds / 1e9 - SAMPLE_INTERVAL_MS / 1000)
    const result = {
      median: seconds(delay.percentile(50)),
      p99: seconds(delay.percentile(99)),
      max: seconds(delay.max),
    }
    delay.reset()
    return result
  }
}

/** The samples of a metric; none if its value is unknown. */
function valuesOf(metric: NumberMetric | HistogramMetric, reading: Reading): object[] {
  const { labels = [] } = metric
  if (metric.type === 'histogram')
    return metric
      .read(reading)
      .flatMap(([durations, ...labelValues]) => samplesOf(metric, durations, toLabels(labels, labelValues)))
  const result = metric.read(reading) ?? []
  if (typeof result === 'number') return [{ value: result, labels: {} }]
  return result.map(([value, ...labelValues]) => ({ value, labels: toLabels(labels, labelValues) }))
}

/** Reads the progress of the archive, which only the leader knows. */
function archiveMetric(
  read: (archive: ArchiveStatus) => number | undefined,
): (reading: Reading) => number | undefined {
  return ({ archive, view }) => (archive !== null && view.role === 'leader' ? read(archive) : undefined)
}

/** Distinct prefixes need distinct labels, so one that is not valid UTF-8 is shown in hexadecimal. */
function prefixLabel(prefix: Uint8Array): string {
  const bytes = Buffer.from(prefix)
  return isUtf8(bytes) ? bytes.toString() : `0x${bytes.toString('hex')}`
}

function toLabels(names: readonly string[], values: readonly string[]): Labels {
  return Object.fromEntries(names.map((name, i) => [name, values[i]!]))
}

/** The samples of a histogram. Buckets are cumulative. */
function samplesOf(metric: HistogramMetric, { counts, sumMs }: Durations, labels: Labels): object[] {
  const { name, boundsMs = DURATION_BOUNDS_MS } = metric
  let count = 0
  const buckets = [...boundsMs, Infinity].map((bound, i) => {
    count += counts[i]!
    const le = bound === Infinity ? '+Inf' : String(bound / 1000)
    return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: count }
  })
  return [
    ...buckets,
    { metricName: `${name}_sum`, labels, value: sumMs / 1000 },
    { metricName: `${name}_count`, labels, value: count },
  ]
}

/** The state of a node at the time of a scrape. */
export interface Reading {
  readonly version: string
  readonly buildCommit?: string | undefined
  readonly isReady: boolean
  readonly memoryUse: readonly { readonly name: string; readonly bytes: number }[]
  readonly conditions: readonly NodeCondition[]
  readonly archive: ArchiveStatus | null
  readonly follow: FollowStatus | null
  readonly quotas: {
    readonly exceeded: Readonly<Record<LimitMode, number>>
    readonly isRejecting: boolean
    readonly showsPrefixes: boolean
  }
  readonly replica: Replica
  readonly internalErrors: number
  readonly meter: RequestMeter
  readonly limiter: Pick<RateLimiter, 'exceeded' | 'usage'>
  /** Computed once for all metrics, because it is expensive. */
  readonly view: ReplicaView
  /** Undefined if the disk does not respond in time. */
  readonly disk: DiskStatus | undefined
  readonly connections: Readonly<Record<'clients' | 'nodes', Pick<OpenConnections, 'count' | 'refused'>>>
  /** Undefined if nothing was measured since the last reading. */
  readonly eventLoopDelay: EventLoopDelay | undefined
  readonly memory: NodeJS.MemoryUsage
  readonly forcedCollections: Durations
  readonly config: Pick<NodeConfig, 'memory' | 'memorySource'>
  readonly certificates: readonly CertificateStatus[]
}

/** How long work waited for the event loop since the last reading, in seconds. */
export interface EventLoopDelay {
  readonly median: number
  readonly p99: number
  readonly max: number
}

/** A value, followed by its label values in order. */
type Labeled<Value> = readonly [value: Value, ...labels: readonly string[]]

interface MetricInfo {
  readonly name: string
  readonly help: string
  readonly labels?: readonly string[]
}

/** A number that is read on each scrape. `read` returns undefined if it is currently unknown. */
export interface NumberMetric extends MetricInfo {
  readonly type: 'counter' | 'gauge'
  readonly read: (node: Reading) => number | undefined | readonly Labeled<number>[]
}

/** Durations, in seconds. */
export interface HistogramMetric extends MetricInfo {
  readonly type: 'histogram'
  /** The upper bounds of the buckets. Default: DURATION_BOUNDS_MS. */
  readonly boundsMs?: readonly number[]
  readonly read: (node: Reading) => readonly Labeled<Durations>[]
}

/** A gauge without labels. */
export function gauge(name: string, help: string, read: NumberMetric['read']): NumberMetric {
  return { name, type: 'gauge', help, read }
}

/** A counter without labels. */
export function counter(name: string, help: string, read: NumberMetric['read']): NumberMetric {
  return { name, type: 'counter', help, read }
}

const ROLES = ['leader', 'follower', 'candidate'] as const

const SECONDS_PER_MS = 1 / 1000

/**
 * All metrics of a node. To add one, list it here and in the table in docs/metrics.md, which a test compares with
 * this list. Most values come from `replica` and its `view`; for any other, add a field to `Reading` and set it in
 * node.ts.
 */
export const METRICS: readonly (NumberMetric | HistogramMetric)[] = Object.freeze([
  // ---- the node ----
  {
    name: 'balsa_build_info',
    type: 'gauge',
    labels: ['version', 'commit'],
    help: 'Always 1, labeled with the version and commit of Balsa',
    read: ({ version, buildCommit = '' }) => [[1, version, buildCommit]],
  },
  gauge('balsa_ready', '1 if /readyz passes', ({ isReady }) => Number(isReady)),
  {
    name: 'balsa_condition',
    type: 'gauge',
    labels: ['kind'],
    help: '1 while the node has this condition',
    read: ({ conditions }) =>
      NODE_CONDITIONS.map((kind) => [Number(conditions.some((each) => each.kind === kind)), kind]),
  },
  gauge('balsa_alarm', '1 if data is damaged or has diverged, or there are two clusters', ({ conditions }) =>
    Number(conditions.some(({ kind }) => CONDITIONS[kind].etcdAlarm === 'CORRUPT')),
  ),
  // ---- Raft ----
  {
    name: 'balsa_raft_role',
    type: 'gauge',
    labels: ['role'],
    help: '1 for the current role',
    read({ view }) {
      const role = view.role === 'preCandidate' ? 'candidate' : view.role
      return ROLES.map((each) => [Number(each === role), each])
    },
  },
  gauge('balsa_raft_term', 'Current term', ({ view }) => view.term),
  counter(
    'balsa_raft_leader_changes_total',
    'Leader changes seen by this node',
    ({ view }) => view.leaderChanges,
  ),
  gauge('balsa_raft_commit_index', 'Last log index known to be committed', ({ view }) => view.commitIndex),
  gauge('balsa_raft_applied_index', 'Last log index applied', ({ view }) => view.lastApplied),
  {
    name: 'balsa_peer_round_trip_seconds',
    type: 'gauge',
    labels: ['peer'],
    help: 'Round trip to another voter, p95 over 8 seconds',
    read: ({ view }) => [...(view.roundTrips ?? [])].map(([id, { highMs }]) => [highMs / 1000, id] as const),
  },
  {
    name: 'balsa_raft_follower_lag_entries',
    type: 'gauge',
    labels: ['follower'],
    help: 'Entries a follower has not acknowledged (leader only)',
    read: ({ view }) =>
      view.followers.flatMap(({ id, matchIndex }) => {
        const isConnected = view.peers.some((peer) => peer.id === id && peer.connected)
        const lag = lagBehind(view.lastIndex, matchIndex, isConnected)
        return lag === undefined ? [] : [[lag, id] as const]
      }),
  },
  {
    name: 'balsa_raft_peer_connected',
    type: 'gauge',
    labels: ['peer'],
    help: '1 if connected to the peer',
    read: ({ view }) => view.peers.map(({ id, connected }) => [Number(connected), id]),
  },
  // ---- requests ----
  {
    name: 'balsa_requests_total',
    type: 'counter',
    labels: ['method'],
    help: 'Valid requests received',
    read: ({ meter }) => METHODS.map((method) => [meter.countOf(method), method]),
  },
  {
    name: 'balsa_request_duration_seconds',
    type: 'histogram',
    labels: ['method'],
    help: `Server-side time of successful requests, sampled 1 in ${TIMED_EVERY}`,
    read: ({ meter }) => METHODS.map((method) => [meter.durationsOf(method), method]),
  },
  {
    name: 'balsa_requests_failed_total',
    type: 'counter',
    labels: ['code', 'outcome'],
    help: 'Failed requests; the outcome is `not_executed` or `unknown`',
    read: ({ meter }) =>
      [...meter.failures].flatMap(([code, { notExecuted, unknown }]) => [
        [notExecuted, code, 'not_executed'],
        [unknown, code, 'unknown'],
      ]),
  },
  {
    name: 'balsa_resent_writes_total',
    type: 'counter',
    help: 'Writes sent again because a leader or its connection lost them',
    read: ({ meter }) => meter.resentWrites,
  },
  {
    name: 'balsa_batch_waits_total',
    type: 'counter',
    labels: ['reason'],
    help: 'Times that writes began to wait for the next batch (leader only)',
    read: ({ replica }) => Array.from(replica.batchWaits, ([reason, count]) => [count, reason]),
  },
  {
    name: 'balsa_internal_errors_total',
    type: 'counter',
    help: 'Unexpected errors that the node survived; the log has the details',
    read: ({ internalErrors }) => internalErrors,
  },
  // ---- the disk and the data ----
  {
    name: 'balsa_log_write_duration_seconds',
    type: 'histogram',
    help: 'Time to write and sync a log batch',
    read: ({ replica }) => [[replica.logWrites.durations]],
  },
  gauge(
    'balsa_log_write_running_seconds',
    'Age of the log write in progress, or 0',
    ({ replica }) => replica.logWrites.runningMs * SECONDS_PER_MS,
  ),
  gauge('balsa_log_bytes', 'Log size on disk', ({ disk }) => disk?.logBytes),
  gauge(
    'balsa_state_bytes',
    'State size on disk: keys, history and sessions',
    ({ disk }) => disk?.stateBytes,
  ),
  gauge('balsa_state_live_bytes', 'State used by current values', ({ disk }) => disk?.stateSpace.liveBytes),
  gauge('balsa_state_history_bytes', 'State used by history', ({ disk }) => disk?.stateSpace.historyBytes),
  gauge(
    'balsa_history_used_ratio',
    'Fraction of the history limit in use',
    ({ replica }) => replica.historyUse.usedRatio,
  ),
  gauge(
    'balsa_history_next_revision',
    'Revisions below this are compacted next',
    ({ replica }) => replica.historyUse.nextRevision,
  ),
  gauge(
    'balsa_state_reclaimable_bytes',
    'State waiting to be reclaimed',
    ({ disk }) => disk?.stateSpace.reclaimableBytes,
  ),
  gauge('balsa_disk_free_bytes', 'Free space on the data disk', ({ disk }) => disk?.freeBytes),
  gauge(
    'balsa_disk_low',
    '1 if free space is below `--min-free-bytes`',
    ({ disk }) => disk && Number(disk.lowOnSpace),
  ),
  {
    name: 'balsa_forced_gc_duration_seconds',
    type: 'histogram',
    help: 'Pauses for garbage collections that a small node forced',
    read: ({ forcedCollections }) => [[forcedCollections]],
  },
  {
    name: 'balsa_memory_limit_bytes',
    type: 'gauge',
    labels: ['source'],
    help: 'Memory that this node may use, and where that limit comes from',
    read: ({ config: { memory, memorySource } }) =>
      memorySource === undefined ? [] : [[memory, memorySource]],
  },
  {
    name: 'balsa_memory_used_bytes',
    type: 'gauge',
    labels: ['part'],
    help: 'Memory that grows with what clients do, as calculated',
    read: ({ memoryUse }) => memoryUse.map(({ bytes, name }) => [bytes, name]),
  },
  gauge(
    'balsa_memory_budget_used_ratio',
    "Share of the index's memory budget in use",
    ({ view }) => view.memory?.usedRatio ?? 0,
  ),
  gauge('balsa_memory_low', '1 if new keys are refused for lack of memory', ({ view }) =>
    Number(view.memory?.isLow === true),
  ),
  gauge(
    'balsa_checkpoint_age_seconds',
    'Time since the last checkpoint',
    ({ disk }) => disk && disk.checkpointAgeMs * SECONDS_PER_MS,
  ),
  gauge('balsa_revision', 'Current store revision', ({ view }) => view.revision),
  gauge('balsa_sessions', 'Open client sessions', ({ view }) => view.sessions),
  gauge('balsa_leases', 'Active leases', ({ view }) => view.leases),
  gauge('balsa_leases_limit', 'Leases at which new expiring keys are refused', () => KV_LIMITS.maxLeases),
  gauge('balsa_quota_max_used_ratio', 'Usage of the fullest quota, or 0', ({ replica }) =>
    Math.max(0, ...replica.machine.quotas.map(usageRatio)),
  ),
  {
    name: 'balsa_quota_used_ratio',
    type: 'gauge',
    labels: ['prefix'],
    help: 'Usage of each quota (with `--metrics-prefixes on`)',
    read: ({ replica, quotas }) =>
      quotas.showsPrefixes
        ? replica.machine.quotas.map((usage) => [usageRatio(usage), prefixLabel(usage.quota.prefix)])
        : undefined,
  },
  {
    name: 'balsa_quota_exceeded_total',
    type: 'counter',
    labels: ['result'],
    help: 'Writes over a quota while leader: `rejected` or `logged`',
    read: ({ quotas: { exceeded } }) => [
      [exceeded.enforce, 'rejected'],
      [exceeded.log, 'logged'],
    ],
  },
  gauge('balsa_watches', 'Open watches on this node', ({ replica }) => replica.watches.size),
  {
    name: 'balsa_fast_writes_total',
    type: 'counter',
    labels: ['result'],
    help: 'Fast writes `held`, or `refused` and left to the normal path',
    read: ({ view: { fastWrites } }) => [
      [fastWrites.held, 'held'],
      [fastWrites.refused, 'refused'],
    ],
  },
  gauge(
    'balsa_fast_writes_pending',
    'Fast writes held but not applied',
    ({ view }) => view.fastWrites.pending,
  ),
  gauge('balsa_cache_bytes', 'Memory used by the value cache', ({ view }) => view.cache.bytes),
  {
    name: 'balsa_cache_reads_total',
    type: 'counter',
    labels: ['result'],
    help: 'Value cache reads: `hit` or `miss`',
    read: ({ view: { cache } }) => [
      [cache.hits, 'hit'],
      [cache.misses, 'miss'],
    ],
  },
  // ---- connections ----
  {
    name: 'balsa_connections',
    type: 'gauge',
    labels: ['port'],
    help: 'Open connections from `clients` or `nodes`',
    read: ({ connections: { clients, nodes } }) => [
      [clients.count, 'clients'],
      [nodes.count, 'nodes'],
    ],
  },
  {
    name: 'balsa_connections_refused_total',
    type: 'counter',
    labels: ['port'],
    help: 'Connections refused at the connection or open file limit',
    read: ({ connections: { clients, nodes } }) => [
      [clients.refused, 'clients'],
      [nodes.refused, 'nodes'],
    ],
  },
  {
    name: 'balsa_certificate_expiry_timestamp_seconds',
    type: 'gauge',
    labels: ['port'],
    help: 'Certificate expiry, in Unix time',
    read: ({ certificates }) =>
      certificates.map(({ port, expiresAtMs }) => [expiresAtMs * SECONDS_PER_MS, port]),
  },
  // ---- the archive ----
  gauge('balsa_archive_enabled', '1 if the archive is on', ({ archive }) => Number(archive !== null)),
  gauge(
    'balsa_archive_failing',
    '1 if the archive is failing or late (leader only)',
    archiveMetric((archive) => Number(isArchiveFailing(archive))),
  ),
  {
    name: 'balsa_archive_lag_seconds',
    type: 'gauge',
    help: 'Age of the oldest unarchived change (leader only)',
    // A leader that has not read the archive yet knows only the age of its own changes.
    read: archiveMetric(({ baseAtMs, behindMs }) =>
      baseAtMs === 0 && behindMs === 0 ? undefined : behindMs * SECONDS_PER_MS,
    ),
  },
  gauge(
    'balsa_archive_revision',
    'Latest archived revision (leader only)',
    archiveMetric(({ baseAtMs, revision }) => (baseAtMs === 0 ? undefined : revision)),
  ),
  // ---- rate limits ----
  {
    name: 'balsa_rate_limit_usage_ratio',
    type: 'gauge',
    labels: ['resource'],
    help: 'Highest recent use of a rate limit by any client, from 0 to 1',
    read: ({ limiter: { usage } }) =>
      usage && [
        [usage.requests, 'requests'],
        [usage.bytes, 'bytes'],
      ],
  },
  {
    name: 'balsa_rate_limit_exceeded_total',
    type: 'counter',
    labels: ['mode'],
    help: 'Requests over a rate limit: refused (enforce) or let through (log)',
    read: ({ limiter: { exceeded } }) => [
      [exceeded.enforce, 'enforce'],
      [exceeded.log, 'log'],
    ],
  },
  // ---- a standby ----
  gauge('balsa_follow_failing', '1 if a standby cannot follow its source (leader only)', ({ follow }) =>
    follow ? Number(isStandbyFailing(follow)) : undefined,
  ),
  {
    name: 'balsa_follow_lag_seconds',
    type: 'gauge',
    help: 'Upper bound on the lag of a standby (leader only)',
    // Until the source responds, the lag is measured from the election, which is meaningless unless it is already too
    // high.
    read: ({ follow }) =>
      follow && (follow.sourceRevision > 0 || isStandbyLagging(follow))
        ? follow.lagMs * SECONDS_PER_MS
        : undefined,
  },
  // ---- the process, using the conventional Node.js metric names ----
  gauge(
    'nodejs_eventloop_lag_p50_seconds',
    'Median event loop delay since the last scrape',
    ({ eventLoopDelay }) => eventLoopDelay?.median,
  ),
  gauge(
    'nodejs_eventloop_lag_p99_seconds',
    '99th percentile event loop delay since the last scrape',
    ({ eventLoopDelay }) => eventLoopDelay?.p99,
  ),
  gauge(
    'nodejs_eventloop_lag_max_seconds',
    'Maximum event loop delay since the last scrape',
    ({ eventLoopDelay }) => eventLoopDelay?.max,
  ),
  gauge('nodejs_heap_size_used_bytes', 'V8 heap in use', ({ memory }) => memory.heapUsed),
  gauge('process_resident_memory_bytes', 'Resident memory', ({ memory }) => memory.rss),
  counter('process_cpu_seconds_total', 'CPU time used', () => {
    const { user, system } = process.cpuUsage()
    return (user + system) / 1e6
  }),
  gauge(
    'process_start_time_seconds',
    'Process start, in Unix time',
    () => performance.timeOrigin * SECONDS_PER_MS,
  ),
] satisfies (NumberMetric | HistogramMetric)[])
