import { setTimeout as sleep } from 'node:timers/promises'
import { type BalsaClient, BalsaError } from '../../src/index.ts'

const PAUSE_MS = 400

/** Enqueues jobs until the signal is aborted. Resolves to those that were definitely enqueued. */
export async function putJobs(client: BalsaClient, signal: AbortSignal): Promise<string[]> {
  const jobs: string[] = []
  for (let number = 1; !signal.aborted; number++) {
    try {
      await client.put(`jobs/todo/${number}`, `${number}`)
      jobs.push(`${number}`)
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
    }
    await sleep(PAUSE_MS)
  }
  return jobs
}
