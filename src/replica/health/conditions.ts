import type { PeerView } from '../peers/peers.ts'
import { mebibytes } from '../refusals.ts'
import type { MemoryStatus } from './memory.ts'

/** Something that is wrong with a node. `REMEDIES` has the advice for each kind. */
export interface NodeCondition {
  readonly kind: 'alarm' | 'no leader' | 'connected' | 'disk low' | 'memory low'
  /** Describes its effect. Clients of all releases recognize the kind by this text's prefix: see `conditionOf`. */
  readonly message: string
}

/** The parts of a replica's view that reveal its conditions. */
export interface HealthView {
  readonly alarm: string | undefined
  readonly leader: string | undefined
  readonly peers: readonly PeerView[]
  readonly notServing: string | undefined
  readonly lowSpaceBytes?: number | undefined
  readonly memory?: MemoryStatus | undefined
}

/** Lists a node's conditions, the most serious first. Its status and etcd's health checks and alarms derive from them. */
export function conditionsOf(view: HealthView): NodeCondition[] {
  const { alarm, leader, lowSpaceBytes, memory, notServing, peers } = view
  const conditions: NodeCondition[] = []
  const add = (kind: NodeCondition['kind'], message: string): number => conditions.push({ kind, message })
  if (alarm !== undefined) add('alarm', alarm)
  if (leader === undefined) add('no leader', describeNoLeader(peers))
  if (memory?.isTooSmall) add('memory low', `low on memory: ${notServing}`)
  else if (notServing !== undefined) add('connected', `connected, but ${notServing}`)
  if (lowSpaceBytes !== undefined)
    add('disk low', `low on disk space, ${mebibytes(lowSpaceBytes)} left: no writes`)
  if (memory?.isLow)
    add('memory low', `low on memory, ${memory.node} has ${mebibytes(memory.limitBytes)}: no new keys`)
  return conditions
}

/** Explains why no leader is known, as far as the peer connections show. */
export function describeNoLeader(peers: readonly PeerView[]): string {
  const refused = peers.find(({ refusal }) => refusal !== '')
  if (refused !== undefined) return `no leader is known; ${refused.id}: ${refused.refusal}`
  const connected = peers.filter((peer) => peer.connected).length
  return `no leader is known; ${connected} of ${peers.length} peers are connected`
}
