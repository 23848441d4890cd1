import type { LogEntry, LogIndex, NodeId, Term } from './types.ts'

interface Envelope {
  readonly from: NodeId
  readonly to: NodeId
  /** The sender's current term. In a pre-vote request, the term in which it would campaign. */
  readonly term: Term
}

/** RequestVote (Figure 3.1). A `preVote` only checks whether the vote would be granted (§9.6). */
export interface RequestVote extends Envelope {
  readonly type: 'preVote' | 'vote'
  readonly lastLogIndex: LogIndex
  readonly lastLogTerm: Term
  /** The leader itself requested this election (§3.10), so nodes reply even while in contact with it. */
  readonly transfer?: true
}

export interface RequestVoteReply extends Envelope {
  readonly type: 'preVoteReply' | 'voteReply'
  readonly granted: boolean
  /**
   * With a granted vote, the writes that the voter holds outside its log (see `HeldWrites`). Absent if there are
   * none.
   */
  readonly held?: readonly Uint8Array[]
}

/** AppendEntries (Figure 3.1). With no entries, it only checks that the logs match. */
export interface AppendEntries extends Envelope {
  readonly type: 'append'
  readonly prevLogIndex: LogIndex
  readonly prevLogTerm: Term
  readonly prevChecksum: number
  readonly entries: readonly LogEntry[]
  readonly leaderCommit: LogIndex
  /** The append only carries a new commit index, and needs no reply unless it is rejected. */
  readonly isNews?: true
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

/**
 * Shows that the leader is alive, and checks which nodes still follow it (§6.4). The reply does not wait for the
 * disk.
 */
export interface Heartbeat extends Envelope {
  readonly type: 'heartbeat'
  /** Never beyond the last entry that the follower is known to have. */
  readonly leaderCommit: LogIndex
  /** Returned in the reply. It identifies the newest read round, or a ping of the send window. */
  readonly readContext: number
  /** The leader's current time, if it wants the receiver to abstain from voting for an election timeout (§6.4.1). */
  readonly leaseFrom?: number
  /** The heartbeat only carries a new commit index, and needs no reply. */
  readonly isNews?: true
  /** Not part of Raft: the leader's commitIndex, if it is beyond `leaderCommit`. */
  readonly fullCommit?: LogIndex
  /** Not part of Raft, for a receiver that wants to stop: why it must stay, or empty if it may go. */
  readonly stopVerdict?: string
  /** Not part of Raft: the leader refuses writes for lack of disk space. */
  readonly isOutOfSpace?: true
  /** Not part of Raft: the leader's own state lags behind its log. */
  readonly isBehind?: true
  /** Not part of Raft: the leader's longest recent wait for its disk or for an entry to be applied, if it was long. */
  readonly recentWaitMs?: number
  /** Not part of Raft, about once per second: the Unix time that the clocks of a majority have passed. */
  readonly timeOfDayMs?: number
}

export interface HeartbeatReply extends Envelope {
  readonly type: 'heartbeatReply'
  readonly readContext: number
  /** The sender will not vote until this time on the leader's clock. Absent if it makes no promise. */
  readonly leaseUntil?: number
  /** Not part of Raft: the free bytes on the sender's disk, while it is low on space. */
  readonly lowSpaceBytes?: number
  /** Not part of Raft: writes held by the sender that the leader should append. */
  readonly held?: readonly Uint8Array[]
  /** Not part of Raft: the oldest revision at which a client has read a page from the sender since the last reply. */
  readonly scannedRevision?: number
  /** Not part of Raft: the sender has not caught up, asks for permission to stop, or is about to stop. */
  readonly condition?: 'behind' | 'stopping' | 'leaving'
  /** Not part of Raft, in the first reply on a connection and then about once per second: the sender's Unix time. */
  readonly timeOfDayMs?: number
}

/** Sent by a follower or learner to find out how far it must apply the log before serving a batch of reads (§6.4). */
export interface ReadIndex extends Envelope {
  readonly type: 'readIndex'
  /** Identifies the request. Never reused, even after a restart. */
  readonly context: number
}

export interface ReadIndexReply extends Envelope {
  readonly type: 'readIndexReply'
  readonly context: number
  /** Covers every write that was acknowledged before the request was sent. It may not be committed yet. */
  readonly index: LogIndex
  /** The leader's commitIndex, regardless of how much of the log the follower has. */
  readonly leaderCommit: LogIndex
}

/** Transfers leadership: the receiver has the leader's whole log and must campaign immediately (§3.10). */
export interface TimeoutNow extends Envelope {
  readonly type: 'timeoutNow'
  /** Not part of Raft: an operator requested the transfer. */
  readonly isManual?: true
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
