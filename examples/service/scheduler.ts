import { setTimeout as sleep } from 'node:timers/promises'
import type { JobQueue } from './queue.ts'

export interface Schedule {
  readonly name: string
  /** At most a day, for which the queue remembers a finished job. */
  readonly everyMs: number
  readonly input: unknown
}

/**
 * Adds one job in each period. All copies of the service do that, and need no leader: they choose the same id, which the queue
 * takes once. A period in which no copy reaches the cluster is skipped.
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
