import { rule, type Rule, type Step } from './rule.ts'
import { leaderCommitRules, messageRules } from './message-rules.ts'

const APPLY_TEXT =
  'While commitIndex > lastApplied, the next entries are applied to the state machine in log order.'
const RESPOND_TEXT = 'Only then does the leader respond to the clients.'

/** Returns the rules that a step followed, the most general first. */
export function rulesOf(step: Step): Rule[] {
  const { input, output } = step
  const rules = inputRules(step)
  if (output.reads.length > 0) {
    rules.push(
      rule(
        '§6.4',
        step.after.role !== 'leader'
          ? "This server has applied the leader's read index, so it serves the read from its own state."
          : 'A majority still follows the leader, and everything committed when the read arrived is applied, so the read is served without a log entry.',
      ),
    )
  }
  if (output.refusedReads.length > 0) {
    const reason =
      input.type === 'readIndex'
        ? 'Without a leader, or far behind it, a server cannot get a read index in time'
        : 'The leader has changed or is not responding, or this server is lagging'
    rules.push(rule('§6.4', `${reason}: the read is refused, and the client is told to try another server.`))
  }
  if (output.fetches.length > 0)
    rules.push(rule('§5', 'Old entries are no longer in memory, so they are read from disk.'))
  if (output.snapshots.length > 0)
    rules.push(
      rule('§5', 'The entries that the follower needs are no longer in the log, so it is sent a snapshot.'),
    )
  return rules
}

function inputRules(step: Step): Rule[] {
  const { input } = step
  switch (input.type) {
    case 'tick':
      return tickRules(step)
    case 'message':
      return messageRules(step, input.message)
    case 'linkLost':
      return [
        rule(
          '§3.4',
          'The connection to the leader was lost, so the voters campaign in turn without waiting for the election timeout.',
        ),
      ]
    case 'alive':
      return [
        rule('§3.4', 'Part of a long message has arrived, so its sender is alive and no election starts.'),
      ]
    case 'reconfigure':
      return [rule('§4.1', 'A membership change is a log entry. It takes effect as soon as it is appended.')]
    case 'propose':
      return step.output.proposed === undefined
        ? [
            rule(
              '§6.2',
              'Only the leader appends client commands, and not during a leadership transfer. Other servers refuse and name the leader if they know it.',
            ),
          ]
        : [
            rule(
              '§3.5',
              'The leader appends the command to its own log and sends it to the others. Nothing is committed yet.',
            ),
            rule('§10.2.1', 'It writes to its own disk in parallel.'),
          ]
    case 'tellCommit':
      return [
        rule(
          '§3.5',
          'There is nothing left to append, so heartbeats notify the followers of newly committed entries. A follower that has not acknowledged them yet gets an empty append instead.',
        ),
      ]
    case 'committed':
      return [
        rule(
          '§3.5',
          "The leader's commitIndex applies only as far as this log is known to match the leader's.",
        ),
      ]
    case 'transferLeadership':
      return [
        rule(
          '§3.10',
          'The leader stops accepting commands. Once the target has its whole log, the leader tells it to campaign.',
        ),
      ]
    case 'readIndex':
    case 'pipelineReads':
      return readRules(step)
    case 'persisted':
      return persistedRules(step)
    case 'applied':
      return [rule('§3.5', `${APPLY_TEXT} ${step.after.role === 'leader' ? RESPOND_TEXT : ''}`.trimEnd())]
    case 'snapshotReceived':
    case 'compact':
    case 'snapshotSent':
      return [rule('§5', 'A snapshot replaces all entries up to its index, and the log starts after it.')]
    case 'fetched':
      return []
  }
}

function tickRules({ before, output, after }: Step): Rule[] {
  if (output.status !== undefined && before?.role === 'leader' && after.role === 'follower') {
    return [
      rule(
        '§6.2',
        'A leader that has not heard from a majority for an election timeout steps down, because it cannot commit anything (CheckQuorum).',
      ),
    ]
  }
  if (after.role === 'preCandidate' && output.messages.length > 0) {
    return [
      rule('§3.4', 'The election timeout passed with no message from a leader: start an election.'),
      rule(
        '§9.6',
        'But first check whether a majority would vote for it, without incrementing the term (PreVote).',
      ),
    ]
  }
  if (after.role === 'candidate') return [rule('§3.4', 'A majority of one: its own vote is enough.')]
  return output.messages.some(({ type }) => type === 'heartbeat')
    ? [
        rule(
          '§3.4',
          'The leader sends heartbeats so that no other server starts an election. They also carry commitIndex.',
        ),
      ]
    : []
}

function readRules({ after, output }: Step): Rule[] {
  if (output.refusedReads.length > 0) return []
  if (after.role !== 'leader') {
    return output.messages.some(({ type }) => type === 'readIndex')
      ? [
          rule(
            '§6.4',
            'A follower asks its leader for a read index: how far it must apply the log before it reads.',
          ),
        ]
      : [
          rule(
            '§6.4',
            'The request in flight was sent before this read arrived: the read waits for the next one.',
          ),
        ]
  }
  const sendsHeartbeats = output.messages.some(({ type }) => type === 'heartbeat')
  if (sendsHeartbeats) {
    return [
      rule(
        '§6.4',
        `It records commitIndex ${after.commitIndex} and confirms with a majority that it is still the leader, because a deposed leader would return stale data.`,
      ),
    ]
  }
  if (output.reads.length > 0) return []
  return [
    rule('§6.4', "The read waits for the term's no-op to commit, or for the current round of heartbeats."),
  ]
}

function persistedRules(step: Step): Rule[] {
  const { before, after } = step
  if (before?.role === 'candidate' && after.role === 'leader') {
    return [
      rule(
        '§3.4',
        'Its own vote is on disk and forms a majority, so it becomes leader and starts its term with a no-op (§3.6.2).',
      ),
    ]
  }
  if (before?.role === 'candidate')
    return [rule('§3.8', 'Its term and its own vote are on disk, so it can now request votes.')]
  if (after.role !== 'leader')
    return [rule('§3.8', 'The write is on disk, so the replies that were waiting for it are sent.')]
  return [rule('§10.2.1', "The leader's own disk counts like any other."), ...leaderCommitRules(step)]
}

const COMMAND_RULES: Readonly<Record<string, Rule>> = {
  crash: rule('§3.8', 'currentTerm, votedFor, and the log survive a crash; everything else is lost.'),
  restart: rule(
    '§3.8',
    'It starts as a follower with the state on its disk, and must learn commitIndex again.',
  ),
  hold: rule('§3.8', 'Its disk is stalled, so any message that depends on a write has to wait.'),
  drop: rule(
    '§3.1',
    'The network may drop, duplicate, delay, and reorder messages; safety does not depend on it.',
  ),
  isolate: rule(
    '§3.1',
    'Messages to and from it are dropped from now on. To the others, this looks like a crash.',
  ),
  cut: rule('§3.1', 'Messages between these two servers are dropped from now on.'),
}

/** Returns the rule for something that the script does, rather than a server. */
export function commandRules(verb: string): Rule[] {
  const known = COMMAND_RULES[verb]
  return known === undefined ? [] : [known]
}
