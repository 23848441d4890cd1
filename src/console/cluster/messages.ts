import type { Condition } from '../../health/conditions.ts'
import { ACTIVITY_RETENTION_MS } from '../../health/activity.ts'
import type { Problem } from '../../health/problems.ts'
import type { NodeActivity } from '../../wire/admin/cluster.ts'
import type { ArchiveStatus } from '../../wire/recovery/archive.ts'
import type { FollowStatus } from '../../wire/recovery/follow.ts'

/** The request sent by the Cluster page. */
export interface ClusterRequest {
  /** Only return activity that the node received within this many milliseconds. Default: all. */
  readonly sinceMs?: number
}

/** The cluster as the serving node sees it. */
export interface ClusterOverview {
  /** The id of the serving node. */
  readonly self: string
  readonly leader: string | null
  readonly term: number
  /** Sorted by id. */
  readonly nodes: readonly NodeOverview[]
  readonly problems: readonly Problem[]
  /** Undefined if the archive is off. */
  readonly archive: ArchiveStatus | undefined
  /** Undefined unless the cluster is a standby and has a leader. */
  readonly standby: FollowStatus | undefined
}

/** The overview, plus what comes from the serving node's own state or depends on the caller. */
export interface ClusterResponse extends ClusterOverview {
  readonly totals: ClusterTotals
  readonly hasAccessControl: boolean
  /** True even while the progress is unknown because there is no leader. */
  readonly isStandby: boolean
  readonly mayTransfer: boolean
}

export interface ClusterTotals {
  /** Undefined unless the caller may read all keys. */
  readonly keys: number | undefined
  readonly liveBytes: number
  readonly historyBytes: number
  readonly leases: number
  readonly sessions: number
}

/** A cluster member. The fields have the same meaning as in `balsa status`. */
export interface NodeOverview {
  readonly id: string
  readonly clientAddress: string
  readonly isLearner: boolean
  readonly reachable: boolean
  readonly health: string
  readonly condition: Condition
  readonly lag: number | undefined
  /** Undefined unless the node itself responded. */
  readonly details: NodeDetails | undefined
  /** Oldest first. Retained after a node goes down. */
  readonly activity: readonly NodeActivity[]
}

/** Details that only the node itself can report. */
export interface NodeDetails {
  readonly role: string
  readonly version: string
  readonly lastApplied: number
  readonly revision: number
  readonly disk: Readonly<Record<'logBytes' | 'stateBytes' | 'freeBytes' | 'totalBytes', number>> | null
}

/** One second of activity, timestamped with the receiver's clock. Messages carry only ages, because clocks differ. */
export interface Sample extends NodeActivity {
  readonly at: number
}

/** Samples are one second apart, so two that are closer than this are duplicates. */
const SAME_SAMPLE_MS = 500

/** Appends activity received at `now` to the known samples, and drops expired ones. */
export function withActivity(
  known: readonly Sample[],
  received: readonly NodeActivity[],
  now: number,
): Sample[] {
  const newest = known.at(-1)?.at ?? -Infinity
  const added = received
    .map((each) => ({ ...each, at: now - each.ageMs }))
    .filter(({ at }) => at > newest + SAME_SAMPLE_MS)
  return known.concat(added).filter(({ at }) => now - at <= ACTIVITY_RETENTION_MS)
}
