// Who leads, and how far behind the followers, the archive and a standby are.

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

/** The parts of a cluster's status that show the progress of its archive, and its own as a standby. */
interface ClusterProgress<Archive, Follow = unknown> {
  readonly leader: string | null
  readonly nodes: readonly {
    readonly id: string
    readonly reachable: boolean
    readonly condition?: string
    readonly archive?: Archive | null
    readonly follow?: Follow | null
  }[]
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

/** The archive's status according to the leader; undefined if there is no archive, or the leader's status is missing. */
export function archiveOf<Archive extends ArchiveProgress>({
  leader,
  nodes,
}: ClusterProgress<Archive>): Archive | undefined {
  const leaderNode = nodes.find(
    (node) => node.id === leader && (node.reachable || node.condition === 'connected'),
  )
  if (leaderNode !== undefined) return leaderNode.archive ?? undefined
  const known = nodes.find(({ archive }) => archive)?.archive
  return known ? { ...known, error: 'there is no leader' } : undefined
}

/** True if the archive cannot be written, or is further behind than it should be. */
export function isArchiveFailing({ error, behindMs, lagMs }: ArchiveProgress): boolean {
  return error !== '' || behindMs > lagMs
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
}: ClusterProgress<unknown, Follow>): Follow | undefined {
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
