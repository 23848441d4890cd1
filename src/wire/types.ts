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

/** The names of a cluster. */
export interface ClusterRef {
  /** Derived from its name and first members, so other clusters may have the same. */
  readonly clusterId: Uint8Array
  /** Random, and agreed through its log. Missing below the feature level `Identity`, and on a node that lacks that entry yet. */
  readonly identity?: Uint8Array | undefined
}

/** A cluster, and those that it continues. */
export interface ClusterIds extends ClusterRef {
  /** The ids of the clusters whose state it inherited, the newest first. */
  readonly ancestors: readonly Uint8Array[]
  /** Their identities, in the same order. An empty one is unknown. */
  readonly ancestorIdentities?: readonly Uint8Array[]
}

/** The current state of a key. No property is optional, so that the types show every place that has to copy a new one. */
export interface KeyRecord {
  readonly value: Uint8Array
  /** The revision of the put that created the key. */
  readonly createRevision: number
  /** The revision of its last change. */
  readonly modRevision: number
  /** 1 when the key is created, then one more with each change. */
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
  /** 1 for the first write of a session, then one more each time. */
  readonly sequence: number
  /** The lowest sequence whose answer the client still waits for. */
  readonly firstUnacked: number
  readonly operation: Operation
  /**
   * The client may count it as done before it is applied (see `nilext/`). So the limits of answers do not refuse it. Default:
   * no.
   */
  readonly fast?: boolean | undefined
  /** The user who asks. Set by the node that has checked it, never by a client. Undefined if nobody was asked. */
  readonly user?: string | undefined
}

export type SessionChange = (
  { readonly type: 'open'; readonly ttlMs: number } | { readonly type: 'close'; readonly session: number }
) &
  Pick<Command, 'user'>

/** Ends leases whose time is over, or stamps long leases. */
export interface Expiry {
  /** The last entry that the leader had applied when it decided. Leases that were granted later are not meant. */
  readonly decidedAt: number
  readonly leases: readonly bigint[]
  /** Long leases whose TTL counts from the cluster time `atMs`. Needs the feature level `Identity`. */
  readonly renewed?: { readonly leases: readonly bigint[]; readonly atMs: number } | undefined
}

/** Something that is encoded when somebody needs the bytes. */
export interface Encodable {
  readonly bytes: Uint8Array
}

/** The answer to a command or a session change. */
export interface CommandResult {
  /** The store's revision afterwards. */
  readonly revision: number
  /** put: always true. delete: the key existed. cas and transaction: the conditions
   * held. compact: the revision is not in the future. revokeLease: there was such a lease. */
  readonly succeeded: boolean
  /** The key's entry before the write, if there was one: for a cas that did not succeed, and if it was asked for. */
  readonly current: KeyEntry | undefined
  /** The session that was opened; 0 for none. */
  readonly session: number
  /** Of a transaction: the results of its steps. See `stepResultsOf`. */
  readonly results?: Encodable | undefined
  /** The id of the lease that was granted, if one was. */
  readonly lease?: bigint | undefined
}
