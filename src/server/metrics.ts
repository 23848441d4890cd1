import { monitorEventLoopDelay, performance } from 'node:perf_hooks'
import { Counter, Gauge, Registry, type Metric } from 'prom-client'
import { DURATION_BOUNDS_MS, type Durations } from '../clock.ts'
import { lagBehind } from '../overview.ts'
import type { DiskStatus } from '../replica/health/disk-space.ts'
import type { Replica, ReplicaView } from '../replica/replica.ts'
import { METHODS, TIMED_EVERY } from '../replica/request-meter.ts'
import type { OpenConnections } from '../rpc/open-connections.ts'
import type { ArchiveStatus } from '../wire/archive.ts'
import type { CertificateStatus } from '../wire/cluster.ts'
import type { FollowStatus } from '../wire/follow.ts'

/** The interval at which the delay of the event loop is measured, in milliseconds. Each time wakes an idle process. */
const MEASURE_MS = 100

/** Reads the node. The delay of the event loop comes from here. */
export type ReadNode = () => Promise<Omit<Reading, 'eventLoopDelay'>>

type Labels = Readonly<Record<string, string>>

/** The metrics of one node in the text format of Prometheus. Nothing is global: a process may have several nodes. */
export class NodeMetrics {
  readonly #read: ReadNode
  readonly #registry = new Registry()
  readonly #eventLoop = monitorEventLoopDelay({ resolution: MEASURE_MS })
  #reading: Reading | undefined

  constructor(read: ReadNode) {
    this.#read = read
    for (const metric of METRICS) {
      if (metric.type === 'histogram') this.#addHistogram(metric)
      else this.#addNumber(metric)
    }
    this.#eventLoop.enable()
  }

  /** Reads the node, and returns all metrics. */
  async text(): Promise<string> {
    const reading = await this.#read()
    this.#reading = { ...reading, eventLoopDelay: this.#eventLoopDelay() }
    return this.#registry.metrics()
  }

  /** Stops measuring. */
  close(): void {
    this.#eventLoop.disable()
  }

  #addNumber({ name, help, labels = [], type, read }: NumberMetric): void {
    const values = (): readonly (readonly [number, ...(readonly string[])])[] => {
      const found = read(this.#reading!)
      if (found === undefined) return []
      return typeof found === 'number' ? [[found]] : found
    }
    const described = { name, help, labelNames: labels, registers: [this.#registry] }
    if (type === 'gauge') {
      new Gauge({
        ...described,
        collect() {
          this.reset()
          for (const [value, ...ofLabels] of values()) this.set(labelled(labels, ofLabels), value)
        },
      })
    } else {
      new Counter({
        ...described,
        collect() {
          this.reset()
          for (const [value, ...ofLabels] of values()) this.inc(labelled(labels, ofLabels), value)
        },
      })
    }
  }

  /** The histograms of prom-client do their own counting, and cannot be given counts. The registry only calls `get`. */
  #addHistogram({ name, help, labels = [], type, read }: HistogramMetric): void {
    const get = (): Promise<object> => {
      const values = read(this.#reading!).flatMap(([durations, ...ofLabels]) =>
        samplesOf(name, durations, labelled(labels, ofLabels)),
      )
      return Promise.resolve({ name, help, type, values })
    }
    this.#registry.registerMetric({ name, help, type, get } as unknown as Metric)
  }

  #eventLoopDelay(): EventLoopDelay {
    const delay = this.#eventLoop
    // A delay is measured from one timer to the next, so it includes the interval.
    const seconds = (nanoseconds: number): number => Math.max(0, nanoseconds / 1e9 - MEASURE_MS / 1000)
    const found = {
      median: seconds(delay.percentile(50)),
      p99: seconds(delay.percentile(99)),
      longest: seconds(delay.max),
    }
    delay.reset()
    return found
  }
}

/** Reads the progress of the archive, which only the leader knows. */
function ofArchive(read: (archive: ArchiveStatus) => number): (reading: Reading) => number | undefined {
  return ({ archive, view }) => (archive !== null && view.role === 'leader' ? read(archive) : undefined)
}

function labelled(names: readonly string[], values: readonly string[]): Labels {
  return Object.fromEntries(names.map((name, i) => [name, values[i]!]))
}

/** The samples of a histogram: each class counts everything up to its bound. */
function samplesOf(name: string, { counts, sumMs }: Durations, labels: Labels): object[] {
  let count = 0
  const buckets = [...DURATION_BOUNDS_MS, Infinity].map((bound, i) => {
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

/** The state of a node at the moment of a scrape. */
export interface Reading {
  readonly version: string
  readonly isReady: boolean
  readonly archive: ArchiveStatus | null
  readonly follow: FollowStatus | null
  readonly replica: Replica
  /** Made once for all metrics, because it takes a while. */
  readonly view: ReplicaView
  /** Undefined if the disk does not answer in time. */
  readonly disk: DiskStatus | undefined
  /** Damage, or a difference between the nodes, in words; undefined if there is none. */
  readonly alarm: string | undefined
  readonly connections: Readonly<Record<'clients' | 'nodes', Pick<OpenConnections, 'count' | 'refused'>>>
  readonly eventLoopDelay: EventLoopDelay
  readonly memory: NodeJS.MemoryUsage
  readonly certificates: readonly CertificateStatus[]
}

/** The time that work had to wait for the event loop since the last reading, in seconds. */
export interface EventLoopDelay {
  readonly median: number
  readonly p99: number
  readonly longest: number
}

/** A value, and the values of its labels in their order. */
type Labelled<Value> = readonly [value: Value, ...labels: readonly string[]]

interface Described {
  readonly name: string
  readonly help: string
  readonly labels?: readonly string[]
}

/** A number that is read at each scrape. Undefined: the node does not know it now. */
export interface NumberMetric extends Described {
  readonly type: 'counter' | 'gauge'
  readonly read: (node: Reading) => number | undefined | readonly Labelled<number>[]
}

/** Durations, in seconds. */
export interface HistogramMetric extends Described {
  readonly type: 'histogram'
  readonly read: (node: Reading) => readonly Labelled<Durations>[]
}

const ROLES = ['leader', 'follower', 'candidate'] as const

const SECONDS_IN_MS = 1 / 1000

/**
 * All metrics of a node. To add one, add it here and to the table in docs/metrics.md, which a test compares with this
 * list. `replica` and its `view` have most values; give any other one a place in `Reading`, and fill it in node.ts.
 */
export const METRICS: readonly (NumberMetric | HistogramMetric)[] = Object.freeze([
  // ---- the node ----
  {
    name: 'balsa_build_info',
    type: 'gauge',
    labels: ['version'],
    help: 'Always 1. The label is the version of Balsa',
    read: ({ version }) => [[1, version]],
  },
  {
    name: 'balsa_ready',
    type: 'gauge',
    help: '1 if this node can serve linearizable requests, as /readyz says; otherwise 0',
    read: ({ isReady }) => Number(isReady),
  },
  {
    name: 'balsa_alarm',
    type: 'gauge',
    help: '1 if this node knows of damaged or differing data; otherwise 0. `balsa status` says why',
    read: ({ alarm }) => Number(alarm !== undefined),
  },
  // ---- Raft ----
  {
    name: 'balsa_raft_role',
    type: 'gauge',
    labels: ['role'],
    help: '1 for the role that this node has; 0 for the others',
    read({ view }) {
      const role = view.role === 'preCandidate' ? 'candidate' : view.role
      return ROLES.map((each) => [Number(each === role), each])
    },
  },
  {
    name: 'balsa_raft_term',
    type: 'gauge',
    help: 'The current term',
    read: ({ view }) => view.term,
  },
  {
    name: 'balsa_raft_leader_changes_total',
    type: 'counter',
    help: 'How often this node has seen a new leader since it started',
    read: ({ view }) => view.leaderChanges,
  },
  {
    name: 'balsa_raft_commit_index',
    type: 'gauge',
    help: 'The last entry of the log that this node knows to be committed',
    read: ({ view }) => view.commitIndex,
  },
  {
    name: 'balsa_raft_applied_index',
    type: 'gauge',
    help: 'The last entry of the log that this node has applied',
    read: ({ view }) => view.lastApplied,
  },
  {
    name: 'balsa_raft_follower_lag_entries',
    type: 'gauge',
    labels: ['follower'],
    help: 'How many entries of the log a follower has not confirmed yet. Only the leader has it',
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
    help: '1 if this node is connected to the other node; otherwise 0',
    read: ({ view }) => view.peers.map(({ id, connected }) => [Number(connected), id]),
  },
  // ---- requests ----
  {
    name: 'balsa_requests_total',
    type: 'counter',
    labels: ['method'],
    help: 'Valid requests that have reached this node. One that it passes on to the leader counts at both',
    read: ({ replica: { store } }) => METHODS.map((method) => [store.meter.countOf(method), method]),
  },
  {
    name: 'balsa_request_duration_seconds',
    type: 'histogram',
    labels: ['method'],
    help: `The time that requests took at the node that executed them. Only one in ${TIMED_EVERY} is timed, and failures are left out`,
    read: ({ replica: { store } }) => METHODS.map((method) => [store.meter.durationsOf(method), method]),
  },
  {
    name: 'balsa_requests_failed_total',
    type: 'counter',
    labels: ['code', 'outcome'],
    help: 'Requests that this node has refused or failed, by error code. The outcome is `not_executed` or `unknown`',
    read: ({ replica: { store } }) =>
      [...store.meter.failures].flatMap(([code, { notExecuted, unknown }]) => [
        [notExecuted, code, 'not_executed'],
        [unknown, code, 'unknown'],
      ]),
  },
  // ---- the disk and the data ----
  {
    name: 'balsa_log_write_duration_seconds',
    type: 'histogram',
    help: 'The time until a write of the log was synced to disk. All requests that wait share one write',
    read: ({ replica }) => [[replica.logWrites.durations]],
  },
  {
    name: 'balsa_log_write_running_seconds',
    type: 'gauge',
    help: 'The time since the current write of the log began; 0 if there is none',
    read: ({ replica }) => replica.logWrites.runningMs * SECONDS_IN_MS,
  },
  {
    name: 'balsa_log_bytes',
    type: 'gauge',
    help: 'The size of the log on disk',
    read: ({ disk }) => disk?.logBytes,
  },
  {
    name: 'balsa_state_bytes',
    type: 'gauge',
    help: 'The size of the state on disk: all keys, their history and the sessions',
    read: ({ disk }) => disk?.stateBytes,
  },
  {
    name: 'balsa_state_live_bytes',
    type: 'gauge',
    help: 'The part of the state on disk that is the present of all keys',
    read: ({ disk }) => disk?.stateSpace.liveBytes,
  },
  {
    name: 'balsa_state_history_bytes',
    type: 'gauge',
    help: 'The part of the state on disk that is history which can be read',
    read: ({ disk }) => disk?.stateSpace.historyBytes,
  },
  {
    name: 'balsa_history_used_ratio',
    type: 'gauge',
    help: 'The part of the space for history that is in use. Above 1, the oldest revisions are deleted',
    read: ({ replica }) => replica.historyUse.usedPart,
  },
  {
    name: 'balsa_history_next_revision',
    type: 'gauge',
    help: 'The revisions before this one are deleted next',
    read: ({ replica }) => replica.historyUse.nextRevision,
  },
  {
    name: 'balsa_state_reclaimable_bytes',
    type: 'gauge',
    help: 'The part of the state on disk that nobody needs any more. It is freed little by little',
    read: ({ disk }) => disk?.stateSpace.reclaimableBytes,
  },
  {
    name: 'balsa_disk_free_bytes',
    type: 'gauge',
    help: 'The free space of the disk with the data directory',
    read: ({ disk }) => disk?.freeBytes,
  },
  {
    name: 'balsa_disk_low',
    type: 'gauge',
    help: '1 if the free space is below `--min-free-bytes`; otherwise 0',
    read: ({ disk }) => disk && Number(disk.lowOnSpace),
  },
  {
    name: 'balsa_checkpoint_age_seconds',
    type: 'gauge',
    help: 'The time since the state was last written to disk',
    read: ({ disk }) => disk && disk.checkpointAgeMs * SECONDS_IN_MS,
  },
  {
    name: 'balsa_revision',
    type: 'gauge',
    help: 'The revision of the store: it grows with every change',
    read: ({ view }) => view.revision,
  },
  {
    name: 'balsa_sessions',
    type: 'gauge',
    help: 'The open sessions of clients',
    read: ({ view }) => view.sessions,
  },
  {
    name: 'balsa_leases',
    type: 'gauge',
    help: 'The leases that have not ended',
    read: ({ view }) => view.leases,
  },
  {
    name: 'balsa_watches',
    type: 'gauge',
    help: 'The watches that are open at this node',
    read: ({ replica }) => replica.watches.size,
  },
  {
    name: 'balsa_fast_writes_total',
    type: 'counter',
    labels: ['result'],
    help: 'Fast writes that the node has `held`, or `refused` as a follower; then they took the normal way',
    read: ({ view: { fastWrites } }) => [
      [fastWrites.held, 'held'],
      [fastWrites.refused, 'refused'],
    ],
  },
  {
    name: 'balsa_fast_writes_pending',
    type: 'gauge',
    help: 'Fast writes that the node holds and has not applied',
    read: ({ view }) => view.fastWrites.pending,
  },
  {
    name: 'balsa_cache_bytes',
    type: 'gauge',
    help: 'The memory that the cache of values takes',
    read: ({ view }) => view.cache.bytes,
  },
  {
    name: 'balsa_cache_reads_total',
    type: 'counter',
    labels: ['result'],
    help: 'Reads of values that were in the cache (`hit`) or not (`miss`)',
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
    help: 'The open connections to the port for `clients` or for `nodes`',
    read: ({ connections: { clients, nodes } }) => [
      [clients.count, 'clients'],
      [nodes.count, 'nodes'],
    ],
  },
  {
    name: 'balsa_connections_refused_total',
    type: 'counter',
    labels: ['port'],
    help: 'Refusals because a port had too many connections, or the process too many open files',
    read: ({ connections: { clients, nodes } }) => [
      [clients.refused, 'clients'],
      [nodes.refused, 'nodes'],
    ],
  },
  {
    name: 'balsa_certificate_expiry_timestamp_seconds',
    type: 'gauge',
    labels: ['port'],
    help: 'When the certificate of a port expires, in seconds since 1970. Only with TLS',
    read: ({ certificates }) =>
      certificates.map(({ port, expiresAtMs }) => [expiresAtMs * SECONDS_IN_MS, port]),
  },
  // ---- the archive ----
  {
    name: 'balsa_archive_enabled',
    type: 'gauge',
    help: '1 if an archive is on',
    read: ({ archive }) => Number(archive !== null),
  },
  {
    name: 'balsa_archive_failing',
    type: 'gauge',
    help: '1 if the archive cannot be written, or is further behind than allowed. Only on the leader',
    read: ofArchive(({ error, behindMs, lagMs }) => Number(error !== '' || behindMs > lagMs)),
  },
  {
    name: 'balsa_archive_lag_seconds',
    type: 'gauge',
    help: 'The age of the oldest change that is not in the archive. Only on the leader',
    read: ofArchive(({ behindMs }) => behindMs * SECONDS_IN_MS),
  },
  {
    name: 'balsa_archive_revision',
    type: 'gauge',
    help: 'The newest revision in the archive. Only on the leader',
    read: ofArchive(({ revision }) => revision),
  },
  // ---- a standby ----
  {
    name: 'balsa_follow_failing',
    type: 'gauge',
    help: '1 if a standby cannot follow its source. Only on its leader',
    read: ({ follow }) => (follow ? Number(follow.error !== '') : undefined),
  },
  {
    name: 'balsa_follow_lag_seconds',
    type: 'gauge',
    help: 'The most by which a standby is behind its source. Only on its leader',
    read: ({ follow }) => (follow ? follow.lagMs * SECONDS_IN_MS : undefined),
  },
  // ---- the process, with the usual names of Node.js programs ----
  {
    name: 'nodejs_eventloop_lag_p50_seconds',
    type: 'gauge',
    help: 'The median delay of the event loop since the last scrape',
    read: ({ eventLoopDelay }) => eventLoopDelay.median,
  },
  {
    name: 'nodejs_eventloop_lag_p99_seconds',
    type: 'gauge',
    help: 'The delay of the event loop since the last scrape: 99 % are shorter',
    read: ({ eventLoopDelay }) => eventLoopDelay.p99,
  },
  {
    name: 'nodejs_eventloop_lag_max_seconds',
    type: 'gauge',
    help: 'The longest delay of the event loop since the last scrape',
    read: ({ eventLoopDelay }) => eventLoopDelay.longest,
  },
  {
    name: 'nodejs_heap_size_used_bytes',
    type: 'gauge',
    help: 'The memory that JavaScript objects take',
    read: ({ memory }) => memory.heapUsed,
  },
  {
    name: 'process_resident_memory_bytes',
    type: 'gauge',
    help: 'The memory that the process takes',
    read: ({ memory }) => memory.rss,
  },
  {
    name: 'process_cpu_seconds_total',
    type: 'counter',
    help: 'The processor time that the process has used',
    read() {
      const { user, system } = process.cpuUsage()
      return (user + system) / 1e6
    },
  },
  {
    name: 'process_start_time_seconds',
    type: 'gauge',
    help: 'When the process started, in seconds since 1970',
    read: () => performance.timeOrigin * SECONDS_IN_MS,
  },
] satisfies (NumberMetric | HistogramMetric)[])
