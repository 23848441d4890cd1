import { bool, type Codec, list, message, type MessageType, string, uint } from '../encoding/codec.ts'

/** Message SetArchiveRequest of cluster.proto. */
export interface SetArchiveRequest {
  /** Empty to stop archiving. */
  readonly location: string
  /** 0 keeps the current value, or uses the default. Likewise for `keepMs`. */
  readonly lagMs: number
  readonly keepMs: number
  /** The age public keys to encrypt to. Empty keeps the current ones, so that encryption never ends by accident. */
  readonly recipients?: readonly string[] | undefined
  /** Turns encryption off. */
  readonly plaintext?: boolean | undefined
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
  /** The age public keys that new objects are encrypted to. Empty if they are not encrypted. */
  readonly recipients: readonly string[]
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
  /** The URL of the S3 server. Empty for a directory, or while it is not known. */
  readonly endpoint: string
  /** The source of the leader's S3 credentials, such as `environment` or `instance role`. Empty like `endpoint`. */
  readonly credentials: string
}

export const setArchiveRequest: Codec<SetArchiveRequest> = message<SetArchiveRequest>({
  location: [1, string],
  lagMs: [2, uint],
  keepMs: [3, uint],
  recipients: [4, list(string, 'recipients')],
  plaintext: [5, bool],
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
  recipients: [10, list(string, 'recipients')],
  endpoint: [11, string],
  credentials: [12, string],
})
