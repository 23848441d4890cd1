import { EntryKind, type LogEntry } from '../../src/raft/types.ts'
import type { Input, Output } from '../../src/raft/boundary.ts'
import type { Message } from '../../src/raft/messages.ts'
import { decodeCommand } from '../../src/wire/log/command.ts'
import type { ClientRequest, Outcome } from './workload/operation.ts'

/** Describes a message in the Raft paper's terms. `3/1` is the entry, or position, with index 3 and term 1. */
export function describeMessage(message: Message): string {
  const { term } = message
  switch (message.type) {
    case 'preVote':
    case 'vote': {
      const name = message.type === 'vote' ? 'RequestVote' : 'PreVote'
      const by = message.transfer ? ', by transfer' : ''
      return `${name} term ${term}, last entry ${message.lastLogIndex}/${message.lastLogTerm}${by}`
    }
    case 'preVoteReply':
    case 'voteReply': {
      const name = message.type === 'voteReply' ? 'RequestVote' : 'PreVote'
      return `${name} reply term ${term}, ${message.granted ? 'granted' : 'refused'}`
    }
    case 'append': {
      const { prevLogIndex, prevLogTerm, entries, leaderCommit } = message
      return `AppendEntries term ${term}, prev ${prevLogIndex}/${prevLogTerm}, ${list(entries)}, leaderCommit ${leaderCommit}`
    }
    case 'appendReply': {
      const { success, matchIndex, conflictIndex, conflictTerm } = message
      if (success) return `AppendEntries reply term ${term}, success, matchIndex ${matchIndex}`
      return `AppendEntries reply term ${term}, mismatch at ${matchIndex}, conflict ${conflictIndex}/${conflictTerm}`
    }
    case 'heartbeat':
      return `heartbeat term ${term}, leaderCommit ${message.leaderCommit}, read context ${message.readContext}`
    case 'heartbeatReply':
      return `heartbeat reply term ${term}, read context ${message.readContext}`
    case 'readIndex':
      return `ReadIndex term ${message.term}, context ${message.context}`
    case 'readIndexReply':
      return `ReadIndex reply term ${message.term}, context ${message.context}, index ${message.index}`
    case 'timeoutNow':
      return `TimeoutNow term ${term}`
  }
}

/** Describes a step's inputs and outputs, except for outgoing messages. */
export function* describeStep(inputs: readonly Input[], output: Output): Generator<string> {
  for (const input of inputs) {
    if (input.type === 'message') yield `← ${input.message.from} ${describeMessage(input.message)}`
    if (input.type === 'persisted') yield `write #${input.writeId} is on disk`
  }
  const { status, proposed, write, apply, reads, refusedReads } = output
  if (status !== undefined) {
    const { role, term, leader, transferring } = status
    yield `is ${role} in term ${term}, leader ${leader ?? 'unknown'}${transferring ? ', transferring' : ''}`
  }
  if (proposed !== undefined)
    yield `appends ${proposed.count} entries starting at ${proposed.first}/${proposed.term}`
  if (write?.hardState !== undefined) {
    const { currentTerm, votedFor } = write.hardState
    yield `persists currentTerm ${currentTerm}, votedFor ${votedFor ?? 'nobody'}`
  }
  if (write !== undefined && write.entries.length > 0) yield `persists ${list(write.entries)}`
  if (apply.length > 0) yield `applies ${list(apply)}`
  if (reads.length > 0) yield `serves reads ${reads.join(', ')}`
  if (refusedReads.length > 0) yield `refuses reads ${refusedReads.join(', ')}`
}

function list(entries: readonly LogEntry[]): string {
  if (entries.length === 0) return 'no entries'
  const shown = entries.slice(0, 4).map(describeEntry).join(', ')
  return entries.length > 4 ? `${shown} and ${entries.length - 4} more` : shown
}

const KINDS: Readonly<Record<number, string>> = Object.freeze({
  [EntryKind.NoOp]: 'no-op',
  [EntryKind.Configuration]: 'configuration',
  [EntryKind.Session]: 'session',
  [EntryKind.Time]: 'time',
  [EntryKind.FeatureLevel]: 'feature level',
  [EntryKind.Expiry]: 'expiry',
  [EntryKind.ArchiveOrStandby]: 'mirroring',
})

function describeEntry(entry: LogEntry): string {
  const position = `${entry.index}/${entry.term}`
  if (entry.kind !== EntryKind.Command) return `${position} ${KINDS[entry.kind] ?? entry.kind}`
  const { session, sequence, operation } = decodeCommand(entry.data)
  const who = session === 0 ? '' : ` (${session}:${sequence})`
  const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString()
  switch (operation.type) {
    case 'put':
      return `${position} put ${text(operation.key)}=${text(operation.value)}${who}`
    case 'increment':
      return `${position} increment ${text(operation.key)}${who}`
    case 'cas':
      return `${position} cas ${text(operation.key)}=${text(operation.newValue)}${who}`
    case 'transaction':
      return `${position} transaction of ${operation.then.length} and ${operation.otherwise.length} steps${who}`
    case 'compact':
      return `${position} compact to ${operation.revision}${who}`
    case 'delete':
      return `${position} delete ${text(operation.key)}${who}`
    case 'grantLease':
      return `${position} grant lease ${operation.lease} for ${operation.ttlMs} ms${who}`
    case 'revokeLease':
      return `${position} revoke lease ${operation.lease}${who}`
    case 'rights':
      return `${position} access control change: ${operation.action}${who}`
    case 'putMany':
      return `${position} put ${operation.puts.map(({ key, value }) => `${text(key)}=${text(value)}`).join(' ')}${who}`
  }
}

/** Describes a client operation. */
export function describeRequest(request: ClientRequest): string {
  switch (request.type) {
    case 'put':
      return `put ${request.key} ${request.value}${request.fast ? ' (fast)' : ''}`
    case 'putMany':
      return `put ${request.puts.flat().join(' ')}`
    case 'delete':
      return `delete ${request.key}`
    case 'cas':
      return `cas ${request.key} ${JSON.stringify(request.expected)} ${request.value}`
    case 'compact':
      return `compact to ${request.revision}`
    case 'transaction': {
      const put = `if ${request.key} ${JSON.stringify(request.expected)}: put ${request.key} ${request.value}`
      return request.prefix === undefined ? put : `${put}, delete ${request.prefix}*`
    }
    case 'scan':
      if (request.pageSize === Infinity) return `range ${JSON.stringify(request.prefix)}`
      return `scan ${JSON.stringify(request.prefix)} in pages of ${request.pageSize}`
    case 'get': {
      const at = request.revision === undefined ? '' : ` at ${request.revision}`
      return `get ${request.keys.join(' ')}${at}${request.stale ? ' (stale)' : request.underLease ? ' (lease read)' : ''}`
    }
  }
}

/** Describes the outcome of a client operation. */
export function describeOutcome(outcome: Outcome): string {
  if (outcome.type !== 'ok') return `${outcome.type}: ${outcome.code} ${outcome.message}`
  const { revision, succeeded, entries } = outcome.response
  const parts = [`revision ${revision}`]
  if (succeeded !== undefined) parts.push(succeeded ? 'succeeded' : 'did not succeed')
  if (entries !== undefined) parts.push(entries.map((entry) => entry?.value ?? 'nothing').join(', '))
  return parts.join(', ')
}
