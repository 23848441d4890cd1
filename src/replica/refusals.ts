import { formatMebibytes } from '../common/format.ts'
import type { LeaderHint } from '../common/errors.ts'
import type { RoleStatus } from '../raft/boundary.ts'
import type { NodeId } from '../raft/types.ts'
import { type ErrorDetail, refusal } from '../wire/errors/error-detail.ts'

/** Returns a node's client address, or '' if it has not announced one yet. */
export type LeaderLookup = (id: NodeId) => string

/** This node is not the leader. Includes a leader hint if one is known. Nothing was executed. */
export function notLeader(
  status: RoleStatus,
  clientAddressOf: LeaderLookup,
  reason = 'this node is not the leader',
): ErrorDetail {
  const { role, leader, term } = status
  if (leader === undefined || role === 'leader') {
    const cause = 'an election is in progress, or no majority is connected'
    return refusal('UNAVAILABLE', `${reason}, and no leader is known in term ${term}: ${cause}`)
  }
  const hint: LeaderHint = { id: leader, clientAddress: clientAddressOf(leader), term }
  return { ...refusal('NOT_LEADER', `${reason}: the leader is ${leader}`), leader: hint }
}

/** The node lost leadership while the write was in its log. The next leader may commit or overwrite it. */
export function leadershipLost(reason: string): ErrorDetail {
  return {
    code: 'UNAVAILABLE',
    message: `${reason} before the write was committed: it may or may not be applied`,
    notExecuted: false,
    leader: undefined,
  }
}

/** A leader may have received the request, but it was not executed and never will be. */
export function notApplied(): ErrorDetail {
  return refusal(
    'UNAVAILABLE',
    'the leader changed or was unreachable, and the request was not executed: try again',
  )
}

/** This node is stale, and no leader has executed the request or ever will. */
export const STALE_NODE: ErrorDetail = Object.freeze(
  refusal('UNAVAILABLE', 'this node is not keeping up with the cluster: use another node'),
)

/** A snapshot has replaced the state that was being read. */
export function stateReplaced(): ErrorDetail {
  return refusal('UNAVAILABLE', "a snapshot replaced this node's state during the read: try again")
}

/** Too many requests or bytes are waiting. */
export function tooBusy(): ErrorDetail {
  const message = 'too many requests are waiting: try again later, or send fewer at a time'
  return refusal('RESOURCE_EXHAUSTED', message)
}

/** The entry requires a feature level that not all nodes support. */
export function upgradeRequired(): ErrorDetail {
  const message = 'this feature requires all nodes to be connected and running a newer release of Balsa'
  return refusal('UNAVAILABLE', message, 'OLDER_RELEASE')
}

/**
 * Some nodes are low on disk space, and nothing can be committed without them.
 *
 * @param nodes each node's free space, in bytes
 */
export function lowSpace(nodes: readonly (readonly [NodeId, number])[], minFreeBytes: number): ErrorDetail {
  const freeSpace = nodes
    .map(
      ([id, bytes]) => `${id} has ${formatMebibytes(bytes)} left${bytes > 1 ? '' : ' or is out of inodes'}`,
    )
    .join(', ')
  const message =
    `low on disk space: ${freeSpace}, below --min-free-bytes (${formatMebibytes(minFreeBytes)}). ` +
    'Writes are refused until space is freed; reads and deletes still work'
  return { ...refusal('RESOURCE_EXHAUSTED', message), lasting: true }
}

/**
 * The index has used up a member's memory budget.
 *
 * @param isFull true if history has used up the remainder, so that overwrites are refused too
 */
export function lowMemory(id: NodeId, limitBytes: number, isFull: boolean): ErrorDetail {
  const message =
    `low on memory: the index has used up its share of ${id}'s ${formatMebibytes(limitBytes)}. ` +
    (isFull
      ? 'Writes are refused until history is compacted or memory is added; reads and deletes still work'
      : 'New keys and leases are refused until keys are deleted or memory is added; reads, overwrites and deletes still work')
  return { ...refusal('RESOURCE_EXHAUSTED', message, isFull ? undefined : 'DATA_BUDGET_USED'), lasting: true }
}
