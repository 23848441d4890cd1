import type { LogEntry, LogIndex, NodeId, Term } from './types.ts'

interface Envelope {
  readonly from: NodeId
  readonly to: NodeId
  /** The sender's current term. In a pre-vote request, the term in which it would campaign. */
  readonly term: Term
}

/** RequestVote (Figure 3.1). As `preVote`, it only asks if the vote would be granted (§9.6). */
export interface RequestVote extends Envelope {
  readonly type: 'preVote' | 'vote'
  readonly lastLogIndex: LogIndex
  readonly lastLogTerm: Term
  /** The leader itself has asked for this election (§3.10). Nodes answer although they hear that leader. */
  readonly transfer?: true
}

export interface RequestVoteReply extends Envelope {
  readonly type: 'preVoteReply' | 'voteReply'
  readonly granted: boolean
  /** With a vote: the writes that the voter holds outside of its log (see `HeldWrites`). Absent: none. */
  readonly held?: readonly Uint8Array[]
}

/** AppendEntries (Figure 3.1). Without entries, it only checks that the logs agree. */
export interface AppendEntries extends Envelope {
  readonly type: 'append'
  readonly prevLogIndex: LogIndex
  readonly prevLogTerm: Term
  readonly prevChecksum: number
  readonly entries: readonly LogEntry[]
  readonly leaderCommit: LogIndex
}

export interface AppendEntriesReply extends Envelope {
  readonly type: 'appendReply'
  readonly success: boolean
  /** On success, the last entry known to match the leader's. Otherwise the prevLogIndex that was rejected. */
  readonly matchIndex: LogIndex
  /** After a rejection, the follower's last entry that may match the leader's, and its term. */
  readonly conflictIndex: LogIndex
  readonly conflictTerm: Term
}

/** Shows that the leader is alive, and asks who still follows it (§6.4). Answered without waiting for the disk. */
export interface Heartbeat extends Envelope {
  readonly type: 'heartbeat'
  /** Never beyond the last entry that the follower is known to have. */
  readonly leaderCommit: LogIndex
  /** The newest round of reads that needs to be confirmed by a majority. */
  readonly readContext: number
  /** The leader's clock, if it asks the receiver to vote for nobody for an election time-out (§6.4.1). */
  readonly leaseFrom?: number
  /** It only tells of a commit, and needs no reply. */
  readonly isNews?: true
}

export interface HeartbeatReply extends Envelope {
  readonly type: 'heartbeatReply'
  readonly readContext: number
  /** The sender votes for nobody until this time of the leader's clock. Absent: it promises nothing. */
  readonly leaseUntil?: number
  /** Not part of the algorithm: the number of bytes left on the sender's disk, while it is low on space. */
  readonly lowSpaceBytes?: number
  /** Not part of the algorithm: writes that the sender holds, and that the leader should append. */
  readonly held?: readonly Uint8Array[]
  /** Not part of the algorithm: the oldest revision at which a client has read a page here since the last reply. */
  readonly scannedRevision?: number
}

/** A follower or learner asks the leader how far it must apply the log before it serves some reads (§6.4). */
export interface ReadIndex extends Envelope {
  readonly type: 'readIndex'
  /** Identifies the request. Never reused, not even after a restart. */
  readonly context: number
}

export interface ReadIndexReply extends Envelope {
  readonly type: 'readIndexReply'
  readonly context: number
  /** Covers every write that was acknowledged before the request was sent. It may not be committed yet. */
  readonly index: LogIndex
  /** The leader's commitIndex, however much of the log the follower has. */
  readonly leaderCommit: LogIndex
}

/** A leader transfers its leadership: the receiver has its whole log, and must campaign at once (§3.10). */
export interface TimeoutNow extends Envelope {
  readonly type: 'timeoutNow'
}

export type Message =
  | RequestVote
  | RequestVoteReply
  | AppendEntries
  | AppendEntriesReply
  | Heartbeat
  | HeartbeatReply
  | TimeoutNow
  | ReadIndex
  | ReadIndexReply
