import type { CommandResult } from '../kv/types.ts'
import type { FastWrite } from '../nilext/fast-write.ts'
import type { EntryKind } from '../raft/types.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import type { Holding } from '../wire/fast-writes.ts'
import type { LeaseQuery } from '../wire/leases.ts'
import type { FoundEntries } from '../wire/reads.ts'
import type { RangeQuery, RangeRest } from '../wire/range.ts'
import type { TraceContext } from '../wire/trace-context.ts'

/**
 * Takes answers. One object may take those of many requests: each answer comes with the id that its request had. Every
 * request is answered once.
 *
 * An object with methods rather than a promise: there are tens of thousands of answers a second.
 */
export interface Reply {
  /** The user who sent the request. Undefined if it names none, or if there are no users. */
  readonly user: string | undefined
  /** True if the user has shown a token, and not the password. */
  readonly hasToken?: boolean
  /** True if another node has forwarded the request. */
  readonly forwarded?: boolean
  /** The caller's span. It is valid only while the request is being handed to the store. */
  readonly trace?: TraceContext | undefined
  /** True if reads should be refused: the client is gone, or has left too many bytes unread. */
  readonly congested: boolean
  /** The write was applied. */
  written(id: number, result: CommandResult): void
  /**
   * The keys of a read as they were at `revision`, in the order of the request; undefined stands for a missing key. For a
   * range, its entries and the rest of the answer. For leases, only the rest.
   */
  found(id: number, revision: number, entries: FoundEntries, rest?: RangeRest): void
  refused(id: number, detail: ErrorDetail): void
  /** This node holds a fast write. From the leader, this is a notice before the answer. From others, it is the answer. */
  held?(id: number, holding: Holding): void
  /** This node does not hold a fast write for the leader. The client need not do anything: the leader has it, too. */
  notHeld?(id: number): void
}

/** Drops all answers. */
export const NOBODY: Reply = Object.freeze({
  user: undefined,
  congested: true,
  written() {},
  found() {},
  refused() {},
})

/** The session of the entries that a leader proposes on its own account. No client has it. */
export const OWN_SESSION = 0

/** A request to append an entry to the log. It is answered once the entry is applied. */
export interface WriteCall {
  readonly id: number
  readonly reply: Reply
  readonly kind: EntryKind
  readonly data: Uint8Array
  /** It is refused while the disk is nearly full. Default: no, because it takes next to nothing or frees some. */
  readonly takesSpace?: boolean
  /** Writes of one session go into the log in the order in which they came. Default: it has none. */
  readonly session?: number | undefined
  /** The feature level that it needs. Default: the first one. */
  readonly featureLevel?: number
  /** After it, other users may do other things. */
  readonly changesRights?: boolean
  /** Another node has forwarded it, and answers its client once it has applied it, too. */
  readonly forwarded?: boolean | undefined
  /** Given if the client wants to know when it counts as done. */
  readonly fast?: FastWrite | undefined
}

/** A request to read keys or a range of them, or to read or renew leases. */
export interface ReadCall {
  readonly id: number
  readonly reply: Reply
  readonly keys: readonly Uint8Array[]
  /** If it is given, there are no keys. */
  readonly range?: RangeQuery | undefined
  /** If it is given, there are neither keys nor a range. */
  readonly leases?: LeaseQuery | undefined
  /** If it is true, there is nothing else: it asks for all users and roles. */
  readonly rights?: boolean | undefined
  /** With `rights`: only the caller and their roles. */
  readonly own?: boolean | undefined
  /** The revision to read at; 0: the present. */
  readonly revision: number
  /** The leader may answer without asking the others, as long as its lease holds (§6.4.1). Default: no. */
  readonly underLease?: boolean
}

/** An entry that the leader proposes on its own account. Such entries keep their order, like the writes of one session. */
export function ownEntry(kind: EntryKind, data: Uint8Array): WriteCall {
  return { id: 0, reply: NOBODY, kind, data, session: OWN_SESSION }
}
