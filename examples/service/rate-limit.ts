import type { BalsaClient } from 'balsa-client'

const WINDOW_MS = 60_000

/** True at most `limit` times for a user in each minute of the clock, in all copies of the service together. */
export async function isAllowed(counters: BalsaClient, user: string, limit: number): Promise<boolean> {
  let allowed = false
  await counters.update(
    `${user}/${Math.floor(Date.now() / WINDOW_MS)}`,
    (counter) => {
      const used = counter?.json<number>() ?? 0
      allowed = used < limit
      // A refusal writes nothing, so a flood of requests costs only reads.
      return allowed ? { json: used + 1 } : undefined
    },
    { ttlMs: WINDOW_MS },
  )
  return allowed
}
