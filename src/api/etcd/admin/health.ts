import type { ConditionKind } from '../../../health/conditions.ts'
import type { NodeCondition } from '../../../replica/health/conditions.ts'

/** The members of etcd's `AlarmType` enum. */
export type Alarm = 'NOSPACE' | 'CORRUPT'

const ALARMS: readonly (readonly [Alarm, readonly ConditionKind[]])[] = [
  ['NOSPACE', ['disk low', 'no writes', 'memory low']],
  ['CORRUPT', ['alarm', 'two clusters']],
]

/** The node's conditions, as etcd's alarms. */
export function alarmsOf(conditions: readonly NodeCondition[]): Alarm[] {
  return ALARMS.filter(([, kinds]) => conditions.some(({ kind }) => kinds.includes(kind))).map(
    ([alarm]) => alarm,
  )
}

/**
 * Why etcd's `/health` fails, or '' if it passes. As in etcd, `exclude=ALARM` ignores an alarm, and `serializable=true`
 * needs no leader. kubeadm's liveness probe uses both, so that an outage does not restart the surviving nodes.
 */
export function unhealthyReason(conditions: readonly NodeCondition[], query: URLSearchParams): string {
  const alarm = alarmsOf(conditions).find((each) => !query.getAll('exclude').includes(each))
  if (alarm !== undefined) return `ALARM ${alarm}`
  const needsLeader = query.get('serializable') !== 'true'
  return needsLeader && conditions.some(({ kind }) => kind === 'no leader') ? 'RAFT NO LEADER' : ''
}
