import { bool, bytes, message, type MessageType, string, uint } from '../encoding/codec.ts'

/** Cluster.Follow: makes a cluster follow `source`, or promotes it. */
export interface FollowRequest {
  /** Comma-separated endpoints. */
  readonly source: string
  readonly prefix: Uint8Array
  readonly promote: boolean
  /** Promotes even with an incomplete copy. */
  readonly force: boolean
  /** Allows recopying a source that cannot be verified. */
  readonly recopy?: boolean
}

export interface FollowResponse {
  /** The revision of the source or, after a promotion, the one at which the cluster continues. */
  readonly revision: number
  /** After a promotion, the last revision received from the source. */
  readonly lastRevision: number
}

/** The progress of a standby, as seen by its leader. */
export interface FollowStatus {
  readonly source: string
  /** As UTF-8 text. */
  readonly prefix: string
  /** True while the copy is incomplete. */
  readonly copying: boolean
  readonly revision: number
  /** The source's revision in its last response; 0 if it has not responded to this leader. */
  readonly sourceRevision: number
  /** The age of the latest fully received state of the source. Never more than the time since the leader's election. */
  readonly lagMs: number
  /** Why the standby is not making progress; empty if it is. */
  readonly error: string
  /** True if it is waiting for an operator, because the source differs or cannot be verified. */
  readonly stopped?: boolean
}

export const followRequest: MessageType<FollowRequest> = message<FollowRequest>({
  source: [1, string],
  prefix: [2, bytes],
  promote: [3, bool],
  force: [4, bool],
  recopy: [5, bool],
})

export const followResponse: MessageType<FollowResponse> = message<FollowResponse>({
  revision: [1, uint],
  lastRevision: [2, uint],
})

export const followStatus: MessageType<FollowStatus> = message<FollowStatus>({
  source: [1, string],
  prefix: [2, string],
  copying: [3, bool],
  revision: [4, uint],
  sourceRevision: [5, uint],
  lagMs: [6, uint],
  error: [7, string],
  stopped: [8, bool],
})
