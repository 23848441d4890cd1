/** The name of a node, unique in its cluster, such as `n1`. */
export type NodeId = string

/** Raft's logical time (§3.3). Grows with every election. 0 before the first. */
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
  Mirroring: 8,
} as const
export type EntryKind = (typeof EntryKind)[keyof typeof EntryKind]

/** Data to append to the log, before it has an index. */
export interface Proposal {
  readonly kind: EntryKind
  readonly data: Uint8Array
}

/** An entry of the log. It never changes. Another entry can take its index only after the log was truncated. */
export interface LogEntry {
  readonly index: LogIndex
  readonly term: Term
  readonly kind: EntryKind
  readonly data: Uint8Array
  /** CRC32 of the entry, seeded with the checksum of the entry before it. Equal checksums therefore mean equal logs. */
  readonly checksum: number
  /** The entry as stored on disk and sent on the wire, including its tag and length. */
  readonly encoded: Uint8Array
  /** The length of `encoded`, in bytes. */
  readonly size: number
}

/** The index, term and checksum of an entry. Together they identify the log up to there. */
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
   * The time for which this node may have promised to vote for nobody, in milliseconds (see `Abstention`). Absent: it has
   * promised nothing.
   */
  readonly abstainsMs?: number
}

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'
