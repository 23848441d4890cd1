import { DamagedDataError } from '../errors.ts'
import { Level } from '../kv/feature-level.ts'
import { partsOf } from '../storage/backup/format.ts'
import type { RevisionRecord } from '../wire/revision-record.ts'
import type { Archive } from './archive.ts'
import type { Base, Catalog, Segment } from './catalog.ts'
import { revisionsIn } from './overlaps.ts'
import { MissingObjectError } from './stores/object-store.ts'

// An object is deleted only after another one that replaces it is stored. So all of this may stop at any point, or run twice at once.

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS
const MIB = 1024 * 1024

/** A segment of this size takes longer to replay than to ask for, so merging it would gain little. */
const SMALL_BYTES = MIB / 4
const MERGED_BYTES = 4 * MIB

/** Fewer changes than this are replayed too quickly to be worth a new base. */
const REPLAY_BYTES = 32 * MIB

/** Tells if a new base is due: because the changes since the last one outweigh it, or so that old ones can go in time. */
export function isBaseDue({ bases, segments }: Catalog, nowMs: number, keepMs: number): boolean {
  const base = bases.at(-1)
  if (base === undefined) return true
  const since = segments.filter(({ last, timeMs }) => last > base.revision || timeMs > base.timeMs)
  const bytes = since.reduce((sum, segment) => sum + segment.bytes, 0)
  return (
    bytes > Math.max(base.bytes, REPLAY_BYTES) ||
    (bytes > 0 && nowMs - base.timeMs >= Math.min(DAY_MS, keepMs))
  )
}

/** Merges the small segments of each past minute, and later those of each past hour. In the end, throws the newest damage. */
export async function mergeSegments(archive: Archive, nowMs: number): Promise<void> {
  const failures: unknown[] = []
  for (const run of runsOf(await archive.catalog(), nowMs)) {
    const last = run.reduce((most, segment) => Math.max(most, segment.last), 0)
    const timeMs = run.reduce((most, segment) => Math.max(most, segment.timeMs), 0)
    try {
      await archive.writeSegment({ first: run[0]!.first, last, timeMs }, recordsOf(archive, run))
      for (const { name } of run) await archive.delete(name)
    } catch (error) {
      // Damage must not keep later segments from being merged. A missing segment was merged by another writer.
      if (error instanceof DamagedDataError) failures.push(error)
      else if (!(error instanceof MissingObjectError)) throw error
    }
  }
  if (failures.length > 0) throw failures.at(-1)
}

/** Finds the runs of small segments that belong to one past period and have no gap. */
function runsOf({ segments }: Catalog, nowMs: number): Segment[][] {
  const runs: { segments: Segment[]; endMs: number; last: number; bytes: number }[] = []
  for (const segment of segments) {
    const ends = [HOUR_MS, MINUTE_MS].map((period) => (Math.floor(segment.timeMs / period) + 1) * period)
    const endMs = ends.find((end) => end <= nowMs)
    if (endMs === undefined || segment.bytes >= SMALL_BYTES) continue
    const run = runs.at(-1)
    if (run?.endMs === endMs && segment.first <= run.last + 1 && run.bytes < MERGED_BYTES) {
      run.segments.push(segment)
      run.last = Math.max(run.last, segment.last)
      run.bytes += segment.bytes
    } else runs.push({ segments: [segment], endMs, last: segment.last, bytes: segment.bytes })
  }
  return runs.map((run) => run.segments).filter((run) => run.length > 1)
}

async function* recordsOf(archive: Archive, run: readonly Segment[]): AsyncGenerator<RevisionRecord> {
  for await (const records of revisionsIn(run, (segment) => archive.readSegment(segment))) yield* records
}

/**
 * Deletes what no restore to a moment within the last `keepMs` needs: everything before the newest base that is older than that.
 * Reads that base first; if it is damaged, deletes nothing and throws DamagedDataError.
 */
export async function prune(archive: Archive, nowMs: number, keepMs: number): Promise<void> {
  const { bases, segments } = await archive.catalog()
  // Stops at the first young base: after it, an old time can only come from a wrong clock.
  const young = bases.findIndex(({ timeMs }) => timeMs > nowMs - keepMs)
  const old = bases.slice(0, young === -1 ? undefined : young)
  const kept = old.pop()
  if (kept === undefined) return
  // Bases go first, so that a crash leaves none without its changes.
  const needless = [...old, ...segments.filter(({ last }) => last < kept.revision)]
  try {
    const ending = segments.filter(({ last, timeMs }) => last === kept.revision && timeMs < kept.timeMs)
    for await (const segment of replacedBy(archive, kept, ending)) needless.push(segment)
    if (needless.length === 0) return
    const parts = partsOf(archive.readBase(kept), `${archive.store.location}/${kept.name}`)
    while (!(await parts.next()).done);
  } catch (error) {
    // Another writer has pruned further.
    if (error instanceof MissingObjectError) return
    throw error
  }
  for (const { name } of needless) await archive.delete(name)
}

/**
 * Of the segments that end at the revision of a base, finds those whose events it has. Times do not tell: an event can come between
 * the snapshot and the time of its base, and leaders' clocks differ.
 */
async function* replacedBy(
  archive: Archive,
  base: Base,
  segments: readonly Segment[],
): AsyncGenerator<Segment> {
  if (segments.length === 0) return
  const { featureLevel, mirroring } = await archive.metaOf(base)
  if (featureLevel < Level.Identity) return
  for (const segment of segments) {
    let last = 0
    try {
      for await (const { sequence = 0 } of archive.readSegment(segment)) last = Math.max(last, sequence)
    } catch (error) {
      // No restore could use it.
      if (!(error instanceof DamagedDataError)) throw error
    }
    if (last <= mirroring.events.count) yield segment
  }
}
