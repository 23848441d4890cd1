import { partitionPoint } from '../../../common/binary-search.ts'
import { DamagedDataError } from '../../../common/errors.ts'
import type { StateMachine } from '../../../kv/types.ts'
import type { ArchiveSettings } from '../../../wire/recovery/archive-and-standby.ts'
import type { Archive } from '../archive.ts'
import { identityHash } from '../base-format.ts'
import type { Base, Catalog } from '../catalog.ts'
import type { FeedPosition } from './feed.ts'

/**
 * Finds where a new leader can resume an archive that has a base. Prefers the end of the segments, which leaves no
 * gap after older bases, and falls back to the newest base. If it can resume from neither, returns the end of the
 * segments.
 *
 * @param isComplete returns true if this node has everything after a position
 */
export async function findResumePosition(
  archive: Archive,
  { bases, segments }: Catalog,
  isComplete: (position: FeedPosition) => boolean,
): Promise<FeedPosition> {
  const [oldest, newest] = [bases[0]!, bases.at(-1)!]
  const revision = segments.reduce((max, { last }) => Math.max(max, last), oldest.revision)
  const end = { revision, sequence: 0, index: 0 }
  if (revision === oldest.revision) end.sequence = (await positionOf(archive, oldest))?.sequence ?? 0
  // Object names do not show the last event. Writing an event twice is harmless, so the search can stop early.
  for (const segment of segments
    .filter(({ last }) => last === revision)
    .sort((a, b) => b.timeMs - a.timeMs)) {
    end.sequence = Math.max(end.sequence, (await ignoreDamage(archive.lastEventOf(segment))) ?? 0)
    if (isComplete(end)) break
  }
  if (isComplete(end) || newest.revision < revision) return end
  const fallback = await positionOf(archive, newest)
  return fallback !== undefined && isComplete(fallback) ? fallback : end
}

/** The last event from before the current revision, or the last trimmed one if that is later. */
export function lastEventBeforeRevision({ archiveAndStandby, events, revision }: StateMachine): number {
  const { trimmed, count } = archiveAndStandby.events
  return trimmed + partitionPoint(count - trimmed, (i) => events.read(trimmed + i + 1).revision < revision)
}

/** Returns why this cluster must not continue the archive (it holds a different history), or undefined if it may. */
export async function findConflict(
  archive: Archive,
  { bases, segments }: Catalog,
  machine: StateMachine,
): Promise<string | undefined> {
  const newest = bases.at(-1)
  const cluster = newest && (await ignoreDamage(archive.summaryOf(newest)))?.cluster
  if (cluster && cluster !== identityHash(machine.lineage.identity))
    return 'it was written by another cluster'
  const last = segments.reduce((max, { last }) => Math.max(max, last), newest?.revision ?? 0)
  return last > machine.revision
    ? `it contains revision ${last}, but this cluster is at ${machine.revision}`
    : undefined
}

/** True if a base was written since the last change of keys, so that restoring from it needs only the current ones. */
export async function hasCurrentKeys(
  archive: Archive,
  base: Base,
  { keyChanges = 0, recipients }: ArchiveSettings,
): Promise<boolean> {
  if (keyChanges === 0 && recipients.length === 0) return true
  const summary = await ignoreDamage(archive.summaryOf(base))
  return summary?.keyChanges === keyChanges && summary.recipients.join() === recipients.join()
}

async function positionOf(archive: Archive, base: Base): Promise<FeedPosition | undefined> {
  const summary = await ignoreDamage(archive.summaryOf(base))
  return summary && { revision: base.revision, sequence: summary.events, index: 0 }
}

async function ignoreDamage<T>(promise: Promise<T>): Promise<T | undefined> {
  try {
    return await promise
  } catch (error) {
    if (error instanceof DamagedDataError) return undefined
    throw error
  }
}
