import { CONDITIONS, ETCD_ALARMS, type EtcdAlarm } from '../../../health/conditions.ts'
import type { NodeCondition } from '../../../replica/health/conditions.ts'

/** The node's conditions, as etcd's alarms. */
export function alarmsOf(conditions: readonly NodeCondition[]): EtcdAlarm[] {
  return ETCD_ALARMS.filter((alarm) => conditions.some(({ kind }) => CONDITIONS[kind].etcdAlarm === alarm))
}

/**
 * Why etcd's `/health` fails, or '' if it passes. As in etcd, `exclude=ALARM` ignores an alarm, and `serializable=true`
 * needs no leader. kubeadm's liveness probe uses both, so that an outage does not restart the surviving nodes.
 */
export function unhealthyReason(conditions: readonly NodeCondition[], query: URLSearchParams): string {
  const alarm = alarmsOf(conditions).find((each) => !query.getAll('exclude').includes(each))
  if (alarm !== undefined) return `ALARM ${alarm}`
  if (query.get('serializable') === 'true') return ''
  const lacksLeader = conditions.some(({ kind }) => CONDITIONS[kind].fails === 'leader')
  if (lacksLeader) return 'RAFT NO LEADER'
  return conditions.some(({ kind }) => kind === 'stalled') ? 'STALLED' : ''
}
