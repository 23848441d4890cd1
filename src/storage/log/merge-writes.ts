import { BrokenInvariantError } from '../../common/errors.ts'
import type { LogReset, Write } from '../../raft/boundary.ts'
import type { HardState, LogEntry, LogPosition } from '../../raft/types.ts'
import { verifyChain } from '../../wire/log/entry.ts'

/** The combined effect of several writes: the last hard state, and the entries that remain. */
export interface MergedWrite {
  /** Undefined if unchanged. */
  readonly hardState: HardState | undefined
  /** Undefined unless the log is reset, in which case there are no entries. */
  readonly reset: LogReset | undefined
  /** Consecutive entries, which replace everything in the log starting at the first one's index. */
  readonly entries: readonly LogEntry[]
}

/**
 * Merges several writes into one. Entries that a later write truncates are never written.
 *
 * Throws BrokenInvariantError if the writes leave a gap, have an entry at or below the boundary, break the checksum
 * chain, or combine a reset with anything else.
 *
 * @param boundary the index before the log's first entry
 * @param last the log's last index
 */
export function mergeWrites(writes: readonly Write[], boundary: number, last: number): MergedWrite {
  let hardState: HardState | undefined
  const entries: LogEntry[] = []
  for (const write of writes) {
    hardState = write.hardState ?? hardState
    if (write.reset !== undefined && (writes.length > 1 || write.entries.length > 0)) {
      throw new BrokenInvariantError('A write that resets the log must be the only one and have no entries')
    }
    for (let position = 0; position < write.entries.length; position++) {
      const entry = write.entries[position]!
      const end = entries.length > 0 ? entries[entries.length - 1]!.index : last
      // Only the first entry of a write may truncate earlier entries.
      const isValidIndex =
        position === 0 ? entry.index > boundary && entry.index <= end + 1 : entry.index === end + 1
      if (!isValidIndex) {
        throw new BrokenInvariantError(
          `Entry ${entry.index} cannot be written to a log with entries ${boundary + 1} to ${end}`,
        )
      }
      if (entry.index <= end && entries.length > 0) {
        entries.length = Math.max(0, entry.index - entries[0]!.index)
      }
      const previous = entries[entries.length - 1]
      if (position === 0 && previous !== undefined) assertChained(entry, previous.checksum)
      entries.push(entry)
    }
  }
  return { hardState, reset: writes[0]?.reset, entries }
}

/**
 * Throws BrokenInvariantError if an entry is not chained to the previous one. Otherwise this would go unnoticed until
 * the next start, when it is too late.
 */
export function assertChained(entry: LogEntry, previousChecksum: number): void {
  try {
    verifyChain(entry, previousChecksum)
  } catch (error) {
    throw new BrokenInvariantError(`Entry ${entry.index} is not chained to the entry before it in the log`, {
      cause: error,
    })
  }
}

export function positionOf(entry: LogEntry): LogPosition {
  return { index: entry.index, term: entry.term, checksum: entry.checksum }
}
