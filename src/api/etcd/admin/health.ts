import { conditionsOf, type HealthView, type NodeCondition } from '../../../replica/health/conditions.ts'

/** The members of etcd's `AlarmType` enum. */
export type Alarm = 'NOSPACE' | 'CORRUPT'

const ALARMS: readonly (readonly [Alarm, readonly NodeCondition['kind'][]])[] = [
  ['NOSPACE', ['disk low', 'memory low']],
  ['CORRUPT', ['alarm']],
]

/** The node's conditions, as etcd's alarms. */
export function alarmsOf(view: HealthView): Alarm[] {
  const conditions = conditionsOf(view)
  return ALARMS.filter(([, kinds]) => conditions.some(({ kind }) => kinds.includes(kind))).map(
    ([alarm]) => alarm,
  )
}

/**
 * Why etcd's `/health` fails, or '' if it passes. As in etcd, `exclude=ALARM` ignores an alarm, and `serializable=true`
 * needs no leader. kubeadm's liveness probe uses both, so that an outage does not restart the surviving nodes.
 */
export function unhealthyReason(view: HealthView, query: URLSearchParams): string {
  const alarm = alarmsOf(view).find((each) => !query.getAll('exclude').includes(each))
  if (alarm !== undefined) return `ALARM ${alarm}`
  return view.leader === undefined && query.get('serializable') !== 'true' ? 'RAFT NO LEADER' : ''
}
