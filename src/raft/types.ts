/** A node's name, such as `n1`. Unique within its cluster. */
export type NodeId = string

/** Raft's logical clock (§3.3). Increases with every election; 0 before the first. */
export type Term = number

/** A position in the log. The first entry has index 1; 0 means none. Always a safe integer. */
export type LogIndex = number

/** The purpose of an entry. The numbers are also used on the wire. */
export const EntryKind = {
  NoOp: 0,
  Command: 1,
  Configuration: 2,
  Session: 3,
  Time: 4,
  FeatureLevel: 5,
  Expiry: 6,
  Recovery: 7,
  ArchiveOrStandby: 8,
} as const
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind]

/** Data to append to the log, before it has an index. */
export interface Proposal {
  readonly kind: EntryKind
  readonly data: Uint8Array
}

/** An immutable log entry. Another entry can take its index only after the log is truncated. */
export interface LogEntry {
  readonly index: LogIndex
  readonly term: Term
  readonly kind: EntryKind
  readonly data: Uint8Array
  /** CRC32 of the entry, seeded with the previous entry's checksum. Equal checksums therefore imply equal logs. */
  readonly checksum: number
  /** The entry as stored on disk and sent on the wire, including its tag and length. */
  readonly encoded: Uint8Array
  /** The length of `encoded`, in bytes. */
  readonly size: number
}

/** An entry's index, term and checksum, which together identify the log up to that entry. */
export interface LogPosition {
  readonly index: LogIndex
  readonly term: Term
  readonly checksum: number
}

/** The position before the first entry. */
export const LOG_START: LogPosition = Object.freeze({ index: 0, term: 0, checksum: 0 })

/** Turns proposals into the entries that follow `previous` in `term`: encodes them and chains their checksums. */
export type SealEntries = (
  previous: LogPosition,
  term: Term,
  proposals: readonly Proposal[],
) => readonly LogEntry[]

/** State that must be on disk before any message that depends on it is sent (Figure 3.1, "persistent state"). */
export interface HardState {
  readonly currentTerm: Term
  /** The candidate that this node voted for in `currentTerm`. */
  readonly votedFor: NodeId | undefined
  /**
   * How long this node may have promised not to vote, in milliseconds (see `Abstention`). Absent if it made no
   * promise.
   */
  readonly abstainsMs?: number
}

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'
