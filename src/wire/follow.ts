import { bool, bytes, message, type MessageType, string, uint } from './codec.ts'

/** Cluster.Follow: makes a cluster follow `source`, or promotes it. */
export interface FollowRequest {
  /** Endpoints, separated by commas. */
  readonly source: string
  readonly prefix: Uint8Array
  readonly promote: boolean
  /** Promotes even with an incomplete copy. */
  readonly force: boolean
  /** Allows a new copy of a source that cannot be verified. */
  readonly recopy?: boolean
}

export interface FollowResponse {
  /** The revision of the source or, after a promotion, the one at which the cluster continues. */
  readonly revision: number
  /** After a promotion, the last revision that was taken from the source. */
  readonly lastRevision: number
}

/** The progress of a cluster that follows another one, as its leader sees it. */
export interface FollowStatus {
  readonly source: string
  /** As UTF-8 text. */
  readonly prefix: string
  /** True while the copy is incomplete. */
  readonly copying: boolean
  readonly revision: number
  /** The source's revision when it last answered; 0 if it has not answered this leader. */
  readonly sourceRevision: number
  /** The age of the newest state of the source that has arrived in full. It counts from the leader's election at most. */
  readonly lagMs: number
  /** The reason why it makes no progress; empty if it does. */
  readonly error: string
  /** True if it waits for an operator, because the source differs or cannot be verified. */
  readonly stopped?: boolean
}

/** The codec for the request. */
export const followRequest: MessageType<FollowRequest> = message<FollowRequest>({
  source: [1, string],
  prefix: [2, bytes],
  promote: [3, bool],
  force: [4, bool],
  recopy: [5, bool],
})

/** The codec for the response. */
export const followResponse: MessageType<FollowResponse> = message<FollowResponse>({
  revision: [1, uint],
  lastRevision: [2, uint],
})

/** The codec for the status. */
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
