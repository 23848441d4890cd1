import type { Operation } from './operations.ts'

export type { Expectation, Operation, Put } from './operations.ts'
export {
  type Comparison,
  type Condition,
  type ConditionSubject,
  NO_STEPS,
  type Step,
  type Transaction,
} from './operations.ts'

/** The identifiers of a cluster. */
export interface ClusterRef {
  /** Derived from its name and initial members, so it may not be unique. */
  readonly clusterId: Uint8Array
  /**
   * Random, and agreed on through the log. Missing below the feature level `Identity`, and on a node that does not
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

/**
 * The current state of a key. No property is optional, so that the compiler flags every place that must copy a newly
 * added one.
 */
export interface KeyRecord {
  readonly value: Uint8Array
  /** The revision of the put that created the key. */
  readonly createRevision: number
  /** The revision of its last change. */
  readonly modRevision: number
  /** 1 when the key is created, then incremented by each change. */
  readonly version: number
  /** The id of the key's lease; 0n for none. */
  readonly lease: bigint
}

/** A key with its record. */
export interface KeyEntry extends KeyRecord {
  readonly key: Uint8Array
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
    /** The leader's own change, which needs no user. Needs the feature level `IdleSessions`. */
    readonly byLeader?: boolean | undefined
  }

/** Removes expired leases, or records the renewal of long leases. */
export interface Expiry {
  /** The leader's last applied entry when it made the decision. Leases granted later are not affected. */
  readonly decidedAt: number
  readonly leases: readonly bigint[]
  /** Long leases whose TTL counts from the cluster time `atMs`. Needs the feature level `Identity`. */
  readonly renewed?: { readonly leases: readonly bigint[]; readonly atMs: number } | undefined
}

/** A value that is encoded when its bytes are first needed. */
export interface Encodable {
  readonly bytes: Uint8Array
}

/** The result of a command or a session change. */
export interface CommandResult {
  /** The store's revision afterward. */
  readonly revision: number
  /**
   * put: always true. delete: the key existed. cas and transaction: the conditions held. compact: the revision is not
   * in the future. revokeLease: the lease existed. False if an increment would have crossed a bound.
   */
  readonly succeeded: boolean
  /** The key's entry before the write, if it existed. Set for a failed cas, or if requested. */
  readonly current: KeyEntry | undefined
  /** The session that was opened; 0 for none. */
  readonly session: number
  /** For a transaction or an increment: the results of its steps. See `stepResultsOf`. */
  readonly results?: Encodable | undefined
  /** The id of the granted lease, if any. */
  readonly lease?: bigint | undefined
}
