// The sentences that the command line and the console show whether or not anything is wrong.
import { formatDuration } from '../common/format.ts'
import { isRunning } from './missing-status.ts'
import type { ArchiveProgress, FollowProgress } from './progress.ts'

/** Summarizes which node is the leader, and how many nodes are reachable. */
export function summaryOf(cluster: {
  readonly leader: string | null
  readonly term: number
  readonly nodes: readonly { readonly id: string; readonly reachable: boolean }[]
}): string {
  const { leader, term, nodes } = cluster
  const reachable = nodes.filter((node) => node.reachable).length
  const connected = nodes.filter(isRunning).length - reachable
  const others = connected > 0 ? ` from here, and ${connected} more connected to the cluster` : ''
  const count = `${reachable} of ${nodes.length} nodes reachable${others}`
  if (nodes.some((node) => node.id === leader && !isRunning(node)))
    return `${leader}, the leader of term ${term}, is unreachable and has no successor yet; ${count}.`
  if (leader) return `${leader} is the leader in term ${term}; ${count}.`
  return `There is no leader; ${count}. A majority of the nodes must be running and able to reach each other.`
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
