import type { CommandResult, Operation, PastRead, StateMachine } from '../kv/types.ts'
import type { FastWrite } from './writes/nilext/fast-write.ts'
import type { EntryKind, LogIndex, Proposal } from '../raft/types.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import type { Holding } from '../wire/exchange/fast-writes.ts'
import type { ReadResponse, ReadRequest } from '../wire/keys/reads.ts'
import type { CallerIdentity } from '../kv/access/identity.ts'
import type { WriteTag } from '../wire/log/write-tag.ts'

/**
 * The replica's view of a request. Exactly one of `succeed` and `fail` is called, exactly once. It is not a promise,
 * because there are tens of thousands per second.
 */
export interface Pending<Result> {
  /** Undefined if the request has no user, or the cluster has no users. */
  readonly user?: CallerIdentity
  /** See `Caller.needsLogin`. */
  readonly needsLogin?: boolean
  /** The connection it arrived on. The replica shares its time and queues fairly between connections. */
  readonly connection?: number | string | undefined
  /** The client's address, for the audit log. */
  readonly address?: string | undefined
  /** Charged for the time that a read takes. */
  readonly account?: { costMs: number } | undefined
  /** True if a read or heavy write should be refused, because the client is gone or has too many unread bytes. */
  readonly congested?: boolean
  /** True if another node is waiting for this write to commit, and can only find out from Raft messages. */
  readonly needsCommitNotice?: boolean
  /** Set for a forwarded write that the other node may resend. */
  readonly tag?: WriteTag | undefined
  /** Set by the replica: a write's log index, once it has one. */
  index?: LogIndex
  /** Set by the replica: when the state was confirmed to be current enough for a read. */
  confirmedAt?: number
  succeed(result: Result): void
  fail(error: ErrorDetail): void
  /** Called when the leader has persisted this fast write. The result follows later. */
  held?(holding: Holding): void
}

/** A read of keys, a range, leases or users. */
export interface PendingRead extends Pending<ReadResponse> {
  readonly body: LocalRead
}

/** A read with additional options that never leave this node. */
export interface LocalRead extends ReadRequest {
  /** Limits a range page to this many bytes, below the maximum response size. */
  readonly pageBytes?: number
  /** Starts a long read that replaces the lookup of keys or leases. It must keep to the user's permissions. */
  readonly scan?: (machine: StateMachine) => PastRead
}

/** True if a read can be served as of the previous revision while an entry is partly applied. */
export function ignoresPartialEntry({ leases, range, scan }: LocalRead): boolean {
  return (
    scan === undefined && range?.changes !== true && (leases === undefined || (leases.renew && !leases.keys))
  )
}

/** The session for entries that the leader itself proposes. It is never assigned to a client. */
export const OWN_SESSION = 0

/** An entry to append to the log. */
export interface PendingWrite extends Proposal {
  /** Receives the result once the entry is applied. Default: the result is discarded. */
  readonly request?: Pending<CommandResult>
  /**
   * If true, the write is refused while the disk is nearly full. Default: false, for writes that need almost no space
   * or free some.
   */
  readonly takesSpace?: boolean
  /** The operation, if this is a command. Used to allow overwrites while memory is low. */
  readonly operation?: Operation
  /** Writes in the same session are appended in arrival order. Default: no session. */
  readonly session?: number | undefined
  /** The required feature level. Default: the lowest. */
  readonly featureLevel?: number
  /** True if the write may change users' permissions. */
  readonly changesPermissions?: boolean
  /** See `StateMachine.weightOf`. Set when the write is queued. */
  weight?: number
  /** Set if the client requested a fast write. */
  readonly fast?: FastWrite | undefined
}

/** Creates an entry that the leader itself proposes. Such entries stay in order, like the writes of one session. */
export function ownEntry(kind: EntryKind, data: Uint8Array): PendingWrite {
  return { kind, data, session: OWN_SESSION }
}
