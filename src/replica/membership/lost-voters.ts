import type { Logger } from 'pino'
import type { Clock } from '../../common/clock.ts'
import type { NodeConfig } from '../../config/config.ts'
import type { NodeId } from '../../raft/types.ts'
import { memberChange } from '../../wire/admin/members.ts'
import type { MemberChanges } from './member-changes.ts'
import { type LeaderSource, whileLeader } from '../while-leader.ts'

/**
 * While this node is the leader, removes voters that have been disconnected for `removeAfterMs`, as long as more than
 * `voters` remain. A dead voter raises the majority without contributing to it. Each leader counts from its own
 * election, so the wait can only get longer.
 */
export function removeLostVoters(
  replica: LeaderSource & { readonly memberChanges: MemberChanges },
  { electionMs, removeAfterMs, voters }: Pick<NodeConfig, 'electionMs' | 'removeAfterMs' | 'voters'>,
  { clock, logger }: { readonly clock: Clock; readonly logger: Pick<Logger, 'warn'> },
): void {
  if (voters === 0) return
  const { memberChanges } = replica
  const watchVoters = (signal: AbortSignal): void => {
    let missingSince = new Map<NodeId, number>()
    const check = async (): Promise<void> => {
      const now = clock.now()
      const missing = memberChanges.list().filter(({ voter, connected }) => voter && !connected)
      missingSince = new Map(missing.map(({ id }) => [id, missingSince.get(id) ?? now]))
      const [id] = [...missingSince].find(([, since]) => now - since >= removeAfterMs) ?? []
      if (id === undefined) return
      const request = { changes: [memberChange('remove', id)], force: false }
      if ((await memberChanges.change(request, voters)) === undefined)
        logger.warn({ id, removeAfterMs }, `removed ${id} from the cluster, because it has been unreachable`)
    }
    let timer = clock.after(electionMs, function run() {
      void check().then(() => {
        if (!signal.aborted) timer = clock.after(electionMs, run)
      })
    })
    signal.addEventListener('abort', () => timer.cancel())
  }
  whileLeader(replica, () => true, watchVoters)
}
