import { useEffect, useState } from 'preact/hooks'
import { type JobInfo, latestJobs } from '../../../coordination/job-record.ts'
import type { JobBatch } from '../../jobs/types.ts'
import type { Bytes } from '../../keys/types.ts'
import { call } from '../calls.ts'

const MAX_ROWS = 100

interface JobListing {
  readonly jobs: readonly JobInfo[]
  /** The number of jobs found, including those that are not listed. */
  readonly total: number
  readonly isComplete?: boolean
  /** True if a quota may keep failed and running jobs out of the list. */
  readonly lacksDetails?: boolean
  /** The remaining milliseconds of the jobs' leases, by id. */
  readonly leftMs?: Readonly<Record<string, number>>
  readonly error?: Error
}

const EMPTY: JobListing = Object.freeze({ jobs: [], total: 0 })

/**
 * Finds the latest jobs under a prefix. That reads every key's name there, so it does not poll.
 *
 * @param state empty for all jobs
 */
export function useJobs(prefix: Bytes, state: string): JobListing & { readonly reload: () => void } {
  const [listing, setListing] = useState(EMPTY)
  const [reloads, setReloads] = useState(0)
  useEffect(() => {
    const controller = new AbortController()
    const { signal } = controller
    let found = EMPTY
    const show = (changes: Partial<JobListing>): void => {
      found = { ...found, ...changes }
      if (!signal.aborted) setListing(found)
    }
    const search = async (): Promise<void> => {
      for (let from: Bytes | undefined = ''; from !== undefined;) {
        const batch: JobBatch = await call('jobs', { prefix, from }, signal)
        const matching = batch.jobs.filter((job) => state === '' || job.state === state)
        // A job that finishes during the search can be found twice.
        const byId = new Map([...found.jobs, ...matching].map((job) => [job.id, job]))
        const total = found.total + byId.size - found.jobs.length
        from = batch.next
        show({ jobs: latestJobs([...byId.values()], MAX_ROWS), total, isComplete: from === undefined })
      }
      const leases = found.jobs.flatMap(({ lease }) => lease ?? [])
      if (leases.length > 0) show({ leftMs: await call('leaseTimes', { leases }, signal) })
      // The list works without a leader, which the console reports elsewhere.
      const checked = await call('checkJobs', { prefix }, signal).catch(() => undefined)
      if (checked?.incomplete) show({ lacksDetails: true })
    }
    search().catch((error: Error) => show({ error }))
    return () => controller.abort()
  }, [prefix, state, reloads])
  return { ...listing, reload: () => setReloads((count) => count + 1) }
}
