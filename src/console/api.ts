// The requests and answers of the console. The browser imports this file, too, so it has only types.
import type { ErrorCode, ErrorReason } from '../errors.ts'
import type { ClusterOverview, ClusterRequest } from './cluster/messages.ts'
import type { KeysApi } from './keys/types.ts'
import type { NodeAction, RaftAnswer } from './raft/types.ts'

/** The methods by name. Each is `POST /console/api/NAME`, with JSON both ways. */
export interface Api extends KeysApi {
  session(request: object): Session
  login(request: { readonly user: string; readonly password: string }): { readonly token: string }
  cluster(request: ClusterRequest): ClusterOverview
  raft(request: object): RaftAnswer
  /** If the node is going to end itself, `moveTo` is the address of another one. */
  controlNode(request: { readonly id: string; readonly action: NodeAction }): { readonly moveTo?: string }
}

export type RequestOf<Name extends keyof Api> = Parameters<Api[Name]>[0]
export type AnswerOf<Name extends keyof Api> = ReturnType<Api[Name]>

/** The body of every answer whose status is not 200. */
export interface Failure {
  /** INTERNAL is a bug in the node. */
  readonly code: ErrorCode | 'INTERNAL'
  readonly reason?: ErrorReason | undefined
  readonly message: string
  /** True if a write may have happened all the same. */
  readonly outcomeUnknown?: boolean
}

/** The node that serves the console, and who is looking at it. */
export interface Session {
  readonly node: string
  readonly clusterName: string
  readonly version: string
  /** `open` if access control is off. `insecure` if the caller has to log in, but the password could be overheard. */
  readonly access: 'open' | 'logged-in' | 'logged-out' | 'insecure'
  readonly user?: string | undefined
}
