import type { PlacedConfiguration } from '../../raft/configuration.ts'
import type { LogPosition } from '../../raft/types.ts'
import type { Mirroring } from '../../wire/mirroring.ts'

/** The description of a snapshot, which its receiver gets before the first chunk. */
export interface SnapshotMeta {
  /** The last entry that the snapshot includes. A log that begins with this snapshot begins after it. */
  readonly position: LogPosition
  /** The configuration that was in force there. Undefined while the cluster has its initial members. */
  readonly configuration: PlacedConfiguration | undefined
  readonly revision: number
  /** History up to this revision has been deleted. */
  readonly compactedRevision: number
  readonly clusterTimeMs: number
  readonly featureLevel: number
  /** The checksum of all users and roles. */
  readonly rights: { readonly checksum: number }
  /** The checksum of the clusters that this one continues. */
  readonly lineage: { readonly checksum: number }
  readonly mirroring: Mirroring
  /** The set hash over everything that all replicas have in common at this position, in hexadecimal. */
  readonly stateHash: string
  /** All of this as bytes, for peers and files: the state store's sealed meta record. See `decodeSnapshotMeta`. */
  readonly encoded: Uint8Array
}

/** A consistent view of a state store at its last checkpoint, taken without stopping anything (§5). */
export interface StateSnapshot {
  readonly meta: SnapshotMeta
  /**
   * The rows in order, in chunks of about 256 KiB. Each chunk is read only when the caller asks for it. The same
   * snapshot always gives the same chunks, so an interrupted transfer can continue: pass the `SnapshotBuilder.cursor`
   * of the receiver as `from`. A cursor is valid only for this snapshot. With another one, start from the beginning.
   *
   * There is always a chunk marked as the last. Throws DamagedDataError if a row is damaged, and DiskError.
   */
  chunks(from?: SnapshotCursor): AsyncIterable<SnapshotChunk>
  /** True once it keeps the store from freeing much space. Close it then if it can be taken again later. */
  readonly holdsUpSpace: boolean
  /** Releases the snapshot. Always call this: until then, the store keeps all data that it has replaced since. */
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
  /** If it splits a long value, the number of that value's bytes before it. Otherwise 0. */
  readonly cutAt: number
  /** The checksum of the chunk before it, which seeds the next one's. */
  readonly checksum: number
}

/** A part of a snapshot, as it is sent to peers and written to files. */
export interface SnapshotChunk {
  /** The whole chunk with its checksum, as `SnapshotBuilder.add` expects it. */
  readonly bytes: Uint8Array
  /** The position after it. */
  readonly end: SnapshotCursor
  /** True for the snapshot's last chunk. */
  readonly last: boolean
}

/** Builds a state store from a snapshot's chunks. The state cannot be used before `finish`. */
export interface SnapshotBuilder {
  readonly meta: SnapshotMeta
  /** The position reached, from which to continue after a broken connection. Undefined before the first chunk. */
  readonly cursor: SnapshotCursor | undefined
  /** True once the last chunk was added. Only `finish` remains. */
  readonly complete: boolean
  /**
   * Checks and takes a chunk; one at a time. Throws SnapshotError if the chunk is damaged or not the next one.
   * DiskError and DiskFullError stop the node.
   */
  add(chunk: Uint8Array): Promise<void>
  /**
   * Compares the whole state with its meta (number of rows, chain, hash of present and sessions), makes it durable and
   * closes it. Throws SnapshotError if they differ; then call `discard`.
   */
  finish(): Promise<void>
  /** Removes what was built. May follow a failed `finish`, but not a successful one. */
  discard(): Promise<void>
}

/** A chunk or a whole snapshot is wrong. The fault lies with the sender or the connection, not with this disk. */
export class SnapshotError extends Error {
  /** If true, go on from `SnapshotBuilder.cursor`. Otherwise call `discard` and start again. */
  readonly resumable: boolean

  constructor(message: string, options: { cause?: unknown; resumable?: boolean } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.name = 'SnapshotError'
    this.resumable = options.resumable ?? false
  }
}
