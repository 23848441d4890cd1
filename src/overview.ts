// The figures and words that describe a cluster. `balsa status`, `balsa top` and the console share them, so that they
// agree. This file runs in browsers, too.

/** A node keeps its activity for this long, in milliseconds. */
export const ACTIVITY_KEPT_MS = 300_000

/** The work of a node in one second. Latencies are those of the last ten seconds, and 0 if nothing was timed. */
export interface NodeActivity {
  /** The time since that second ended. */
  readonly ageMs: number
  /** A request that a node forwards counts there and at the leader. */
  readonly readsPerSecond: number
  readonly writesPerSecond: number
  readonly failuresPerSecond: number
  readonly requestP50Micros: number
  readonly requestP99Micros: number
  /** The time until a write of the log is on disk. */
  readonly syncP99Micros: number
  /** Processor time in thousandths of a core. */
  readonly millicores: number
  /** The resident memory of the process. */
  readonly memoryBytes: number
}

/** The name of a figure of a node's activity. */
export type Figure = Exclude<keyof NodeActivity, 'ageMs'>

const FORMATS: Readonly<Record<Figure, (value: number) => string>> = Object.freeze({
  readsPerSecond: formatCount,
  writesPerSecond: formatCount,
  failuresPerSecond: formatCount,
  requestP50Micros: formatMicros,
  requestP99Micros: formatMicros,
  syncP99Micros: formatMicros,
  millicores: (value) => `${(value / 10).toFixed(value < 100 ? 1 : 0)} %`,
  memoryBytes: formatBytes,
})

/** Returns a figure, or undefined if it was not measured. */
export function figureOf(activity: NodeActivity | undefined, figure: Figure): number | undefined {
  const value = activity?.[figure]
  return value === 0 && FORMATS[figure] === formatMicros ? undefined : value
}

/** Formats a figure with its unit. One that was not measured is a dash. */
export function formatFigure(figure: Figure, value: number | undefined): string {
  return value === undefined ? '-' : FORMATS[figure](value)
}

/** Formats a number with commas between the thousands. */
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

/** Keeps two digits: a quantile of a histogram is no more exact. */
function formatMicros(micros: number): string {
  const rounded = Number(micros.toPrecision(2))
  return rounded < 1e6 ? `${rounded / 1000} ms` : `${rounded / 1e6} s`
}

/** A node's health in a word or two. */
export type Condition = 'serving' | 'unreachable' | 'no leader' | 'disk low' | 'alarm'

/** Shortens the sentence in which a node tells its health. */
export function conditionOf({ reachable, health }: { reachable: boolean; health: string }): Condition {
  if (!reachable) return 'unreachable'
  if (health === 'serving') return health
  if (health.startsWith('no leader')) return 'no leader'
  return health.startsWith('low on disk') ? 'disk low' : 'alarm'
}

/** The advice for each trouble of a single node. Commands stand in back-ticks. */
export const CURES: Readonly<Partial<Record<Condition, string>>> = Object.freeze({
  unreachable:
    'Look at the log of a node that does not answer, and start it again. If it is gone for good, replace it: see `balsa help members`.',
  alarm:
    'Write a backup, and keep the data directories of all nodes. `balsa recover --data DIR` checks that of a stopped node, and says what can be repaired.',
  'disk low':
    'Free space or enlarge the disk. `balsa status --disk` shows what takes it, and `balsa compact` deletes old history.',
})

/** A node's own account of the replication: a part of its status. */
interface Account {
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
 * The node that says it leads the newest term. Otherwise the one that its followers name, unless that node denies it.
 */
export function leaderOf(answers: readonly Account[], term: number): string | null {
  const newest = answers.filter((answer) => answer.term === term)
  const leading = newest.find((answer) => answer.role === 'leader')
  if (leading !== undefined) return leading.id
  const ids = new Set(answers.map((answer) => answer.id))
  return newest.find((answer) => answer.leader !== '' && !ids.has(answer.leader))?.leader ?? null
}

/** The number of the leader's entries that a follower has not confirmed. Undefined unless the leader tells it. */
export function lagOf(id: string, leader: Account | undefined): number | undefined {
  const follower = leader?.peers.find((peer) => peer.id === id && peer.progress !== '')
  return leader && follower && lagBehind(leader.lastIndex, follower.matchIndex, follower.connected)
}

/** A new leader assumes that a follower has nothing. If it has not reached it since, that is no lag, but unknown. */
export function lagBehind(lastIndex: number, matchIndex: number, isConnected: boolean): number | undefined {
  return matchIndex > 0 || isConnected ? lastIndex - matchIndex : undefined
}

/** Says who leads, and how many nodes answer. */
export function summaryOf(cluster: {
  readonly leader: string | null
  readonly term: number
  readonly nodes: readonly { readonly reachable: boolean }[]
}): string {
  const { leader, term, nodes } = cluster
  const reachable = nodes.filter((node) => node.reachable).length
  const count = `${reachable} of ${nodes.length} nodes answer`
  if (leader) return `${leader} leads in term ${term}; ${count}.`
  return `There is no leader; ${count}. A majority of the nodes must run and reach each other.`
}
