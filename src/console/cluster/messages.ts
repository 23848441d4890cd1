import { ACTIVITY_KEPT_MS, type NodeActivity, type Problem } from '../../overview.ts'

/** The request of the page Cluster. */
export interface ClusterRequest {
  /** Asks for the activity that the node has learned of within this many milliseconds. Default: all. */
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
}

/** A member of the cluster. The fields mean the same as in `balsa status`. */
export interface NodeOverview {
  readonly id: string
  readonly clientAddress: string
  readonly isLearner: boolean
  readonly reachable: boolean
  readonly health: string
  readonly lag: number | undefined
  /** Undefined unless the node itself has answered. */
  readonly details: NodeDetails | undefined
  /** Oldest first. That of a node that has died stays. */
  readonly activity: readonly NodeActivity[]
}

/** The facts that only a node itself knows. */
export interface NodeDetails {
  readonly role: string
  readonly version: string
  readonly lastApplied: number
  readonly revision: number
  readonly disk: Readonly<Record<'logBytes' | 'stateBytes' | 'freeBytes' | 'totalBytes', number>> | null
}

/** A second of activity at a time of the receiver's clock. Messages carry only ages, because clocks differ. */
export interface Sample extends NodeActivity {
  readonly at: number
}

/** Samples are a second apart. Two within this many milliseconds are the same one, received twice. */
const SAME_SAMPLE_MS = 500

/** Adds activity that was received `now` to the known samples, and drops the oldest. */
export function withActivity(
  known: readonly Sample[],
  received: readonly NodeActivity[],
  now: number,
): Sample[] {
  const newest = known.at(-1)?.at ?? -Infinity
  const added = received
    .map((each) => ({ ...each, at: now - each.ageMs }))
    .filter(({ at }) => at > newest + SAME_SAMPLE_MS)
  return known.concat(added).filter(({ at }) => now - at <= ACTIVITY_KEPT_MS)
}
