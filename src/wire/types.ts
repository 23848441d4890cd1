import type { Operation } from './commands/table.ts'

export type { Expectation } from './commands/cas.ts'
export type { Operation } from './commands/table.ts'
export type { CommandResult, Encodable, KeyEntry, KeyRecord } from './keys/results.ts'
export {
  type Comparison,
  type Condition,
  type ConditionSubject,
  NO_STEPS,
  type Put,
  type Step,
  type Transaction,
} from './keys/operations.ts'

/** The identifiers of a cluster. */
export interface ClusterRef {
  /** Derived from its name and initial members, so it may not be unique. */
  readonly clusterId: Uint8Array
  /**
   * Random, and agreed on through the log. Missing in old backups, and on a node that does not
   * have that entry yet.
   */
  readonly identity?: Uint8Array | undefined
}

/** A cluster and its ancestors. */
export interface ClusterIds extends ClusterRef {
  /** The ids of the clusters whose state it inherited, newest first. */
  readonly ancestors: readonly Uint8Array[]
  /** Their identities, in the same order. An empty one is unknown. */
  readonly ancestorIdentities?: readonly Uint8Array[]
}

/** A write as stored in the log. */
export interface Command {
  /** 0 for no session. The write may then be applied more than once. */
  readonly session: number
  /** 1 for the first write of a session, then incremented each time. */
  readonly sequence: number
  /** The lowest sequence number for which the client is still awaiting a response. */
  readonly firstUnacked: number
  readonly operation: Operation
  /**
   * The client may consider it complete before it is applied (see `nilext/`), so it is exempt from the response
   * limits. Default: false.
   */
  readonly fast?: boolean | undefined
  /**
   * The caller. Set by the node that authenticated it, never by a client. Undefined if the caller was not
   * authenticated.
   */
  readonly user?: string | undefined
}

export type SessionChange = (
  { readonly type: 'open'; readonly ttlMs: number } | { readonly type: 'close'; readonly session: number }
) &
  Pick<Command, 'user'> & {
    /** The leader's own change, which needs no user. */
    readonly byLeader?: boolean | undefined
  }

/** Removes expired leases, or records the renewal of long leases. */
export interface Expiry {
  /** The leader's last applied entry when it made the decision. Leases granted later are not affected. */
  readonly decidedAt: number
  readonly leases: readonly bigint[]
  /** Long leases whose TTL counts from the cluster time `atMs`. */
  readonly renewed?: { readonly leases: readonly bigint[]; readonly atMs: number } | undefined
}
