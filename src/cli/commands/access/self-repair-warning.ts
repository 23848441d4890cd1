import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeStatus } from '../../../client/admin/status.ts'
import { remedyOf } from '../../../health/conditions.ts'
import { warn } from '../../mistakes.ts'
import type { Call } from '../../with-client.ts'

/** The timeout for the nodes to apply the change, and the pause between attempts, in milliseconds. */
const MAX_WAIT_MS = 2000
const RETRY_MS = 50

/** Names the nodes that cannot repair themselves, now that access control is on. */
export async function warnOfLostSelfRepair(call: Call): Promise<void> {
  // The change has been made, so nothing here may fail the command.
  const nodes = await nodesAfterChange(call).catch(() => [])
  const ids = nodes.filter(({ conditions }) => conditions?.some(({ kind }) => kind === 'self-repair'))
  if (ids.length === 0) return
  const problem = `self-repair no longer works on ${ids.map(({ id }) => id).join(', ')}`
  await warn(call.invocation.context, `${problem}, because it now needs a login. ${remedyOf('self-repair')!}`)
}

/** A follower reports the condition only once it has applied the change. */
async function nodesAfterChange({ client }: Call): Promise<readonly NodeStatus[]> {
  const deadline = performance.now() + MAX_WAIT_MS
  let committed: number | undefined
  for (;;) {
    const { nodes } = await client.status({ timeoutMs: MAX_WAIT_MS })
    const index = (committed ??= Math.max(...nodes.map(({ commitIndex }) => commitIndex ?? 0)))
    // Only nodes with self-repair report `voters`.
    const isBehind = nodes.some(({ lastApplied, voters }) => voters && (lastApplied ?? index) < index)
    if (!isBehind || performance.now() >= deadline) return nodes
    await sleep(RETRY_MS)
  }
}
