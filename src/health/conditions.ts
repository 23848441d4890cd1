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
