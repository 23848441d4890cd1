import type { ClusterStatus, NodeStatus } from '../client/status.ts'

type FollowStatus = NonNullable<NodeStatus['follow']>

/** The progress of a standby, as its leader tells it; undefined if the cluster is none, or has no leader. */
export function followStatusOf({ leader, nodes }: ClusterStatus): FollowStatus | undefined {
  return nodes.find(({ id }) => id === leader)?.follow
}

/** Says what a standby follows, and how far behind it is. */
export function followInWords({
  source,
  prefix,
  copying,
  revision,
  sourceRevision,
  lagMs,
  error,
  stopped,
}: FollowStatus): string {
  const what = prefix === '' ? source : `${JSON.stringify(prefix)} of ${source}`
  const lag =
    sourceRevision === 0 ? 'no news from there yet' : `at most ${(lagMs / 1000).toFixed(1)} s behind`
  const progress = copying ? 'the copy is incomplete' : `revision ${revision}, ${lag}`
  return `Read-only, following ${what}: ${progress}.${error && ` ${stopped ? 'Stopped' : 'Stalled'}: ${error}`}`
}
