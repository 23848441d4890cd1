import type { StoredRows } from '../../kv/rows/loader.ts'
import type { LiveRows, RowRanges } from '../../kv/rows/row-directory.ts'
import type { CheckpointChanges, StateChange, StateReader } from '../../kv/types.ts'
import type { StateSnapshot } from '../snapshot/snapshot.ts'

/**
 * Stores the state machine's checkpoints as ordered binary records that only the state machine interprets
 * (`src/kv/layout.ts`). It lags behind the log, but never contradicts it.
 */
export interface StateStore extends StateReader {
  /** Opens the store, rolling back any checkpoint that a crash interrupted. */
  open(): Promise<void>
  /**
   * Writes a checkpoint atomically with respect to crashes. `scan` never sees a partial checkpoint, and waits for it
   * to finish if necessary, but `get` may already return its values.
   *
   * @param batchBytes the approximate size of each batch, for the part that can be split into several batches
   * @param advanced called between the steps, so that a long checkpoint is not taken for a hung one
   */
  writeCheckpoint(checkpoint: CheckpointChanges, batchBytes: number, advanced?: () => void): Promise<void>
  /** Writes one synced, atomic batch. Builds it in slices, so that a large one does not block the event loop. */
  write(changes: Iterable<StateChange>): Promise<void>
  /**
   * Reclaims the space of deleted rows if it exceeds `allowedBytes`. A call takes at most a second on a typical disk.
   * Returns whether there is more to do. Absent if the store frees space immediately.
   *
   * @param rows the rows that have not been deleted
   */
  reclaim?(rows: RowRanges, allowedBytes: number): Promise<boolean>
  /**
   * Writes some more summaries of rows, which shorten the next start. Returns whether there is more to do. Rejects with
   * DamagedDataError if it finds a damaged row.
   */
  summarize?(rows: RowRanges): Promise<boolean>
  readonly hasSummaries?: boolean
  /**
   * The rows, without their values where they have a summary, or undefined if none has. Read them before anything is
   * written.
   */
  summarizedRows?(): StoredRows | undefined
  removeSummaries?(): Promise<void>
  /**
   * The disk space used by rows, including deleted rows that have not been reclaimed. Absent if the store has no
   * files.
   */
  rowBytes?(): Promise<number>
  /**
   * Verifies the store's files at a throttled rate, and ensures that they have the last checkpoint. Rejects with
   * DamagedDataError or DiskError. Absent if it has no files.
   */
  verifyFiles?(pace: (bytes: number) => Promise<void>): Promise<void>
  /**
   * Returns a view of the last checkpoint, or undefined if there is none yet. Do not call this while a checkpoint is
   * being written, and close the view before the store. Throws DamagedDataError if the checkpoint record is corrupt.
   *
   * @param liveRows the live changes as of this checkpoint, according to the state machine that wrote it
   */
  snapshot(liveRows: LiveRows): Promise<StateSnapshot | undefined>
  close(): Promise<void>
}
