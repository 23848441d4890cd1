import type { ArchiveStatus } from '../client/operator-call.ts'
import type { ClusterStatus } from '../client/status.ts'

/** The state of the archive as the leader sees it; undefined if there is no archive. */
export function archiveOf({ leader, nodes }: ClusterStatus): ArchiveStatus | undefined {
  const leading = nodes.find(({ id, reachable }) => id === leader && reachable)
  if (leading !== undefined) return leading.archive
  const known = nodes.find(({ archive }) => archive)?.archive
  return known && { ...known, error: 'there is no leader' }
}

/** True if the archive cannot be written, or is further behind than it should be. */
export function isFailing({ error, behindMs, lagMs }: ArchiveStatus): boolean {
  return error !== '' || behindMs > lagMs
}

/** The progress of the archive, in a sentence or two. */
export function archiveInWords({
  location,
  revision,
  behindMs,
  baseAtMs,
  error,
  warning,
}: ArchiveStatus): string {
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

/** A duration as the options take it, such as `1.5h`. */
export function formatDuration(ms: number): string {
  const [unit, size] = UNITS.find(([, each]) => ms >= each) ?? ['ms', 1]
  return `${Number((ms / size).toFixed(1))}${unit}`
}
