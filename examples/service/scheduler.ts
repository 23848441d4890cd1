import { setTimeout as sleep } from 'node:timers/promises'
import type { JobQueue } from './queue.ts'

export interface Schedule {
  readonly name: string
  /** At most one day, which is how long the queue remembers a finished job. */
  readonly everyMs: number
  readonly input: unknown
}

/**
 * Adds one job per period. Every instance of the service does this, with no need for a leader: they all choose the
 * same id, which the queue accepts only once. A period is skipped if no instance can reach the cluster.
 */
export async function runSchedule(
  queue: JobQueue,
  { name, everyMs, input }: Schedule,
  signal: AbortSignal,
): Promise<never> {
  for (;;) {
    const period = Math.floor(Date.now() / everyMs)
    await queue.add(`${name}@${period}`, input)
    await sleep(Math.max(0, (period + 1) * everyMs - Date.now()), undefined, { signal })
  }
}
