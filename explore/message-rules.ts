import { rule, type Rule, type Step } from './rule.ts'
import type { NodeView } from '../src/raft/node.ts'
import type { Message } from '../src/raft/messages.ts'
import type { LogIndex, NodeId } from '../src/raft/types.ts'
import type { ServerState } from './server-state.ts'

/** Rules for all servers (Figure 3.1). */
function termRules({ before, after }: Step, message: Message): Rule[] {
  if (before?.role === 'down' || before === undefined) return []
  if (message.term < before.term) {
    return [
      rule(
        '§3.3',
        'The message has an older term: it changes nothing, and a request gets a reply with the current term.',
      ),
    ]
  }
  if (after.term <= before.term || after.role === 'candidate') return []
  const text = `The message has a higher term, ${after.term}: the server moves to that term`
  return [rule('§3.3', before.role === 'follower' ? `${text}.` : `${text} and becomes a follower.`)]
}

/** Returns the rules for receiving a message, starting with those for all servers (Figure 3.1). */
export function messageRules(step: Step, message: Message): Rule[] {
  return [...termRules(step, message), ...messageTypeRules(step, message)]
}

function messageTypeRules(step: Step, message: Message): Rule[] {
  if (step.before !== undefined && message.term < step.before.term) return []
  switch (message.type) {
    case 'preVote':
    case 'vote':
      return voteRequestRules(step, message.type)
    case 'preVoteReply':
    case 'voteReply':
      return voteReplyRules(step, message.type, message.granted)
    case 'append':
      return appendRules(step, message)
    case 'appendReply':
      return appendReplyRules(step, message.from, message.success)
    case 'heartbeat':
      return heartbeatRules(step)
    case 'heartbeatReply':
      return heartbeatReplyRules(step, message.from)
    case 'readIndex':
      return [readIndexRule(step)]
    case 'readIndexReply':
      return [
        rule('§6.4', `Reads waiting for this reply are served once entry ${message.index} is applied here.`),
        ...followerCommitRules(step.before, step.after),
      ]
    case 'timeoutNow':
      return [
        rule(
          '§3.10',
          'The leader is transferring leadership: campaign immediately, without a pre-vote or a timeout.',
        ),
      ]
  }
}

function voteRequestRules({ output, before }: Step, type: 'preVote' | 'vote'): Rule[] {
  const replies = [...output.messages, ...output.messagesAfterWrite]
  const reply = replies.find((message) => message.type === 'preVoteReply' || message.type === 'voteReply')
  if (reply === undefined) {
    return [
      rule(
        '§4.2.3',
        'It has heard from a leader within the election timeout, so it ignores the request, whatever its term.',
      ),
    ]
  }
  const granted = 'granted' in reply && reply.granted
  if (type === 'preVote') {
    return granted
      ? [
          rule(
            '§9.6',
            "It has no active leader and the candidate's log is at least as up to date, so it would vote for it. This is not binding.",
          ),
        ]
      : [
          rule(
            '§9.6',
            'It would not vote for the candidate: its own log is more up to date, or its term is at least as high (§3.6.1).',
          ),
        ]
  }
  if (granted) {
    return [
      rule(
        '§3.4',
        'One vote per term, first come, first served, and only for a log at least as up to date as its own (§3.6.1).',
      ),
      rule('§3.8', 'The vote is written to disk before the reply is sent.'),
    ]
  }
  // A vote from an earlier term is not binding.
  const hasVoted = before !== undefined && before.term === reply.term && before.votedFor !== undefined
  return hasVoted
    ? [rule('§3.4', `It has voted for ${before.votedFor} in this term, and has only one vote per term.`)]
    : [
        rule(
          '§3.6.1',
          'Its own log is more up to date (a later last term, or the same term and longer). A candidate that may lack committed entries gets no vote.',
        ),
      ]
}

function voteReplyRules(
  { before, after }: Step,
  type: 'preVoteReply' | 'voteReply',
  granted: boolean,
): Rule[] {
  if (before?.role === 'preCandidate' && after.role === 'candidate') {
    return [
      rule('§9.6', 'A majority would vote for it.'),
      rule(
        '§3.4',
        'So it starts a new term and votes for itself. It requests votes once that is on disk (§3.8).',
      ),
    ]
  }
  if (before?.role === 'candidate' && after.role === 'leader') {
    return [
      rule(
        '§3.4',
        'It has a majority of votes and becomes leader. Any two majorities overlap, so a term has at most one leader.',
      ),
      rule(
        '§3.6.2',
        'It starts with a no-op, because only an entry from its own term can establish what is committed.',
      ),
    ]
  }
  const expectedRole = type === 'preVoteReply' ? 'preCandidate' : 'candidate'
  if (before?.role !== expectedRole)
    return [rule('§3.3', 'The reply is for an election that is over: nothing to do.')]
  if (after.role === 'follower')
    return [rule('§3.4', 'A majority rejected it, so it becomes a follower again.')]
  return [rule('§3.4', `${granted ? 'A vote' : 'A rejection'} is counted; no majority yet.`)]
}

function appendRules({ before, output, after }: Step, message: Extract<Message, { type: 'append' }>): Rule[] {
  const rules: Rule[] = []
  if (before?.role === 'candidate' || before?.role === 'preCandidate') {
    rules.push(rule('§3.4', 'This term already has a leader, so the candidate becomes a follower.'))
  }
  const { prevLogIndex, prevLogTerm } = message
  const rejected = output.messages.some((reply) => reply.type === 'appendReply' && !reply.success)
  if (rejected) {
    rules.push(
      rule(
        '§3.5',
        `It has no entry ${prevLogIndex} with term ${prevLogTerm}, so it refuses the request and hints at where the logs may match.`,
      ),
    )
    return rules
  }
  const first = output.write?.entries[0]
  const replaces =
    first !== undefined && (before?.entries.some(({ index }) => index === first.index) ?? false)
  if (replaces) {
    rules.push(
      rule(
        '§3.5',
        `Its entry ${first.index} has a different term than the leader's, so that entry and all later ones are replaced. They were not committed.`,
      ),
    )
  } else if (first !== undefined) {
    rules.push(
      rule(
        '§3.5',
        prevLogIndex === 0
          ? 'No entry precedes these, so they match any log: the new entries are appended.'
          : `The previous entry matches (${prevLogIndex}, term ${prevLogTerm}), so the logs agree up to that point: the new entries are appended.`,
      ),
    )
  } else {
    rules.push(rule('§3.5', 'The logs match, and there are no new entries.'))
  }
  if (first !== undefined) rules.push(rule('§3.8', 'The reply waits until the entries are on disk.'))
  rules.push(...followerCommitRules(before, after))
  return rules
}

function heartbeatRules({ before, after }: Step): Rule[] {
  const rules = [rule('§3.4', 'The leader is alive, so the election timer is reset.')]
  if (before?.role === 'candidate' || before?.role === 'preCandidate') {
    rules.push(rule('§3.4', 'This term already has a leader, so the candidate becomes a follower.'))
  }
  return [...rules, ...followerCommitRules(before, after)]
}

function followerCommitRules(before: ServerState | undefined, after: NodeView): Rule[] {
  return after.commitIndex > (before?.commitIndex ?? 0)
    ? [
        rule(
          '§3.5',
          `leaderCommit shows what is committed: commitIndex = min(leaderCommit, last matching index) = ${after.commitIndex}.`,
        ),
      ]
    : []
}

function appendReplyRules(step: Step, from: NodeId, success: boolean): Rule[] {
  const { before, after } = step
  if (before?.role !== 'leader' || after.role !== 'leader') return []
  const progress = after.followers.find(({ id }) => id === from)
  if (!success) {
    return progress?.state === 'probe'
      ? [
          rule(
            '§3.5',
            `The logs differ there: the leader moves nextIndex for ${from} back to ${progress.nextIndex}, skipping a whole term at a time, and retries.`,
          ),
        ]
      : [rule('§3.5', 'A stale rejection: the follower has already moved past that point.')]
  }
  const matchRule = rule(
    '§3.5',
    `${from} has everything up to ${progress?.matchIndex ?? 0} on disk: that is its matchIndex.`,
  )
  return [matchRule, ...leaderCommitRules(step)]
}

/** Returns the rules by which a leader advances its commit index, or cannot advance it yet (§3.6.2). */
export function leaderCommitRules({ before, after }: Step): Rule[] {
  const previousCommit = before?.commitIndex ?? 0
  if (after.commitIndex > previousCommit) {
    return [
      rule(
        '§3.6.2',
        `Entry ${after.commitIndex} is on a majority of disks and is from the leader's own term, so it and all earlier entries are committed.`,
      ),
    ]
  }
  const reached = majorityIndex(after)
  return reached > previousCommit
    ? [
        rule(
          '§3.6.2',
          `Entry ${reached} is on a majority of disks but is from an older term, so it is not committed yet: it could still be replaced (Figure 3.7).`,
        ),
      ]
    : []
}

/** Returns the highest index that a majority has on disk, counting the leader. */
function majorityIndex({ persistedIndex, followers }: NodeView): LogIndex {
  const indexes = [persistedIndex, ...followers.map(({ matchIndex }) => matchIndex)].sort((a, b) => b - a)
  return indexes[Math.floor(indexes.length / 2)] ?? 0
}

function readIndexRule({ after, output }: Step): Rule {
  if (after.role !== 'leader') return rule('§6.4', 'Only a leader has a read index: the request is ignored.')
  return output.messages.some(({ type }) => type === 'readIndexReply')
    ? rule(
        '§6.4',
        'The sender still follows this leader, and the two are a majority, so the leader replies with its commitIndex immediately.',
      )
    : rule(
        '§6.4',
        "The reply waits until the term's no-op is committed and a majority has confirmed the leader.",
      )
}

function heartbeatReplyRules({ output }: Step, from: NodeId): Rule[] {
  return output.messages.some(({ type }) => type === 'append')
    ? [
        rule(
          '§3.5',
          `${from} is reachable but has not acknowledged every entry, so the leader resends in case messages were lost.`,
        ),
      ]
    : [rule('§6.2', `${from} still follows this leader.`)]
}
