import type { TimeBounds } from '../../common/clock-witness.ts'
import type { StateMachine } from '../../kv/types.ts'
import { MAX_TOKEN_TTL_MS } from '../../wire/access/token.ts'

/**
 * Chooses the time for a change of the token table. When it is applied, that time drops whatever has expired by then,
 * and starts the last 30 days of the keys that it retires. So it is the latest time that it may be, but short of any
 * expiry that is not certain yet, by this node's clock and by the majority's.
 */
export function timeOfChange(
  action: string,
  machine: Pick<StateMachine, 'accessControl' | 'readTimes' | 'revision'>,
  bounds: TimeBounds,
): number {
  const {
    keys = [],
    revocations = [],
    acceptsOld = false,
    oldUntilMs = 0,
  } = machine.accessControl.table.tokens ?? {}
  const expiries = [
    ...keys.flatMap(({ retiredAtMs }) => (retiredAtMs === 0 ? [] : retiredAtMs + MAX_TOKEN_TTL_MS)),
    ...(action === 'revokeToken' ? revocations.map(({ keepUntilMs }) => keepUntilMs) : []),
  ]
  const uncertain = expiries.filter((ms) => ms > bounds.earliestMs || ms > bounds.majorityMs)
  // Tokens of the old kind can be forged from a backup, so their end waits only for the current readings.
  if (acceptsOld && oldUntilMs > Math.min(bounds.nowMs, bounds.majorityMs)) uncertain.push(oldUntilMs)
  // Without peers, only the store can contradict a clock that has been behind since the node started.
  const [lastWrite] = bounds.state === 'new' ? machine.readTimes({ revisions: [machine.revision] }).spans : []
  const latestMs = Math.max(bounds.latestMs, bounds.majorityMs, lastWrite?.earliestMs ?? 0)
  return Math.floor(Math.min(latestMs, ...uncertain.map((ms) => ms - 1)))
}
