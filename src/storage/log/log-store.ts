import type { Write } from '../../raft/boundary.ts'
import type { IndexedConfiguration } from '../../raft/configuration.ts'
import type { HardState, LogEntry, LogIndex, LogPosition, Term } from '../../raft/types.ts'
import type { HeldChanges, HeldRecord } from '../../wire/exchange/fast-writes.ts'
import type { Pace } from '../disk.ts'

/** The contents of the log at startup. */
export interface RecoveredLog {
  readonly hardState: HardState
  /** The entry before the log's first entry; (0, 0, 0) until the log is trimmed. */
  readonly boundary: LogPosition
  readonly last: LogPosition
  /** The first index of each term in the log, in order. */
  readonly termStarts: readonly { readonly term: Term; readonly index: LogIndex }[]
  /** The configurations in the log, in order. */
  readonly configurations: readonly IndexedConfiguration[]
  /** The consecutive entries at the end of the log, about as many as fit in `tailBytes`. */
  readonly tail: readonly LogEntry[]
  /** The entry before the tail, or the log's last entry if the tail is empty. */
  readonly tailPrevious: LogPosition
  /** The entry at `anchorIndex`, or undefined if it is not in the log. */
  readonly anchor: LogPosition | undefined
  /** The name of the current state's directory. */
  readonly stateDirectory: string
  /** The writes that this node holds for its leader, outside the log. */
  readonly held: readonly HeldRecord[]
  /** Set if `boundary` is the checkpoint, because older entries are lost. The next append makes that durable. */
  readonly lost?: LostSegments | undefined
}

/** Segments that are missing or damaged, and have only entries up to a checkpoint. */
export interface LostSegments {
  readonly checkpoint: LogPosition
  readonly segments: readonly number[]
  /** Their names, and what is wrong with the first. */
  readonly finding: string
}

export interface OpenLogOptions {
  /** The size of `RecoveredLog.tail`, in bytes. */
  readonly tailBytes: number
  /** The index of `RecoveredLog.anchor`, which is the last entry included in the state store. */
  readonly anchorIndex: LogIndex
  /**
   * The state's last entry, and a function that verifies the whole state or rejects. With these, the log may do
   * without lost segments. Default: any loss is damage.
   */
  readonly checkpoint?: { readonly position: LogPosition; verifyState(): Promise<void> } | undefined
  /** The approximate distance between trim points, in bytes. Default: 256 KiB. */
  readonly trimStepBytes?: number
  /** Called periodically while a long log is being read. */
  readonly progress?: (entriesRead: number, totalEntries: number) => void
}

/** The persistent log, along with the term and vote. Only one append may be in progress at a time. */
export interface LogStore {
  /** Reads and verifies the entire log. Throws DamagedDataError if it differs from what was synced. */
  open(options: OpenLogOptions): Promise<RecoveredLog>
  /**
   * Merges the writes into one synced batch, and resolves once it is durable. A rejection is fatal: the node must
   * stop. A write with a reset must be the only write, and cannot be combined with held writes.
   *
   * @param held changes to the held writes. Default: none
   */
  append(writes: readonly Write[], held?: HeldChanges): Promise<void>
  /**
   * Records outside the log how far it is durable, so that `open` can detect a lost end. Call it after each append, once
   * the messages that waited for it are sent. An error is as fatal as that of an append.
   */
  writeMark(): void
  /**
   * Reads the entries from `from` to `upTo` (inclusive), along with the position before the first one. Returns as
   * many as fit in `maxBytes`, but at least one. If `from` has been truncated or trimmed since the caller last
   * checked, returns no entries and LOG_START. Throws DamagedDataError if an entry is missing or corrupt.
   */
  read(
    from: LogIndex,
    upTo: LogIndex,
    maxBytes: number,
  ): Promise<{ previous: LogPosition; entries: LogEntry[] }>
  /**
   * The number of the latest batch on disk. It increases with every append that writes something, even across
   * restarts, so a decrease means that the log has lost data.
   */
  readonly batchNumber: number
  /** The approximate size of the log's entries, in bytes. */
  readonly bytes: number
  /** Returns the last trim point at or before `upTo` that leaves at least `keepBytes` of entries after it. */
  trimPoint(upTo: LogIndex, keepBytes: number): LogPosition | undefined
  /**
   * Deletes everything up to a trim point (§5). The deletion is spread over the following appends, so nothing waits
   * for it. Until it finishes, or after a crash, some of the entries may still exist.
   */
  trim(upTo: LogPosition): void
  /** True if the next append will trim some entries, even if it writes nothing else. */
  readonly trimReady: boolean
  /** Absent if the log has no files. */
  readonly files?: LogFiles
  close(): Promise<void>
}

/** Finds damage in the files of an open log. The promises reject with DamagedDataError or DiskError. */
export interface LogFiles {
  /** Rejects if a start would find damage in the log. */
  verify(pace: Pace): Promise<void>
  /** Resolves to the lost segments up to a durable checkpoint, if there are any. Rejects unless the rest continues it. */
  findLost(checkpoint: LogPosition, pace: Pace): Promise<LostSegments | undefined>
  /** Makes an append trim the log to the checkpoint, and set the segments aside. Verify the whole state first. */
  trimLost(lost: LostSegments): void
  /** That checkpoint, until the trim is durable, or more damage prevents it. Until then, a read may fail. */
  readonly lostUpTo: LogPosition | undefined
  isTrimmedTo(checkpoint: LogPosition): boolean
}
