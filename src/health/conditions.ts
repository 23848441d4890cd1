import { formatElapsed, formatMebibytes } from '../common/format.ts'
import type { Finding, FindingKind } from './findings.ts'
import { MISSING_NODE_ROWS } from './missing-status.ts'
import { describeArchive, describeStandby } from './summaries.ts'

/** A refusal or a slow write counts as a condition for this many milliseconds. */
export const RECENT_MS = 15_000

/** The members of etcd's `AlarmType` enum, in the order in which they are reported. */
export const ETCD_ALARMS = Object.freeze(['NOSPACE', 'CORRUPT'] as const)

export type EtcdAlarm = (typeof ETCD_ALARMS)[number]

/** The names of the checks in /readyz. */
export type ReadinessCheck = 'node' | 'leader' | 'state' | 'replication'

/** What follows from a kind of finding. */
interface Rule {
  /**
   * - `conditions`: the node lists it in its status and in `balsa_condition`.
   * - `health`: likewise, and it replaces `serving` as the node's `health`. A client takes a kind that it does not know
   *   for an alarm.
   * - `cluster`: only the status of a cluster has it, because a node cannot observe it in itself.
   * - `readiness`: a normal step of starting or stopping, which only /readyz explains.
   */
  readonly shownIn: 'health' | 'conditions' | 'cluster' | 'readiness'
  readonly fails?: ReadinessCheck
  readonly etcdAlarm?: EtcdAlarm
  /** Listed once among a cluster's problems, however many nodes report it. */
  readonly isClusterWide?: true
  /** Clients derive it from another field of the status. */
  readonly hasOwnField?: true
  readonly effect?: string
  /** Absent if the text says what to do. Commands are in backticks. */
  readonly remedy?: string
}

interface Row<Kind extends FindingKind> extends Rule {
  readonly text: (finding: Finding<Kind>) => string
  /** The text in /readyz and in refusals, if it differs. */
  readonly reason?: (finding: Finding<Kind>) => string
}

type Table = { readonly [Kind in FindingKind]: Row<Kind> }

/** A status needs no login, so these name no user. */
const LOGIN_PROBLEMS = Object.freeze({
  missing: 'the node has no login',
  invalid: "the node's password or token is not valid",
  notRoot: "the node's user lacks the root role",
})

const ROWS = {
  'no leader': {
    shownIn: 'health',
    fails: 'leader',
    text: describeNoLeader,
    effect: 'Only stale reads work.',
  },
  unreachable: MISSING_NODE_ROWS.unreachable,
  connected: MISSING_NODE_ROWS.connected,
  behind: {
    shownIn: 'conditions',
    fails: 'replication',
    text: ({ entries, isRecovering }) =>
      isRecovering
        ? 'catching up: it has fallen behind repeatedly, and must keep up for a while'
        : `catching up: ${entries > 0 ? `${entries} log entries behind the leader` : "waiting for the leader's commit index"}`,
    effect: 'The node is not ready, and is not chosen as the leader.',
  },
  stalled: {
    shownIn: 'health',
    fails: 'replication',
    text: ({ entries, isRead, store }) =>
      `connected, but ${isRead ? 'a read of' : 'a write to'} its ${store} hangs: ${entries} log entries behind`,
    effect: 'The node is not ready, and sends its clients to other nodes.',
    remedy: "Check the stalled node's disk and kernel log. If the disk has failed, replace the node.",
  },
  'disk low': {
    shownIn: 'health',
    etcdAlarm: 'NOSPACE',
    text: ({ freeBytes }) =>
      `low on disk space, ${formatMebibytes(freeBytes)} left${freeBytes > 1 ? '' : ' or out of inodes'}: no writes`,
    effect: 'The node is not chosen as the leader, and may fill up and exit.',
    remedy:
      'Free space or expand the disk. `balsa status --disk` shows disk usage, and `balsa compact` deletes old history.',
  },
  'no writes': {
    shownIn: 'conditions',
    etcdAlarm: 'NOSPACE',
    isClusterWide: true,
    text: () => 'Writes are refused, because too many voters are low on disk space.',
    effect: 'Writes that need space fail, because too many voters are low on disk space.',
  },
  'memory low': {
    shownIn: 'health',
    etcdAlarm: 'NOSPACE',
    text: ({ node, limitBytes }) => `low on memory, ${node} has ${formatMebibytes(limitBytes)}: no new keys`,
    effect: 'New keys and leases are refused.',
    remedy: 'Delete keys, run `balsa compact`, or restart the affected node with a higher memory limit.',
  },
  'disk slow': {
    shownIn: 'conditions',
    text: ({ writeMs, store = 'log' }) => `a write to the ${store} took ${formatElapsed(writeMs)}`,
    effect: 'Writes wait for this node if the majority needs it.',
    remedy: 'Stop other heavy users of the slow disk, or move the node to a faster one.',
  },
  'link slow': {
    shownIn: 'conditions',
    text: ({ links }) =>
      `round trips often take ${links.map(({ peer, roundTripMs }) => `${formatElapsed(roundTripMs)} to ${peer}`).join(' and ')}`,
    effect: 'Requests at this node are slow, and all writes while it is the leader.',
    remedy:
      'Check the slow links for delay and packet loss. If the node is meant to be distant, give it a lower `--leader-priority`.',
  },
  quota: {
    shownIn: 'conditions',
    isClusterWide: true,
    text: () => 'A quota is rejecting writes.',
    effect: 'Writes under a prefix are refused.',
    remedy: 'Delete keys or raise the quota: see `balsa quota ls`.',
  },
  'rate limit': {
    shownIn: 'conditions',
    text: ({ client }) => `${client} exceeds its rate limit`,
    effect: "A client's requests are refused or delayed.",
    remedy: 'Slow the client down or raise its limit: see `balsa clients` and `balsa rate-limit ls`.',
  },
  archive: {
    shownIn: 'conditions',
    hasOwnField: true,
    text: ({ archive }) => describeArchive(archive),
    effect: 'Recent changes cannot be restored, and compactions may be refused.',
  },
  standby: {
    shownIn: 'conditions',
    hasOwnField: true,
    text: ({ follow }) => describeStandby(follow),
    effect: 'A promotion would lose recent changes.',
  },
  clock: {
    shownIn: 'conditions',
    text: ({ offsetMs }) =>
      `its clock is ${formatOffset(Math.abs(offsetMs))} ${offsetMs > 0 ? 'ahead of' : 'behind'} another node's, so one of them is wrong`,
    effect: 'The node misjudges when tokens expire, and misdates changes while it leads.',
    remedy: 'Check the time of day on all nodes, and synchronize their clocks with NTP.',
  },
  certificate: {
    shownIn: 'conditions',
    hasOwnField: true,
    text: ({ warning }) => warning,
    effect: 'Connections fail once it expires.',
  },
  issuer: {
    shownIn: 'conditions',
    text: ({ issuer, problem, hasKeys }) =>
      hasKeys
        ? `cannot refresh the keys of the issuer ${issuer}, and uses the last known ones: ${problem}`
        : `has no keys for the issuer ${issuer}, and refuses its tokens: ${problem}`,
    effect: "The node may refuse the issuer's tokens, or accept a withdrawn key.",
    remedy: "Check the issuer, the node's connection to it, and its settings in `balsa issuer ls`.",
  },
  'self-repair': {
    shownIn: 'conditions',
    text: ({ login }) => `self-repair cannot work: access control is on, and ${LOGIN_PROBLEMS[login]}`,
    effect: 'The node cannot rejoin by itself if it loses its data or is removed.',
    remedy: 'Restart each affected node with `BALSA_USER` or `BALSA_TOKEN` for a user with the `root` role.',
  },
  alarm: {
    shownIn: 'health',
    etcdAlarm: 'CORRUPT',
    text: describeAlarm,
    effect: 'Data is damaged or has diverged, so reads may be wrong.',
    remedy:
      'Take a backup, and keep the data directories of all nodes. Run `balsa recover --data DIR` on a stopped node to see what can be repaired.',
  },
  'two clusters': {
    shownIn: 'health',
    fails: 'replication',
    etcdAlarm: 'CORRUPT',
    text: ({ rivals }) =>
      `two clusters: this one was restored or recovered, but another still runs on ${rivals.join(' and ')}. ` +
      'Stop the nodes of the one that you do not want, and start them with empty data directories and --join',
    effect: 'Clients may write to different clusters.',
  },
  'other cluster': MISSING_NODE_ROWS['other cluster'],
  'stray endpoint': {
    shownIn: 'cluster',
    text: describeStrayEndpoint,
  },
  stopping: {
    shownIn: 'readiness',
    fails: 'node',
    text: () => 'stopping',
  },
  replaying: {
    shownIn: 'readiness',
    fails: 'state',
    text: ({ entries }) => `${entries} log entries left to apply`,
  },
  'no commit index': {
    shownIn: 'readiness',
    fails: 'replication',
    text: () => "waiting for the leader's commit index",
  },
  'not a voter': {
    shownIn: 'readiness',
    fails: 'replication',
    text: () => 'caught up, but not a voter yet',
  },
  probing: {
    shownIn: 'readiness',
    fails: 'replication',
    text: () => 'checking that the nodes in --peers do not run another cluster',
  },
} satisfies Table

/**
 * The text and the consequences of every kind of finding. The runbook in docs/operations.md repeats the effects and
 * remedies, which a test enforces.
 */
export const CONDITIONS: Table = Object.freeze(ROWS)

type KindShownIn<Place> = {
  [Kind in FindingKind]: (typeof ROWS)[Kind]['shownIn'] extends Place ? Kind : never
}[FindingKind]

/** The kinds that need an operator's attention. */
export type ConditionKind = KindShownIn<'health' | 'conditions' | 'cluster'>

/** A node's health in a word or two. */
export type Condition = 'serving' | 'unreachable' | 'other cluster' | KindShownIn<'health'>

export function textOf<Kind extends FindingKind>(finding: Finding<Kind>): string {
  return CONDITIONS[finding.kind as Kind].text(finding)
}

/** Says why a readiness check fails, or why a request is refused. */
export function reasonOf<Kind extends FindingKind>(finding: Finding<Kind>): string {
  return CONDITIONS[finding.kind as Kind].reason?.(finding) ?? textOf(finding)
}

/** Undefined if a newer node has reported an unknown kind. */
export function ruleOf(kind: string): Rule | undefined {
  return Object.hasOwn(CONDITIONS, kind) ? CONDITIONS[kind as FindingKind] : undefined
}

export function remedyOf(kind: string): string | undefined {
  return ruleOf(kind)?.remedy
}

/** True if this kind replaces `serving` as the `health` that a node reports. */
export function isShownInHealth(kind: string): kind is KindShownIn<'health'> {
  return ruleOf(kind)?.shownIn === 'health'
}

/** True if a node lists this kind among its own conditions. */
export function isNodeCondition(kind: string): kind is KindShownIn<'health' | 'conditions'> {
  return isShownInHealth(kind) || ruleOf(kind)?.shownIn === 'conditions'
}

function describeNoLeader({ peers }: Finding<'no leader'>): string {
  const refused = peers.find(({ refusal }) => refusal !== '')
  if (refused !== undefined) return `no leader is known; ${refused.id}: ${refused.refusal}`
  const connected = peers.filter((peer) => peer.connected).length
  return `no leader is known; ${connected} of ${peers.length} peers are connected`
}

function describeAlarm(alarm: Finding<'alarm'>): string {
  if (alarm.cause === 'olderCopy') {
    const holders = alarm.leftBehind.join(' and ')
    return `runs on an older copy of its data: acknowledged writes held by ${holders} may be missing`
  }
  const { index, others, wrong } = alarm
  const summary = `this node's state differs from that of ${others.join(' and ')} after entry ${index}`
  if (wrong === 'own') return `${summary}: this node's state is damaged`
  if (wrong === 'others') return `${summary}: a majority agrees with this node, so their state is damaged`
  return `${summary}: cannot determine which state is damaged`
}

function formatOffset(ms: number): string {
  const days = ms / 86_400_000
  return days < 2 ? formatElapsed(ms) : `${Math.round(days)} days`
}

function describeStrayEndpoint({ endpoint, nodeId, clusterName }: Finding<'stray endpoint'>): string {
  const node = clusterName === '' ? nodeId : `${nodeId} of "${clusterName}"`
  return `${endpoint || 'A node'} belongs to another cluster (${node}): check the endpoints, and that node's data.`
}
