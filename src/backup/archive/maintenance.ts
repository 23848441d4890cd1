import { DamagedDataError } from '../../common/errors.ts'
import type { Archive } from './archive.ts'
import { type Catalog, endsAt, isEncrypted, type Segment } from './catalog.ts'
import { MissingObjectError } from './stores/object-store.ts'
import { MIB } from '../../common/units.ts'

// An object is deleted only after its replacement is stored, so everything here can safely be interrupted or run
// concurrently.

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS
/** A segment of this size takes longer to replay than to request, so merging it would gain little. */
const SMALL_BYTES = MIB / 4
const MERGED_BYTES = 4 * MIB

/** Below this size, changes replay too quickly to justify a new base. */
const REPLAY_BYTES = 32 * MIB

/**
 * True if a new base is due, either because the changes since the last base outweigh it, or so that old objects can
 * be pruned on schedule.
 */
export function isBaseDue({ bases, segments }: Catalog, nowMs: number, keepMs: number): boolean {
  const base = bases.at(-1)
  if (base === undefined) return true
  const since = segments.filter(
    ({ last, timeMs }) => last > base.revision || (timeMs > base.timeMs && timeMs <= nowMs),
  )
  const bytes = since.reduce((sum, segment) => sum + segment.bytes, 0)
  // A base from the future must not hold up the next one until its time has come.
  const ageMs = Math.abs(nowMs - base.timeMs)
  return bytes > Math.max(base.bytes, REPLAY_BYTES) || (bytes > 0 && ageMs >= Math.min(DAY_MS, keepMs))
}

/**
 * Merges the small segments of each past minute, and later those of each past hour. If it finds damage, it finishes
 * first and then throws the most recent error.
 */
export async function mergeSegments(archive: Archive, nowMs: number): Promise<void> {
  const failures: unknown[] = []
  for (const run of runsOf(await archive.catalog(), nowMs)) {
    const last = run.reduce((max, segment) => Math.max(max, segment.last), 0)
    const timeMs = run.reduce((max, segment) => Math.max(max, segment.timeMs), 0)
    try {
      await archive.writeMerged({ first: run[0]!.first, last, timeMs }, run)
      await archive.deleteSegments(run)
    } catch (error) {
      // Damage must not block the merging of later segments. A missing segment has been merged by another writer.
      if (error instanceof DamagedDataError) failures.push(error)
      else if (!(error instanceof MissingObjectError)) throw error
    }
  }
  if (failures.length > 0) throw failures.at(-1)
}

/** Finds gapless runs of small segments that belong to the same past period. */
function runsOf({ bases, segments }: Catalog, nowMs: number): Segment[][] {
  // A segment that spans a base outlives what came before the base, and would keep a retired key or plaintext around.
  const boundaries = bases.some(isEncrypted) ? bases : []
  const runs: { segments: Segment[]; endMs: number; era: number; last: number; bytes: number }[] = []
  for (const segment of segments) {
    const ends = [HOUR_MS, MINUTE_MS].map((period) => (Math.floor(segment.timeMs / period) + 1) * period)
    const endMs = ends.find((end) => end <= nowMs)
    if (endMs === undefined || segment.bytes >= SMALL_BYTES) continue
    const run = runs.at(-1)
    const era = boundaries.findIndex((base) => segment.last < base.revision || endsAt(segment, base))
    // Merging would encrypt the segment, but restore points from before encryption was turned on need no key.
    if (era > 0 && !isEncrypted(bases[era - 1]!) && isEncrypted(bases.at(-1)!)) continue
    if (
      run?.endMs === endMs &&
      run.era === era &&
      segment.first <= run.last + 1 &&
      run.bytes < MERGED_BYTES
    ) {
      run.segments.push(segment)
      run.last = Math.max(run.last, segment.last)
      run.bytes += segment.bytes
    } else runs.push({ segments: [segment], endMs, era, last: segment.last, bytes: segment.bytes })
  }
  return runs.map((run) => run.segments).filter((run) => run.length > 1)
}
