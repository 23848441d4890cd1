import type { LogIndex } from '../../raft/types.ts'

/**
 * The entries from `firstIndex` up to the next extent are in this segment. Whatever else the segment contains has been
 * trimmed or truncated. The last extent is always in the active segment, and is the only one that may be empty.
 */
export interface Extent {
  readonly segment: number
  readonly firstIndex: LogIndex
}

/** The range of the log that a batch writes. */
export interface Placement {
  /** The log's first index after the batch. */
  readonly firstIndex: LogIndex
  /** The batch replaces all records from this index on. Unless it truncates, that is the end of the log. */
  readonly from: LogIndex
  /** Set if it also has a record for the entries from `firstIndex` to this one, because a snapshot has split theirs. */
  readonly splitUpTo?: LogIndex | undefined
}

/** Returns the extents after a batch is written to `segment`, or the same array if they do not change. */
export function extentsAfter(
  extents: readonly Extent[],
  segment: number,
  { firstIndex, from, splitUpTo }: Placement,
): readonly Extent[] {
  const last = extents[extents.length - 1]!
  if (last.segment === segment && last.firstIndex <= from && extents[0]!.firstIndex === firstIndex)
    return extents
  const kept = extents.filter((extent) => extent.firstIndex < from)
  if (kept.at(-1)?.segment !== segment) kept.push({ segment, firstIndex: from })
  if (splitUpTo === undefined) return startingAt(kept, firstIndex)
  return [{ segment, firstIndex }, ...startingAt(kept, splitUpTo + 1)]
}

function startingAt(extents: readonly Extent[], firstIndex: LogIndex): Extent[] {
  const at = extents.findLastIndex((extent) => extent.firstIndex <= firstIndex)
  return [{ segment: extents[at]!.segment, firstIndex }, ...extents.slice(at + 1)]
}
