import type { IndexedConfiguration } from '../../raft/configuration.ts'
import type { LogPosition } from '../../raft/types.ts'
import type { ArchiveAndStandby } from '../../wire/recovery/archive-and-standby.ts'

/** A snapshot's metadata, which the receiver gets before the first chunk. */
export interface SnapshotMeta {
  /** The last entry that the snapshot includes. A log based on this snapshot starts after it. */
  readonly position: LogPosition
  /** The configuration as of that entry. Undefined while the cluster still has its initial members. */
  readonly configuration: IndexedConfiguration | undefined
  readonly revision: number
  /** History up to this revision has been deleted. */
  readonly compactedRevision: number
  readonly clusterTimeMs: number
  readonly featureLevel: number
  /** The checksum of all users and roles. */
  readonly accessControl: { readonly checksum: number }
  /** The checksum of this cluster's ancestors. */
  readonly lineage: { readonly checksum: number }
  readonly archiveAndStandby: ArchiveAndStandby
  /** The set hash of all replicated state at this position, in hexadecimal. */
  readonly stateHash: string
  /**
   * All of the above, encoded for peers and files as the state store's sealed meta record. See `decodeSnapshotMeta`.
   */
  readonly encoded: Uint8Array
}

/** A consistent view of a state store at its last checkpoint, taken without blocking anything (§5). */
export interface StateSnapshot {
  readonly meta: SnapshotMeta
  /**
   * Yields the rows in order, in chunks of about 256 KiB that are read on demand. A given snapshot always produces
   * the same chunks, so an interrupted transfer can resume: pass the receiver's `SnapshotBuilder.cursor` as `from`. A
   * cursor is only valid for the snapshot it came from; with any other, start from the beginning.
   *
   * There is always a chunk marked as the last. Throws DamagedDataError if a row is damaged. Also throws DiskError.
   */
  chunks(from?: SnapshotCursor): AsyncIterable<SnapshotChunk>
  /**
   * True once the snapshot is preventing the store from reclaiming a lot of space. If so, close it if it can be
   * retaken later.
   */
  readonly blocksReclaim: boolean
  /**
   * Releases the snapshot. Always call this: until then, the store retains all data overwritten since the snapshot
   * was taken.
   */
  close(): Promise<void>
}

/** A position between two chunks of a snapshot. */
export interface SnapshotCursor {
  /** The number of chunks before it. */
  readonly chunks: number
  /** The number of rows before it. */
  readonly rows: number
  /** The size of the chunks before it, in bytes. */
  readonly bytes: number
  /** The key of the row before it. */
  readonly lastKey: Uint8Array
  /** If the cursor is in the middle of a long value, the offset within that value. Otherwise 0. */
  readonly valueOffset: number
  /** The checksum of the preceding chunk, which seeds the next one. */
  readonly checksum: number
}

/** A chunk of a snapshot, as sent to peers and written to files. */
export interface SnapshotChunk {
  /** The entire chunk including its checksum, as `SnapshotBuilder.add` expects it. */
  readonly bytes: Uint8Array
  /** The position after it. */
  readonly end: SnapshotCursor
  /** True for the snapshot's last chunk. */
  readonly last: boolean
}

/** Builds a state store from a snapshot's chunks. The state cannot be used before `finish`. */
export interface SnapshotBuilder {
  readonly meta: SnapshotMeta
  /** The position to resume from after a dropped connection. Undefined before the first chunk. */
  readonly cursor: SnapshotCursor | undefined
  /** True once the last chunk has been added, so that only `finish` remains. */
  readonly complete: boolean
  /**
   * Verifies and adds a chunk. Calls must not overlap. Throws SnapshotError if the chunk is damaged or out of order.
   * DiskError and DiskFullError stop the node.
   */
  add(chunk: Uint8Array): Promise<void>
  /**
   * Checks the entire state against its metadata (row count, checksum chain, hash of the live keys and sessions),
   * makes it durable and closes it. Throws SnapshotError on a mismatch, after which you must call `discard`.
   */
  finish(): Promise<void>
  /** Removes the partial state. May be called after a failed `finish`, but not after a successful one. */
  discard(): Promise<void>
}

/** A chunk or an entire snapshot is invalid. The fault lies with the sender or the connection, not the local disk. */
export class SnapshotError extends Error {
  /** If true, resume from `SnapshotBuilder.cursor`. Otherwise call `discard` and start over. */
  readonly resumable: boolean

  constructor(message: string, options: { cause?: unknown; resumable?: boolean } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.name = 'SnapshotError'
    this.resumable = options.resumable ?? false
  }
}
