import { setTimeout as sleep } from 'node:timers/promises'

const POLL_MS = 250

/**
 * Sums `balsa_resent_writes_total` over all nodes until the signal aborts. It is a lower bound, because a node that is
 * killed loses what it counted since the last poll.
 */
export async function countResends(endpoints: readonly string[], signal: AbortSignal): Promise<number> {
  let total = 0
  const follow = async (endpoint: string): Promise<void> => {
    for (let last = 0; !signal.aborted; await sleep(POLL_MS)) {
      const metrics = await fetch(`http://${endpoint}/metrics`, { signal })
        .then((response) => response.text())
        .catch(() => '') // the node is down
      const count = Number(/^balsa_resent_writes_total\S* (\d+)/m.exec(metrics)?.[1] ?? last)
      total += count < last ? count : count - last
      last = count
    }
  }
  await Promise.all(endpoints.map(follow))
  return total
}
