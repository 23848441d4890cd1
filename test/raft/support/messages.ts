import { LOG_START, type LogPosition } from '../../../src/raft/types.ts'
import type {
  AppendEntries,
  AppendEntriesReply,
  Heartbeat,
  HeartbeatReply,
  Message,
  ReadIndex,
  ReadIndexReply,
  RequestVote,
  RequestVoteReply,
  TimeoutNow,
} from '../../../src/raft/messages.ts'

/** Handcrafted messages, from n2 to n1 by default. `after` is the entry before the first one sent. */
export function append(fields: Partial<AppendEntries> & { after?: LogPosition } = {}): AppendEntries {
  const { after = LOG_START, ...rest } = fields
  const { index: prevLogIndex, term: prevLogTerm, checksum: prevChecksum } = after
  const envelope = { type: 'append', from: 'n2', to: 'n1', term: 1 } as const
  return { ...envelope, prevLogIndex, prevLogTerm, prevChecksum, entries: [], leaderCommit: 0, ...rest }
}

export function appendReply(fields: Partial<AppendEntriesReply> = {}): AppendEntriesReply {
  const envelope = { type: 'appendReply', from: 'n2', to: 'n1', term: 1 } as const
  return { ...envelope, success: true, matchIndex: 0, conflictIndex: 0, conflictTerm: 0, ...fields }
}

export function heartbeat(fields: Partial<Heartbeat> = {}): Heartbeat {
  return { type: 'heartbeat', from: 'n2', to: 'n1', term: 1, leaderCommit: 0, readContext: 0, ...fields }
}

export function heartbeatReply(fields: Partial<HeartbeatReply> = {}): HeartbeatReply {
  return { type: 'heartbeatReply', from: 'n2', to: 'n1', term: 1, readContext: 0, ...fields }
}

export function vote(fields: Partial<RequestVote> = {}): RequestVote {
  return { type: 'vote', from: 'n2', to: 'n1', term: 1, lastLogIndex: 0, lastLogTerm: 0, ...fields }
}

export function preVote(fields: Partial<RequestVote> = {}): RequestVote {
  return vote({ type: 'preVote', ...fields })
}

export function voteReply(fields: Partial<RequestVoteReply> = {}): RequestVoteReply {
  return { type: 'voteReply', from: 'n2', to: 'n1', term: 1, granted: true, ...fields }
}

export function preVoteReply(fields: Partial<RequestVoteReply> = {}): RequestVoteReply {
  return voteReply({ type: 'preVoteReply', ...fields })
}

export function timeoutNow(fields: Partial<TimeoutNow> = {}): TimeoutNow {
  return { type: 'timeoutNow', from: 'n2', to: 'n1', term: 1, ...fields }
}

export function readIndex(fields: Partial<ReadIndex> = {}): ReadIndex {
  return { type: 'readIndex', from: 'n2', to: 'n1', term: 1, context: 1, ...fields }
}

export function readIndexReply(fields: Partial<ReadIndexReply> = {}): ReadIndexReply {
  return {
    type: 'readIndexReply',
    from: 'n2',
    to: 'n1',
    term: 1,
    context: 1,
    index: 0,
    leaderCommit: 0,
    ...fields,
  }
}

/** The AppendEntries among messages. */
export function appends(messages: readonly Message[]): AppendEntries[] {
  return messages.filter((message) => message.type === 'append')
}
