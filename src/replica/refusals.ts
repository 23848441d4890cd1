import type { LeaderHint } from '../errors.ts'
import type { RoleStatus } from '../raft/boundary.ts'
import type { NodeId } from '../raft/types.ts'
import { type ErrorDetail, refusal } from '../wire/error-detail.ts'

/** Returns the address at which clients reach a node; '' if the node has not announced one yet. */
export type LeaderLookup = (id: NodeId) => string

/** This node does not lead. Names the leader if one is known. Nothing was executed. */
export function notLeader(
  status: RoleStatus,
  clientAddressOf: LeaderLookup,
  reason = 'this node is not the leader',
): ErrorDetail {
  const { role, leader, term } = status
  if (leader === undefined || role === 'leader') {
    const why = 'an election is in progress, or no majority is connected'
    return refusal('UNAVAILABLE', `${reason}, and no leader is known in term ${term}: ${why}`)
  }
  const hint: LeaderHint = { id: leader, clientAddress: clientAddressOf(leader), term }
  return { ...refusal('NOT_LEADER', `${reason}: the leader is ${leader}`), leader: hint }
}

/** The node stopped leading while the write was in its log. The next leader may commit the write or replace it. */
export function leadershipLost(reason: string): ErrorDetail {
  return {
    code: 'UNAVAILABLE',
    message: `${reason} before the write was committed: it may or may not be applied`,
    notExecuted: false,
    leader: undefined,
  }
}

/** A snapshot has replaced the state that was being read. */
export function stateReplaced(): ErrorDetail {
  return refusal('UNAVAILABLE', "a snapshot replaced this node's state during the read: try again")
}

/** Too many requests are waiting, or too many bytes. */
export function tooBusy(): ErrorDetail {
  const message = 'too many requests are waiting at the leader: try again later, or send fewer at a time'
  return refusal('RESOURCE_EXHAUSTED', message)
}

/** Not all nodes know what the entry needs. */
export function tooEarly(): ErrorDetail {
  const message = 'this feature requires all nodes to be connected and running a newer release of Balsa'
  return refusal('UNAVAILABLE', message)
}

/**
 * Some nodes are low on disk space, and nothing can be committed without them.
 *
 * @param nodes the free space of each, in bytes
 */
export function lowSpace(nodes: readonly (readonly [NodeId, number])[], minFreeBytes: number): ErrorDetail {
  const left = nodes.map(([id, bytes]) => `${id} has ${mebibytes(bytes)} left`).join(', ')
  const message =
    `low on disk space: ${left}, below --min-free-bytes (${mebibytes(minFreeBytes)}). Writes are refused until ` +
    'space is freed; reads and deletes still work'
  return { ...refusal('RESOURCE_EXHAUSTED', message), lasting: true }
}

/**
 * The index fills the memory that a member has for it.
 *
 * @param isFull true if history fills the rest, so that overwrites are refused too
 */
export function lowMemory(id: NodeId, limitBytes: number, isFull: boolean): ErrorDetail {
  const message =
    `low on memory: the index has used up its share of ${id}'s ${mebibytes(limitBytes)}. ` +
    (isFull
      ? 'Writes are refused until history is compacted or memory is added; reads and deletes still work'
      : 'New keys and leases are refused until keys are deleted or memory is added; reads, overwrites and deletes still work')
  return { ...refusal('RESOURCE_EXHAUSTED', message), lasting: true }
}

/** Formats a number of bytes for people. */
export function mebibytes(bytes: number): string {
  return `${(bytes / (1024 * 1024)).toFixed(1)} MiB`
}
