import { type Codec, message, type MessageType, string, uint } from './codec.ts'

/** Message SetArchiveRequest of cluster.proto. */
export interface SetArchiveRequest {
  /** Empty to stop archiving. */
  readonly location: string
  /** 0 keeps the current value, or uses the default. Likewise for `keepMs`. */
  readonly lagMs: number
  readonly keepMs: number
}

/** The state of the archive. Only the leader knows the progress: other nodes leave the fields from `revision` on empty. */
export interface ArchiveStatus {
  /** `s3://bucket/path`, or a directory. */
  readonly location: string
  /** This cluster's directory within the location. */
  readonly folder: string
  /** The target for the maximum time until a change is archived, in milliseconds. */
  readonly lagMs: number
  /** How long a restore point is kept, in milliseconds. */
  readonly keepMs: number
  /** The latest revision known to be archived. */
  readonly revision: number
  /** The age of the oldest change not known to be archived, in milliseconds. */
  readonly behindMs: number
  /** The time of the latest base, in Unix milliseconds; 0 if none is known. */
  readonly baseAtMs: number
  /** Why the archive cannot be written; empty if it can. */
  readonly error: string
  /** Describes the revisions that cannot be restored; empty if there is no gap. */
  readonly warning: string
}

export const setArchiveRequest: Codec<SetArchiveRequest> = message<SetArchiveRequest>({
  location: [1, string],
  lagMs: [2, uint],
  keepMs: [3, uint],
})

export const archiveStatus: MessageType<ArchiveStatus> = message<ArchiveStatus>({
  location: [1, string],
  folder: [2, string],
  lagMs: [3, uint],
  keepMs: [4, uint],
  revision: [5, uint],
  behindMs: [6, uint],
  baseAtMs: [7, uint],
  error: [8, string],
  warning: [9, string],
})
