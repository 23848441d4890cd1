// The metrics and text that describe a cluster. They are shared by `balsa status`, `balsa top` and the console to
// keep them consistent. This file also runs in browsers.

/** How long a node retains its activity samples, in milliseconds. */
export const ACTIVITY_RETENTION_MS = 300_000

/** A node's activity during one second. Latencies cover the last ten seconds, and are 0 if nothing was measured. */
export interface NodeActivity {
  /** The time since that second ended. */
  readonly ageMs: number
  /** A forwarded request is counted on both the forwarding node and the leader. */
  readonly readsPerSecond: number
  readonly writesPerSecond: number
  readonly failuresPerSecond: number
  readonly requestP50Micros: number
  readonly requestP99Micros: number
  /** The time it takes for a log write to reach the disk. */
  readonly syncP99Micros: number
  /** CPU usage, in thousandths of a core. */
  readonly millicores: number
  /** The resident memory of the process. */
  readonly memoryBytes: number
}

/** The name of an activity metric. */
export type ActivityMetric = Exclude<keyof NodeActivity, 'ageMs'>

const FORMATS: Readonly<Record<ActivityMetric, (value: number) => string>> = Object.freeze({
  readsPerSecond: formatCount,
  writesPerSecond: formatCount,
  failuresPerSecond: formatCount,
  requestP50Micros: formatMicros,
  requestP99Micros: formatMicros,
  syncP99Micros: formatMicros,
  millicores: (value) => `${(value / 10).toFixed(value < 100 ? 1 : 0)} %`,
  memoryBytes: formatBytes,
})

/** Returns a metric's value, or undefined if it was not measured. */
export function metricOf(activity: NodeActivity | undefined, metric: ActivityMetric): number | undefined {
  const value = activity?.[metric]
  return value === 0 && FORMATS[metric] === formatMicros ? undefined : value
}

/** Formats a metric with its unit, or as a dash if it was not measured. */
export function formatMetric(metric: ActivityMetric, value: number | undefined): string {
  return value === undefined ? '-' : FORMATS[metric](value)
}

/** Formats a number with thousands separators. */
export function formatCount(count: number): string {
  return count.toLocaleString('en-US')
}

/** Formats a size with three significant digits, in binary units. */
export function formatBytes(count: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB']
  let unit = 0
  let value = count
  while (value >= 999.5 && unit < units.length - 1) {
    value /= 1024
    unit++
  }
  return `${unit === 0 ? value : value.toPrecision(3)} ${units[unit]}`
}

/** Rounds to two significant digits, since a histogram quantile is no more precise than that. */
function formatMicros(micros: number): string {
  const rounded = Number(micros.toPrecision(2))
  return rounded < 1e6 ? `${rounded / 1000} ms` : `${rounded / 1e6} s`
}

/** A node's health in a word or two. */
export type Condition =
  | 'serving'
  | 'connected'
  | 'unreachable'
  | 'no leader'
  | 'disk low'
  | 'memory low'
  | 'alarm'
  | 'other cluster'
  | 'two clusters'

/** The end of the health message of a member in whose place another cluster's node responds. */
export const IN_OTHER_CLUSTER = 'belongs to another cluster'

/** Reduces a node's health message to a `Condition`. */
export function conditionOf({ reachable, health }: { reachable: boolean; health: string }): Condition {
  if (!reachable) return health.endsWith(IN_OTHER_CLUSTER) ? 'other cluster' : 'unreachable'
  if (health === 'serving') return health
  if (health.startsWith('two clusters')) return 'two clusters'
  if (health.startsWith('connected')) return 'connected'
  if (health.startsWith('no leader')) return 'no leader'
  if (health.startsWith('low on memory')) return 'memory low'
  return health.startsWith('low on disk') ? 'disk low' : 'alarm'
}

/** The kinds of problem that leave a node's health at `serving`. */
type MinorCondition =
  'no writes' | 'disk slow' | 'behind' | 'quota' | 'rate limit' | 'archive' | 'standby' | 'certificate'

export type ConditionKind = Exclude<Condition, 'serving'> | MinorCondition

/** A refusal or a slow write counts as a condition for this many milliseconds. */
export const RECENT_MS = 15_000

/**
 * Every condition, with its effect and its remedy. The runbook in docs/operations.md repeats this table, which a test
 * enforces. Commands are in backticks.
 */
export const CONDITIONS: Readonly<Record<ConditionKind, { effect: string; remedy?: string }>> = Object.freeze(
  {
    'no leader': { effect: 'Only stale reads work.' },
    unreachable: {
      effect: 'The cluster tolerates one failure less.',
      remedy:
        'Check the log of each unreachable node, and restart it. If it is permanently lost, replace it: see `balsa help members`.',
    },
    connected: { effect: 'The node serves nothing until it is a member and has the data.' },
    behind: { effect: 'The node is not ready, and is not chosen as the leader.' },
    'disk low': {
      effect: 'The node is not chosen as the leader, and may fill up and exit.',
      remedy:
        'Free space or expand the disk. `balsa status --disk` shows disk usage, and `balsa compact` deletes old history.',
    },
    'no writes': { effect: 'Writes that need space fail, because too many voters are low on disk space.' },
    'memory low': {
      effect: 'New keys and leases are refused.',
      remedy: 'Delete keys, run `balsa compact`, or restart the affected node with a higher memory limit.',
    },
    'disk slow': {
      effect: 'Writes wait for this node if the majority needs it.',
      remedy: 'Stop other heavy users of the slow disk, or move the node to a faster one.',
    },
    quota: {
      effect: 'Writes under a prefix are refused.',
      remedy: 'Delete keys or raise the quota: see `balsa quota ls`.',
    },
    'rate limit': {
      effect: "A client's requests are refused or delayed.",
      remedy: 'Slow the client down or raise its limit: see `balsa clients` and `balsa rate-limit ls`.',
    },
    archive: { effect: 'Recent changes cannot be restored, and compactions may be refused.' },
    standby: { effect: 'A promotion would lose recent changes.' },
    certificate: { effect: 'Connections fail once it expires.' },
    alarm: {
      effect: 'Data is damaged or has diverged, so reads may be wrong.',
      remedy:
        'Take a backup, and keep the data directories of all nodes. Run `balsa recover --data DIR` on a stopped node to see what can be repaired.',
    },
    'two clusters': { effect: 'Clients may write to different clusters.' },
    'other cluster': {
      effect: 'The node is lost to this cluster.',
      remedy:
        'Decide which cluster to keep. Stop the nodes of the other one, and start them with empty data directories.',
    },
  },
)

/** Undefined if the problem's own message says what to do, or a newer node has reported an unknown kind. */
export function remedyOf(kind: string): string | undefined {
  return Object.hasOwn(CONDITIONS, kind) ? CONDITIONS[kind as ConditionKind].remedy : undefined
}

/** The replication state that a node reports as part of its status. */
interface NodeReport {
  readonly id: string
  readonly role: string
  readonly term: number
  readonly leader: string
  readonly lastIndex: number
  readonly peers: readonly {
    readonly id: string
    readonly connected: boolean
    readonly progress: string
    readonly matchIndex: number
  }[]
}

/**
 * Returns the node that claims to be the leader of the newest term. Otherwise returns the leader named by its
 * followers, unless that node denies it.
 */
export function leaderOf(reports: readonly NodeReport[], term: number): string | null {
  const newest = reports.filter((report) => report.term === term)
  const leaderNode = newest.find((report) => report.role === 'leader')
  if (leaderNode !== undefined) return leaderNode.id
  const ids = new Set(reports.map((report) => report.id))
  return newest.find((report) => report.leader !== '' && !ids.has(report.leader))?.leader ?? null
}

/** The number of the leader's entries that a follower has not acknowledged. Undefined unless the leader reports it. */
export function lagOf(id: string, leader: NodeReport | undefined): number | undefined {
  const follower = leader?.peers.find((peer) => peer.id === id && peer.progress !== '')
  return leader && follower && lagBehind(leader.lastIndex, follower.matchIndex, follower.connected)
}

/** A new leader assumes that a follower has no entries. Until it reaches the follower, the lag is unknown. */
export function lagBehind(lastIndex: number, matchIndex: number, isConnected: boolean): number | undefined {
  return matchIndex > 0 || isConnected ? lastIndex - matchIndex : undefined
}

/** Summarizes which node is the leader, and how many nodes are reachable. */
export function summaryOf(cluster: {
  readonly leader: string | null
  readonly term: number
  readonly nodes: readonly { readonly reachable: boolean }[]
}): string {
  const { leader, term, nodes } = cluster
  const reachable = nodes.filter((node) => node.reachable).length
  const count = `${reachable} of ${nodes.length} nodes reachable`
  if (leader) return `${leader} is the leader in term ${term}; ${count}.`
  return `There is no leader; ${count}. A majority of the nodes must be running and able to reach each other.`
}

/** Something that needs an operator's attention. */
export interface Problem {
  readonly kind: Exclude<ConditionKind, 'other cluster'> | 'stray endpoint'
  /** The id of the affected node. Absent for a cluster-wide problem, or if the id is unknown. */
  readonly node?: string
  readonly message: string
}

/** The parts of a cluster's status that reveal problems. */
interface ClusterHealth<Archive = ArchiveProgress, Follow = FollowProgress> {
  readonly leader: string | null
  readonly nodes: readonly {
    readonly id: string
    readonly reachable: boolean
    readonly health: string
    readonly certificates?: readonly { readonly warning: string }[] | null
    readonly archive?: Archive | null
    readonly follow?: Follow | null
    readonly conditions?: readonly { readonly kind: string; readonly message: string }[] | undefined
  }[]
  readonly strayEndpoints?: readonly Readonly<Record<'endpoint' | 'nodeId' | 'clusterName', string>>[]
}

/** Older nodes list no conditions, so these are derived from the fields that every release reports. */
const DERIVED_KINDS: readonly string[] = ['certificate', 'archive', 'standby']

/**
 * Lists a cluster's problems, for `balsa status`, `balsa top` and the console. The metrics behind the alerts use the
 * same conditions. A new kind of problem needs an alert in deploy/monitoring, which a test enforces.
 */
export function problemsOf(cluster: ClusterHealth): Problem[] {
  const problems: Problem[] = []
  for (const node of cluster.nodes) {
    const kind = conditionOf(node)
    // The stray endpoints below include those nodes.
    if (kind === 'serving' || kind === 'other cluster') continue
    problems.push({ kind, ...(node.id && { node: node.id }), message: node.health })
  }
  for (const { id, certificates } of cluster.nodes) {
    for (const { warning } of certificates ?? [])
      if (warning !== '') problems.push({ kind: 'certificate', node: id, message: `${warning}.` })
  }
  for (const { endpoint, nodeId, clusterName } of cluster.strayEndpoints ?? []) {
    const node = clusterName === '' ? nodeId : `${nodeId} of "${clusterName}"`
    const message = `${endpoint || 'A node'} ${IN_OTHER_CLUSTER} (${node}): check the endpoints, and that node's data.`
    problems.push({ kind: 'stray endpoint', message })
  }
  for (const { id, conditions = [], health } of cluster.nodes) {
    for (const { kind, message } of conditions as readonly Problem[]) {
      const isShared = kind === 'no writes' || kind === 'quota'
      const isKnown = message === health || (isShared && problems.some((each) => each.kind === kind))
      if (!isKnown && !DERIVED_KINDS.includes(kind))
        problems.push({ kind, ...(!isShared && { node: id }), message })
    }
  }
  const archive = archiveOf(cluster)
  if (archive && isArchiveFailing(archive))
    problems.push({ kind: 'archive', message: describeArchive(archive) })
  const follow = followStatusOf(cluster)
  if (follow && (isStandbyFailing(follow) || isStandbyLagging(follow)))
    problems.push({ kind: 'standby', message: describeStandby(follow) })
  return problems
}

/** A subset of `ArchiveStatus`, which documents the fields. */
export interface ArchiveProgress {
  readonly location: string
  readonly lagMs: number
  readonly revision: number
  readonly behindMs: number
  readonly baseAtMs: number
  readonly error: string
  readonly warning: string
}

/** The archive's status according to the leader; undefined if there is no archive. */
export function archiveOf<Archive extends ArchiveProgress>({
  leader,
  nodes,
}: ClusterHealth<Archive>): Archive | undefined {
  const leaderNode = nodes.find(({ id, reachable }) => id === leader && reachable)
  if (leaderNode !== undefined) return leaderNode.archive ?? undefined
  const known = nodes.find(({ archive }) => archive)?.archive
  return known ? { ...known, error: 'there is no leader' } : undefined
}

/** True if the archive cannot be written, or is further behind than it should be. */
export function isArchiveFailing({ error, behindMs, lagMs }: ArchiveProgress): boolean {
  return error !== '' || behindMs > lagMs
}

/** Describes the archive's progress in a sentence or two. */
export function describeArchive({
  location,
  revision,
  behindMs,
  baseAtMs,
  error,
  warning,
}: ArchiveProgress): string {
  const lag = behindMs === 0 ? 'up to date' : `${formatDuration(behindMs)} behind`
  const progress = baseAtMs === 0 ? 'is starting' : `is ${lag}, at revision ${revision}`
  const state =
    error === '' ? progress : `cannot be written${behindMs === 0 ? '' : `, and is ${lag}`}: ${error}`
  return `The archive in ${location} ${state.replace(/\.$/, '')}.${warning && ` ${warning}`}`
}

const UNITS = Object.freeze([
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
] as const)

/** Formats a duration in command-line syntax, such as `1.5h`. */
export function formatDuration(ms: number): string {
  const [unit, size] = UNITS.find(([, each]) => ms >= each) ?? ['ms', 1]
  return `${Number((ms / size).toFixed(1))}${unit}`
}

/**
 * A measured time, for reading rather than for a flag.
 *
 * @param digits after the decimal point. Default: at most one, for seconds only
 */
export function formatElapsed(ms: number, digits?: number): string {
  if (ms < 1000) return `${ms.toFixed(digits ?? 0)} ms`
  if (ms < 120_000)
    return `${digits === undefined ? Math.round(ms / 100) / 10 : (ms / 1000).toFixed(digits)} s`
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`
}

/** A subset of `FollowStatus`, which documents the fields. */
export interface FollowProgress {
  readonly source: string
  readonly prefix: string
  readonly copying: boolean
  readonly revision: number
  readonly sourceRevision: number
  readonly lagMs: number
  readonly error: string
  readonly stopped?: boolean
}

/** A standby's progress according to its leader; undefined if the cluster is not a standby, or has no leader. */
export function followStatusOf<Follow>({
  leader,
  nodes,
}: ClusterHealth<unknown, Follow>): Follow | undefined {
  return nodes.find(({ id }) => id === leader)?.follow ?? undefined
}

/** True if a standby is stalled or stopped. */
export function isStandbyFailing({ error }: FollowProgress): boolean {
  return error !== ''
}

/** The threshold for the BalsaStandbyBehind alert, in milliseconds. */
export const MAX_STANDBY_LAG_MS = 60_000

/** True if a standby is further behind than it should be. */
export function isStandbyLagging({ lagMs }: FollowProgress): boolean {
  return lagMs > MAX_STANDBY_LAG_MS
}

/** Describes what a standby follows, and how far behind it is. */
export function describeStandby({
  source,
  prefix,
  copying,
  revision,
  sourceRevision,
  lagMs,
  error,
  stopped,
}: FollowProgress): string {
  const target = prefix === '' ? source : `prefix ${JSON.stringify(prefix)} on ${source}`
  const lag =
    sourceRevision === 0 ? 'no updates from the source yet' : `at most ${(lagMs / 1000).toFixed(1)} s behind`
  const progress = copying ? 'the copy is incomplete' : `revision ${revision}, ${lag}`
  return `Read-only, following ${target}: ${progress}.${error && ` ${stopped ? 'Stopped' : 'Stalled'}: ${error}`}`
}

type ClientRates = Readonly<Record<'costMicrosPerSecond' | 'requestsPerSecond', number>>

/** Returns a function for a client's load: its share of the total cost or of all requests, whichever is larger. */
export function loadAmong(clients: readonly ClientRates[]): (client: ClientRates) => number {
  const totalCost = clients.reduce((sum, client) => sum + client.costMicrosPerSecond, 0) || 1
  const totalRequests = clients.reduce((sum, client) => sum + client.requestsPerSecond, 0) || 1
  return (client) =>
    Math.max(client.costMicrosPerSecond / totalCost, client.requestsPerSecond / totalRequests)
}
