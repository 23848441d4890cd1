import { bool, bytes, type Codec, list, message, optional, string, uint } from '../encoding/codec.ts'

/** The actions that change a member. Message MemberChange of cluster.proto describes them. */
export const MEMBER_ACTIONS = ['learner', 'voter', 'remove', 'update', 'replace'] as const
export type MemberAction = (typeof MEMBER_ACTIONS)[number]

/** Message MemberChange of cluster.proto. */
export interface MemberChangeRequest {
  /** One of MEMBER_ACTIONS, or `join`, which only nodes send. */
  readonly action: string
  readonly id: string
  /** An empty address is left unchanged. */
  readonly peerAddress: string
  readonly clientAddress: string
  /** 0 if unknown. */
  readonly incarnation: number
  /** The highest feature level that the node supports. Ignored if the incarnation is unknown. */
  readonly featureLevel: number
}

/** A change that keeps the member's addresses and incarnation, except for those in `details`. */
export function memberChange(
  action: MemberAction | 'join',
  id: string,
  details?: Partial<MemberChangeRequest>,
): MemberChangeRequest {
  return { action, id, peerAddress: '', clientAddress: '', incarnation: 0, featureLevel: 0, ...details }
}

/** Message MembersRequest of cluster.proto. */
export interface MembersRequest {
  readonly changes: readonly MemberChangeRequest[]
  readonly force: boolean
}

/** Message MemberStatus of cluster.proto. */
export interface MemberStatus {
  readonly id: string
  readonly peerAddress: string
  /** Empty if it is not known yet. */
  readonly clientAddress: string
  readonly voter: boolean
  readonly leader: boolean
  readonly connected: boolean
  readonly entriesBehind: number
}

/** Message MembersResponse of cluster.proto. */
export interface MembersResponse {
  readonly clusterId: Uint8Array
  readonly clusterName: string
  readonly members: readonly MemberStatus[]
  /** The leader's `Lineage.encoded`. */
  readonly lineage?: Uint8Array | undefined
  /** The log index of the configuration. */
  readonly configurationIndex?: number | undefined
  /** True while a change is in progress, which may still be lost. */
  readonly isChanging?: boolean | undefined
  /** Absent if the leader runs 0.7.0, which demands nothing of callers from other machines. */
  readonly hasCallerGate?: boolean | undefined
}

const CHANGE = message<MemberChangeRequest>({
  action: [1, string],
  id: [2, string],
  peerAddress: [3, string],
  clientAddress: [4, string],
  incarnation: [5, uint],
  featureLevel: [6, uint],
})

export const membersRequest: Codec<MembersRequest> = message<MembersRequest>({
  changes: [1, list(CHANGE, 'changes')],
  force: [2, bool],
})

const MEMBER = message<MemberStatus>({
  id: [1, string],
  peerAddress: [2, string],
  clientAddress: [3, string],
  voter: [4, bool],
  leader: [5, bool],
  connected: [6, bool],
  entriesBehind: [7, uint],
})

export const membersResponse: Codec<MembersResponse> = message<MembersResponse>({
  clusterId: [1, bytes],
  clusterName: [2, string],
  members: [3, list(MEMBER, 'members')],
  lineage: [4, optional(bytes)],
  configurationIndex: [5, optional(uint)],
  isChanging: [6, optional(bool)],
  hasCallerGate: [7, optional(bool)],
})
