import { DamagedDataError } from '../../errors.ts'
import type { StateMachine } from '../../kv/types.ts'
import { isSame } from '../../wire/kinship.ts'
import type { Archive } from '../archive.ts'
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
    try {
      for await (const { sequence = 0 } of archive.readSegment(segment))
        end.sequence = Math.max(end.sequence, sequence)
    } catch (error) {
      if (!(error instanceof DamagedDataError)) throw error
    }
    if (isComplete(end)) break
  }
  if (isComplete(end) || newest.revision < revision) return end
  const fallback = await positionOf(archive, newest)
  return fallback !== undefined && isComplete(fallback) ? fallback : end
}

/** Returns why this cluster must not continue the archive (it holds a different history), or undefined if it may. */
export async function findConflict(
  archive: Archive,
  { bases, segments }: Catalog,
  machine: StateMachine,
): Promise<string | undefined> {
  const newest = bases.at(-1)
  const identity = newest && (await ignoreDamage(archive.metaOf(newest)))?.lineage.identity
  const own = machine.lineage.identity
  if (identity !== undefined && (own === undefined || !isSame(identity, own)))
    return 'it was written by another cluster'
  const last = segments.reduce((max, { last }) => Math.max(max, last), newest?.revision ?? 0)
  return last > machine.revision
    ? `it contains revision ${last}, but this cluster is at ${machine.revision}`
    : undefined
}

async function positionOf(archive: Archive, base: Base): Promise<FeedPosition | undefined> {
  const meta = await ignoreDamage(archive.metaOf(base))
  return meta && { revision: base.revision, sequence: meta.mirroring.events.count, index: 0 }
}

async function ignoreDamage<T>(promise: Promise<T>): Promise<T | undefined> {
  try {
    return await promise
  } catch (error) {
    if (error instanceof DamagedDataError) return undefined
    throw error
  }
}
