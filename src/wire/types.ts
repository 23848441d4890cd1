import type { RightsChange } from './rights.ts'
import type { KeyRange, RangeQuery } from './range.ts'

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

/** The condition of a compare-and-swap. */
export type Expectation =
  | { readonly type: 'value'; readonly value: Uint8Array }
  | { readonly type: 'modRevision'; readonly modRevision: number }
  | { readonly type: 'absent' }

/** The option of a write of one key. */
interface Asking {
  /** The answer shows the entry that the write replaced. Default: no. */
  readonly previous?: boolean | undefined
}

export type Operation =
  /** `ttlMs`, if it is not 0: the key gets a new lease of its own, of that length. */
  | ({ readonly type: 'put'; readonly ttlMs?: number | undefined } & Put & Asking)
  | ({ readonly type: 'delete'; readonly key: Uint8Array } & Asking)
  | ({
      readonly type: 'cas'
      readonly key: Uint8Array
      readonly expected: Expectation
      readonly newValue: Uint8Array
      readonly lease?: bigint | undefined
    } & Asking)
  | { readonly type: 'putMany'; readonly puts: readonly Put[] }
  /** Discards the history before this revision. */
  | { readonly type: 'compact'; readonly revision: number }
  /** Refused if its answer could have more than `maxAnswerBytes`. `etcdRules`: see `Transactions`. Default: no. */
  | ({
      readonly type: 'transaction'
      readonly maxAnswerBytes: number
      readonly etcdRules?: boolean | undefined
    } & Transaction)
  /** An id of 0n: the store chooses one. */
  | { readonly type: 'grantLease'; readonly lease: bigint; readonly ttlMs: number }
  /** Ends a lease, and deletes its keys. */
  | { readonly type: 'revokeLease'; readonly lease: bigint }
  /** Changes users and roles. */
  | ({ readonly type: 'rights' } & RightsChange)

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

/** Ends leases whose time is over. */
export interface Expiry {
  /** The last entry that the leader had applied when it decided. Leases that were granted later are not meant. */
  readonly decidedAt: number
  readonly leases: readonly bigint[]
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

/** The property that a condition compares. A key that does not exist has 0 for each number, and no value. */
export type ConditionSubject = 'value' | 'version' | 'createRevision' | 'modRevision' | 'lease'
/** Of the comparisons of a value, only `missingOrNotEqual` holds for a key that does not exist. */
export type Comparison = 'equal' | 'notEqual' | 'less' | 'greater' | 'missingOrNotEqual'

/** A condition of a transaction. It has to hold for every key of the range or, if there is none, for a key that does not exist. */
export interface Condition extends KeyRange {
  readonly subject: ConditionSubject
  readonly comparison: Comparison
  /** Bytes for a value, a bigint for a lease, else a number. */
  readonly with: Uint8Array | number | bigint
}

/** A key and what it is set to. */
export interface Put {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** The id of the lease that the key gets. Default: none, also if it had one. */
  readonly lease?: bigint | undefined
}

/** A step of a transaction. Each sees the effects of those before it. What keeps or looks back needs `etcdRules`. */
export type Step =
  /** `previous`: answer with the entry that is replaced. `keepsValue`, `keepsLease`: the key must exist, and keeps what it has. */
  | ({
      readonly type: 'put'
      readonly previous: boolean
      readonly keepsValue?: boolean | undefined
      readonly keepsLease?: boolean | undefined
      /** If it is not 0, the key gets a new lease of its own, of that length, and keeps nothing. */
      readonly ttlMs?: number | undefined
    } & Put)
  | ({ readonly type: 'delete'; readonly previous: boolean } & KeyRange)
  /** `revision`: the one to read at, from before the transaction. Default: the present. */
  | ({ readonly type: 'range'; readonly revision?: number | undefined } & RangeQuery)
  | ({ readonly type: 'transaction' } & Transaction)

/** If all conditions hold, `then` is done, else `otherwise`: all of it at once, under one revision. */
export interface Transaction {
  readonly conditions: readonly Condition[]
  readonly then: readonly Step[]
  readonly otherwise: readonly Step[]
}

/** A transaction that does nothing. */
export const NO_STEPS: Transaction = Object.freeze({ conditions: [], then: [], otherwise: [] })
