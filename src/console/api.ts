// The console's requests and responses. The browser also imports this file, so it contains only types.
import type { ErrorCode, ErrorReason } from '../common/errors.ts'
import type { ClientsApi } from './clients/types.ts'
import type { ClusterRequest, ClusterResponse } from './cluster/messages.ts'
import type { JobsApi } from './jobs/types.ts'
import type { KeysApi } from './keys/types.ts'
import type { LocksApi } from './locks/types.ts'
import type { NodeAction, RaftResponse } from './raft/types.ts'

/** The methods by name. Each is served at `POST /console/api/NAME`, with a JSON request and response. */
export interface Api extends KeysApi, ClientsApi, LocksApi, JobsApi {
  session(request: object): Session
  login(request: { readonly user: string; readonly password: string }): { readonly token: string }
  /** Revokes a token that `login` has issued. */
  logout(request: { readonly token: string }): object
  cluster(request: ClusterRequest): ClusterResponse
  /** With an empty `to`, whichever node is ready first becomes the leader. */
  transferLeader(request: { readonly to: string }): { readonly leader: string; readonly term: number }
  raft(request: object): RaftResponse
  /**
   * If the serving node is about to stop, `moveTo` is another node's address, if one is known for this browser. A
   * login does not follow the page there, so `issuedToken` is then revoked.
   */
  controlNode(request: {
    readonly id: string
    readonly action: NodeAction
    readonly issuedToken?: string | undefined
  }): { readonly moveTo?: string }
}

export type RequestOf<Name extends keyof Api> = Parameters<Api[Name]>[0]
export type ResponseOf<Name extends keyof Api> = ReturnType<Api[Name]>

/** The body of every non-200 response. */
export interface Failure {
  /** INTERNAL indicates a bug in the node. */
  readonly code: ErrorCode | 'INTERNAL'
  readonly reason?: ErrorReason | undefined
  readonly message: string
  /** True if a write may have been applied despite the error. */
  readonly outcomeUnknown?: boolean
}

/** The node that serves the console, and the current user. */
export interface Session {
  readonly node: string
  readonly clusterName: string
  /** In hexadecimal. Empty until the cluster has one. */
  readonly clusterIdentity: string
  readonly version: string
  readonly hasLeader: boolean
  /** `open` if access control is off. `insecure` if a login is required but the password would be sent unencrypted. */
  readonly access: 'open' | 'logged-in' | 'logged-out' | 'insecure'
  readonly user?: string | undefined
  /** Why the request's token was not accepted. */
  readonly refusal?: string | undefined
  /** Empty if it is unknown how this browser can reach the members. Undefined until the user has access. */
  readonly addresses?: readonly NodeAddress[]
}

/** A member's `host:port` as seen from a browser. */
export interface NodeAddress {
  readonly id: string
  readonly address: string
  /** True for the serving node and those connected to it. */
  readonly connected: boolean
}
