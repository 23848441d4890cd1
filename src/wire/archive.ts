import { type Codec, message, type MessageType, string, uint } from './codec.ts'

/** Message SetArchiveRequest of cluster.proto. */
export interface SetArchiveRequest {
  /** Empty to stop archiving. */
  readonly location: string
  /** 0 leaves it as it is, or takes the default. The same holds for `keepMs`. */
  readonly lagMs: number
  readonly keepMs: number
}

/** The state of the archive. Only the leader knows the progress: other nodes leave the fields from `revision` on empty. */
export interface ArchiveStatus {
  /** `s3://bucket/path`, or a folder. */
  readonly location: string
  /** The folder of this cluster in it. */
  readonly folder: string
  /** The longest time that a change should take to get there, in milliseconds. */
  readonly lagMs: number
  /** The time for which a moment stays restorable, in milliseconds. */
  readonly keepMs: number
  /** The newest revision that is known to be there. */
  readonly revision: number
  /** The age of the oldest change that is not known to be there, in milliseconds. */
  readonly behindMs: number
  /** The time of the newest base, in milliseconds since 1970; 0 if none is known. */
  readonly baseAtMs: number
  /** The reason why it cannot be written; empty if it can. */
  readonly error: string
  /** The revisions that cannot be restored, in words; empty if there is no gap. */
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
