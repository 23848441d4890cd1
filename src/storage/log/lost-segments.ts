// Entries up to the checkpoint only serve followers, and rebuild a damaged state. So a log can do without a segment that
// has no others.
import { DamagedDataError } from '../../common/errors.ts'
import type { LogIndex, LogPosition } from '../../raft/types.ts'
import { findingOf, orDamage } from '../disk-failure.ts'
import type { Pace } from '../disk.ts'
import type { LostSegments } from './log-store.ts'
import { entriesOf } from './log-suffix.ts'
import type { Segments } from './segments.ts'
import { segmentName } from './segment-files.ts'

/**
 * Finds the segments that are missing or damaged, among the closed ones that end at or before the checkpoint. Returns
 * undefined if there are none. Rejects with DiskError, because an unreadable segment may be intact.
 */
export async function findLostSegments(
  segments: Segments,
  path: string,
  checkpoint: LogPosition,
  pace: Pace,
): Promise<LostSegments | undefined> {
  const { extents } = segments
  const endOf = (at: number): LogIndex => (extents[at + 1]?.firstIndex ?? Infinity) - 1
  const needed = extents.filter((_, at) => endOf(at) > checkpoint.index).map(({ segment }) => segment)
  const verify = async (at: number): Promise<void> => {
    const { firstIndex, segment } = extents[at]!
    if (segment === 0) await segments.verifyFirst(pace)
    const suffix = { after: { index: firstIndex - 1 }, upTo: endOf(at) }
    for await (const entries of entriesOf(segments.uncachedEntries, path, suffix)) await pace(sizeOf(entries))
  }
  const damage = new Map<number, DamagedDataError>()
  for (const [at, { segment }] of extents.entries()) {
    const result = needed.includes(segment) ? undefined : await orDamage(verify(at))
    if (result instanceof DamagedDataError) damage.set(segment, result)
  }
  const [first] = damage.values()
  const lost = [...damage.keys()]
  return (
    first && {
      checkpoint,
      segments: lost,
      finding: `${lost.map(segmentName).join(', ')} (${findingOf(first)})`,
    }
  )
}

export function sizeOf(entries: readonly { readonly size: number }[]): number {
  return entries.reduce((sum, { size }) => sum + size, 0)
}
