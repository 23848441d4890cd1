import { formatElapsed } from '../../format.ts'
import type { ConditionKind } from '../../health/conditions.ts'
import { conditionOf } from '../../health/problems.ts'
import {
  type ArchiveProgress,
  type FollowProgress,
  isArchiveFailing,
  isStandbyFailing,
  isStandbyLagging,
} from '../../health/progress.ts'
import { describeArchive, describeStandby } from '../../health/summaries.ts'
import type { PeerView } from '../peers/peers.ts'
import { mebibytes } from '../refusals.ts'
import type { MemoryStatus } from './memory.ts'

/** Something that is wrong with a node. `CONDITIONS` has the effect and the remedy of each kind. */
export interface NodeCondition {
  readonly kind: ConditionKind
  readonly message: string
}

/** The facts that reveal a node's conditions. */
export interface HealthView {
  readonly alarm: string | undefined
  readonly leader: string | undefined
  readonly peers: readonly PeerView[]
  readonly notServing: string | undefined
  readonly lowSpaceBytes?: number | undefined
  readonly memory?: MemoryStatus | undefined
  readonly isOutOfSpace?: boolean
  readonly slowWriteMs?: number | undefined
  readonly catchingUp?: string | undefined
  readonly isQuotaRejecting?: boolean
  /** A client that has recently been refused for exceeding its rate limit. */
  readonly rateLimited?: string | undefined
  /** Set only on the leader, which alone knows their progress. */
  readonly archive?: ArchiveProgress | null
  readonly follow?: FollowProgress | null
  readonly certificates?: readonly { readonly warning: string }[] | undefined
}

/**
 * Lists a node's conditions, the most serious first. Its status, the console, `balsa_condition`, and etcd's health
 * checks and alarms derive from them.
 */
export function conditionsOf(view: HealthView): NodeCondition[] {
  const { alarm, archive, follow, leader, lowSpaceBytes, memory, notServing, peers, slowWriteMs } = view
  const conditions: NodeCondition[] = []
  const add = (kind: ConditionKind, message: string): number => conditions.push({ kind, message })
  if (alarm !== undefined) add(alarm.startsWith('two clusters') ? 'two clusters' : 'alarm', alarm)
  if (leader === undefined) add('no leader', describeNoLeader(peers))
  if (notServing !== undefined) add('connected', `connected, but ${notServing}`)
  if (lowSpaceBytes !== undefined)
    add('disk low', `low on disk space, ${mebibytes(lowSpaceBytes)} left: no writes`)
  if (memory?.isLow)
    add('memory low', `low on memory, ${memory.node} has ${mebibytes(memory.limitBytes)}: no new keys`)
  if (view.isOutOfSpace && lowSpaceBytes === undefined)
    add('no writes', 'Writes are refused, because too many voters are low on disk space.')
  if (slowWriteMs !== undefined) add('disk slow', `a write to the log took ${formatElapsed(slowWriteMs)}`)
  if (view.catchingUp !== undefined && notServing === undefined) add('behind', view.catchingUp)
  if (view.isQuotaRejecting) add('quota', 'A quota is rejecting writes.')
  if (view.rateLimited !== undefined) add('rate limit', `${view.rateLimited} exceeds its rate limit`)
  if (archive && isArchiveFailing(archive)) add('archive', describeArchive(archive))
  if (follow && (isStandbyFailing(follow) || isStandbyLagging(follow)))
    add('standby', describeStandby(follow))
  for (const { warning } of view.certificates ?? []) if (warning !== '') add('certificate', warning)
  return conditions
}

/** The `health` of a status: the first condition that clients of all releases recognize by its text, or `serving`. */
export function healthOf(conditions: readonly NodeCondition[]): string {
  const isRecognized = ({ kind, message }: NodeCondition): boolean =>
    conditionOf({ reachable: true, health: message }) === kind
  return conditions.find(isRecognized)?.message ?? 'serving'
}

/** Explains why no leader is known, as far as the peer connections show. */
export function describeNoLeader(peers: readonly PeerView[]): string {
  const refused = peers.find(({ refusal }) => refusal !== '')
  if (refused !== undefined) return `no leader is known; ${refused.id}: ${refused.refusal}`
  const connected = peers.filter((peer) => peer.connected).length
  return `no leader is known; ${connected} of ${peers.length} peers are connected`
}
