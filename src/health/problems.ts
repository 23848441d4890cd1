import { type Condition, type ConditionKind, IN_OTHER_CLUSTER } from './conditions.ts'
import {
  archiveOf,
  type ArchiveProgress,
  type FollowProgress,
  followStatusOf,
  isArchiveFailing,
  isStandbyFailing,
  isStandbyLagging,
} from './progress.ts'
import { describeArchive, describeStandby } from './summaries.ts'

/** Something that needs an operator's attention. */
export interface Problem {
  readonly kind: Exclude<ConditionKind, 'other cluster'> | 'stray endpoint'
  /** The id of the affected node. Absent for a cluster-wide problem, or if the id is unknown. */
  readonly node?: string
  readonly message: string
}

/** The parts of a cluster's status that reveal problems. */
interface ClusterHealth {
  readonly leader: string | null
  readonly nodes: readonly {
    readonly id: string
    readonly reachable: boolean
    readonly health: string
    readonly certificates?: readonly { readonly warning: string }[] | null
    readonly archive?: ArchiveProgress | null
    readonly follow?: FollowProgress | null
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
