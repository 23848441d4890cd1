import { posix } from 'node:path'
import { PROBATION_MS, type TimeBounds } from '../../common/clock-witness.ts'
import type { Clock } from '../../common/clock.ts'
import { DamagedDataError } from '../../common/errors.ts'
import { ORDER_TOLERANCE_MS } from '../../common/time-order.ts'
import { OldLevel } from '../../kv/old-levels.ts'
import { MAX_STAMP_STEP_MS } from '../../replica/writes/own-entries.ts'
import { orDamage } from '../../storage/disk-failure.ts'
import type { Archive } from './archive.ts'
import { type Base, type Catalog, catalogOf, endsAt, type Segment } from './catalog.ts'
import { MissingObjectError } from './stores/object-store.ts'

/** The name of a notice has the time of day and the cluster time at which it was written. */
const NOTICE = /(?:^|\/)expiring-(\d+)-(\d+)$/
const NOTICE_TEXT = 'Old objects will be deleted unless the clock turns out to be wrong.\n'

/**
 * Deletes everything that is not needed to restore to a time within the last `keepMs`. Throws like `deleteBefore`.
 *
 * It does not believe a clock that is new or has jumped ahead. A node that restarts often has no other, so the first
 * leader that has to wait leaves a notice. Later ones believe its time once the cluster has run for the probation, and
 * remove it if their clock says otherwise. Resolves to true if it has left one.
 *
 * A steady clock may be wrong too, so it also keeps whatever is needed by the majority's time.
 *
 * @param sightings from this leader's earlier calls
 */
export async function prune(
  archive: Archive,
  { nowMs, earliestMs, latestMs, majorityMs }: TimeBounds,
  clusterTimeMs: number,
  keepMs: number,
  sightings?: Sightings,
): Promise<boolean> {
  // A mature notice serves only once, and must not be spent while nothing can be deleted.
  if (majorityMs === 0) return false
  const objects = await archive.store.list(archive.folder)
  const catalog = catalogOf(objects)
  const notices = objects.flatMap(({ name }) => {
    const [, timeMs, writtenAt] = NOTICE.exec(name)?.map(Number) ?? []
    return timeMs === undefined ? [] : { name, timeMs, ageMs: clusterTimeMs - writtenAt! }
  })
  const oldestNeededAt = (timeMs: number): Base | undefined =>
    oldestNeeded(catalog, timeMs - keepMs, latestMs)
  // The cluster time in a notice may have been one stamp behind.
  const waitMs = Math.min(keepMs, PROBATION_MS) + MAX_STAMP_STEP_MS
  const notice = notices.find(({ timeMs }) => timeMs <= nowMs + ORDER_TOLERANCE_MS)
  const isMature = notice !== undefined && notice.ageMs >= waitMs
  const kept = oldestNeededAt(Math.max(earliestMs, isMature ? Math.min(notice.timeMs, nowMs) : 0))
  const due = oldestNeededAt(nowMs)
  const isWaiting = due !== kept && due !== undefined && hasObjectsBefore(catalog, due)
  const pending = isWaiting && !isMature ? notice : undefined
  for (const each of notices) if (each !== pending) await archive.delete(each.name)
  const needsNotice = isWaiting && pending === undefined
  if (needsNotice) {
    const name = posix.join(archive.folder, `expiring-${Math.floor(nowMs)}-${clusterTimeMs}`)
    await archive.store.put(name, [Buffer.from(NOTICE_TEXT)])
  }
  const { bases } = catalog
  const agesMs = sightings?.agesOf(bases, majorityMs) ?? []
  const dueByMajority = oldestNeededAt(majorityMs)
  const agreed = Math.max(
    dueByMajority === undefined ? -1 : bases.indexOf(dueByMajority),
    // A leader whose clock is ahead dates its bases too late, but none was written after it was first seen.
    agesMs.findLastIndex((ageMs) => ageMs >= keepMs + ORDER_TOLERANCE_MS),
  )
  const oldest = kept && bases[Math.min(bases.indexOf(kept), agreed)]
  if (oldest !== undefined) await deleteBefore(archive, catalog, oldest)
  return needsNotice
}

/** Remembers when a leader first saw each base. */
export class Sightings {
  readonly #clock: Pick<Clock, 'now'>
  #first = new Map<string, { readonly at: number; readonly majorityMs: number }>()

  constructor(clock: Pick<Clock, 'now'>) {
    this.#clock = clock
  }

  /** The minimum age of each base. The majority's time may have been behind, so the monotonic clock must agree. */
  agesOf(bases: readonly Base[], majorityMs: number): number[] {
    const now = { at: this.#clock.now(), majorityMs }
    this.#first = new Map(bases.map(({ name }) => [name, this.#first.get(name) ?? now]))
    return Array.from(this.#first.values(), (first) =>
      Math.min(now.at - first.at, majorityMs - first.majorityMs),
    )
  }
}

/**
 * Finds the newest base that is no later than `cutoffMs`, along with everything before it.
 *
 * @param latestMs an object from after this time was named by a wrong clock, and says nothing about those around it
 */
function oldestNeeded({ bases, segments }: Catalog, cutoffMs: number, latestMs: number): Base | undefined {
  const isPossible = ({ timeMs }: { timeMs: number }): boolean => timeMs <= latestMs + ORDER_TOLERANCE_MS
  const firstRecent = segments
    .filter((segment) => segment.timeMs > cutoffMs && isPossible(segment))
    // Events may follow a base with their revision, but a change precedes it.
    .reduce((min, { first, last }) => Math.min(min, first > last ? last + 1 : last), Infinity)
  let found: Base | undefined
  for (const base of bases.filter(isPossible)) {
    if (base.timeMs > cutoffMs || base.revision >= firstRecent) break
    // A base that seems older than an earlier one may be from yesterday.
    if (base.timeMs >= (found?.timeMs ?? 0) - ORDER_TOLERANCE_MS) found = base
  }
  return found
}

function hasObjectsBefore({ bases, segments }: Catalog, base: Base): boolean {
  return bases[0] !== base || segments.some(({ last }) => last < base.revision)
}

/** Verifies a base, and deletes everything before it. If it is damaged, deletes nothing and throws DamagedDataError. */
async function deleteBefore(archive: Archive, { bases, segments }: Catalog, kept: Base): Promise<void> {
  const old = bases.slice(0, bases.indexOf(kept))
  const obsolete = segments.filter(({ last }) => last < kept.revision)
  try {
    const ending = segments.filter((segment) => endsAt(segment, kept))
    for await (const segment of supersededBy(archive, kept, ending)) obsolete.push(segment)
    if (old.length + obsolete.length === 0) return
    await archive.verifyBase(kept)
    await assertOneCluster(archive, kept, old)
  } catch (error) {
    // Another writer has already pruned past this base.
    if (error instanceof MissingObjectError) return
    throw error
  }
  // Delete bases first, so that a crash never leaves a base without its changes.
  for (const { name } of old) await archive.delete(name)
  await archive.deleteSegments(obsolete)
}

/** A base that was copied in from another cluster's archive replaces nothing. Throws DamagedDataError. */
async function assertOneCluster(archive: Archive, kept: Base, old: readonly Base[]): Promise<void> {
  const { cluster } = await archive.summaryOf(kept)
  for (const base of cluster === '' ? [] : old) {
    const summary = await orDamage(archive.summaryOf(base))
    if (summary instanceof DamagedDataError || summary.cluster === '' || summary.cluster === cluster) continue
    throw new DamagedDataError(
      `${base.name} and ${kept.name} in ${archive.store.location} are from different clusters, so no old restore ` +
        "points are deleted. Move the other cluster's files out of this directory.",
    )
  }
}

/**
 * Among the segments that end at a base's revision, finds those whose events the base includes. Timestamps cannot
 * decide this: an event can occur between the snapshot and the base's timestamp, and leaders' clocks differ.
 */
async function* supersededBy(
  archive: Archive,
  base: Base,
  segments: readonly Segment[],
): AsyncGenerator<Segment> {
  if (segments.length === 0) return
  const { events, featureLevel } = await archive.summaryOf(base)
  if (featureLevel < OldLevel.Identity) return
  for (const segment of segments) {
    let last = 0
    try {
      last = await archive.lastEventOf(segment)
    } catch (error) {
      // A damaged segment is of no use to any restore.
      if (!(error instanceof DamagedDataError)) throw error
    }
    if (last <= events) yield segment
  }
}
