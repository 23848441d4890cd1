import type { BalsaClient, Entry, Lease } from 'balsa-client'

/** Does a job. It may run twice for one job, if a worker dies or loses the cluster. Only one outcome is recorded. */
export type Handler = (input: unknown, signal: AbortSignal) => Promise<unknown>

export type JobStatus =
  { state: 'pending' } | { state: 'done'; result: unknown } | { state: 'failed'; error: string }

/** The job of a dead worker goes to another one after this time. */
const CLAIM_MS = 10_000
const KEEP_OUTCOME_MS = 24 * 3_600_000

/** A job has `status/ID`, until it is finished also `todo/ID`, and while a worker has it `claims/ID`. */
export class JobQueue {
  readonly #store: BalsaClient

  constructor(store: BalsaClient) {
    this.#store = store
  }

  /** Adds a job unless its id is known, so a caller who got no answer can ask again. */
  async add(id: string, input: unknown): Promise<void> {
    await this.#store.transaction({
      if: [{ key: `status/${id}`, exists: false }],
      then: [
        { put: `status/${id}`, value: { json: { state: 'pending' } } },
        { put: `todo/${id}`, value: { json: input } },
      ],
    })
  }

  async status(id: string): Promise<JobStatus | undefined> {
    return (await this.#store.get(`status/${id}`))?.json<JobStatus>()
  }

  /** Does one job after the other. Rejects when it is stopped or loses the cluster, which frees its job for others. */
  async work(handler: Handler, stop: AbortSignal): Promise<never> {
    await using lease = await this.#store.lease({ ttlMs: CLAIM_MS, signal: stop })
    const signal = AbortSignal.any([stop, lease.signal])
    for (;;) {
      const job = await this.#claimNext(lease, signal)
      const id = job.keyText
      let status: JobStatus
      try {
        status = { state: 'done', result: await handler(job.json(), signal) }
      } catch (error) {
        signal.throwIfAborted()
        status = { state: 'failed', error: String(error) }
      }
      await this.#store.transaction({
        // A worker that was paused may have lost the job without knowing.
        if: [{ key: `claims/${id}`, leaseId: lease.id }],
        then: [
          { put: `status/${id}`, value: { json: status }, ttlMs: KEEP_OUTCOME_MS },
          { delete: `todo/${id}` },
          { delete: `claims/${id}` },
        ],
      })
    }
  }

  async #claimNext(lease: Lease, signal: AbortSignal): Promise<Entry> {
    for (;;) {
      const jobs = this.#store.namespace('todo/').scan({ prefix: '' }, { signal })
      for await (const job of jobs) {
        const { succeeded } = await this.#store.transaction({
          if: [
            { key: `todo/${job.keyText}`, exists: true },
            { key: `claims/${job.keyText}`, exists: false },
          ],
          then: [{ put: `claims/${job.keyText}`, value: '', leaseId: lease.id }],
        })
        if (succeeded) return job
      }
      // Starts right after the scan, so that no new job and no ended claim is missed.
      const changes = this.#store.watch({ prefix: '' }, { fromRevision: jobs.revision! + 1, signal })
      for await (const { type, keyText } of changes)
        if (keyText.startsWith(type === 'put' ? 'todo/' : 'claims/')) break
    }
  }
}
