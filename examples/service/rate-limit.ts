import type { BalsaClient } from 'balsa-client'

const WINDOW_MS = 60_000

/** Returns true at most `limit` times per user per clock minute, across all instances of the service. */
export async function isAllowed(counters: BalsaClient, user: string, limit: number): Promise<boolean> {
  let allowed = false
  await counters.update(
    `${user}/${Math.floor(Date.now() / WINDOW_MS)}`,
    (counter) => {
      const used = counter?.json<number>() ?? 0
      allowed = used < limit
      // A rejected request writes nothing, so a flood of requests costs only reads.
      return allowed ? { json: used + 1 } : undefined
    },
    { ttlMs: WINDOW_MS },
  )
  return allowed
}
