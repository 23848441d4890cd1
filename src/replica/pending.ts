import type { CommandResult, Operation } from '../kv/types.ts'
import type { FastWrite } from '../nilext/fast-write.ts'
import type { EntryKind, LogIndex, Proposal } from '../raft/types.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import type { Holding } from '../wire/fast-writes.ts'
import type { ReadAnswer, ReadRequest } from '../wire/reads.ts'

/**
 * A request, as far as the replica needs to know it. Exactly one of `succeed` and `fail` is called, once. Not a promise, because
 * there are tens of thousands per second.
 */
export interface Pending<Result> {
  /** Undefined if the request names no user, or if there are none. */
  readonly user?: string | undefined
  /** The connection that it came on. The replica shares its time and its queues between them. */
  readonly connection?: number | string | undefined
  /** True if a read should be refused: the client is gone, or has left too many bytes unread. */
  readonly congested?: boolean
  /** True if another node waits for this write's commit, and learns of it only from Raft's messages. */
  readonly needsCommitNews?: boolean
  /** Set by the replica: the entry of a write, once it has one. */
  index?: LogIndex
  /** Set by the replica: when it was confirmed that the state is current enough for a read. */
  confirmedAt?: number
  succeed(result: Result): void
  fail(error: ErrorDetail): void
  /** The leader has this fast write on its disk. The result follows later. */
  held?(holding: Holding): void
}

/** A read of keys, a range, leases or users. */
export interface PendingRead extends Pending<ReadAnswer> {
  readonly body: LocalRead
}

/** A read with what only this node gets to know of it. */
export interface LocalRead extends ReadRequest {
  /** Asks for a smaller page of a range than the largest answer, in bytes. */
  readonly pageBytes?: number
}

/** The session of the entries that a leader proposes on its own account. No client has it. */
export const OWN_SESSION = 0

/** An entry to append to the log. */
export interface PendingWrite extends Proposal {
  /** Gets the result once the entry is applied. Default: nobody waits for it. */
  readonly request?: Pending<CommandResult>
  /** It is refused while the disk is nearly full. Default: no, because it takes next to nothing or frees some. */
  readonly takesSpace?: boolean
  /** What it does, if it is a command. Overwrites are allowed while memory is low. */
  readonly operation?: Operation
  /** Writes of one session go into the log in the order in which they came. Default: it has none. */
  readonly session?: number | undefined
  /** The feature level that it needs. Default: the first one. */
  readonly featureLevel?: number
  /** After it, other users may do other things. */
  readonly changesRights?: boolean
  /** Given if the client wants to know when it counts as done. */
  readonly fast?: FastWrite | undefined
}

/** An entry that the leader proposes on its own account. Such entries keep their order, like the writes of one session. */
export function ownEntry(kind: EntryKind, data: Uint8Array): PendingWrite {
  return { kind, data, session: OWN_SESSION }
}
