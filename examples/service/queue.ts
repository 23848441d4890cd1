import type { BalsaClient, Entry, Lease } from 'balsa-client'

/**
 * Runs a job. It may run twice for the same job if a worker dies or is disconnected, but only one outcome is
 * recorded.
 */
export type Handler = (input: unknown, signal: AbortSignal) => Promise<unknown>

export type JobStatus =
  { state: 'pending' } | { state: 'done'; result: unknown } | { state: 'failed'; error: string }

/** A dead worker's job is reassigned after this time. */
const CLAIM_TTL_MS = 10_000
const OUTCOME_TTL_MS = 24 * 3_600_000

/** Every job has the key `status/ID`, plus `todo/ID` until it finishes and `claims/ID` while a worker holds it. */
export class JobQueue {
  readonly #store: BalsaClient

  constructor(store: BalsaClient) {
    this.#store = store
  }

  /** Adds a job unless its id already exists, so a caller that got no response can safely retry. */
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

  /**
   * Runs jobs one at a time. Rejects when it is stopped or loses its lease, which releases its job to other workers.
   */
  async work(handler: Handler, stop: AbortSignal): Promise<never> {
    await using lease = await this.#store.lease({ ttlMs: CLAIM_TTL_MS, signal: stop })
    const signal = AbortSignal.any([stop, lease.signal])
    for (;;) {
      const job = await this.#claimNext(lease, signal)
      const id = job.keyText
      let status: JobStatus
      try {
        status = { state: 'done', result: await handler(job.json(), signal) }
      } catch (error) {
        signal.throwIfAborted()
        // The message can hold a secret, and the job's user sees this.
        status = { state: 'failed', error: error instanceof Error ? error.name : 'Error' }
      }
      await this.#store.transaction({
        // A worker that was paused may have lost the job without knowing.
        if: [{ key: `claims/${id}`, leaseId: lease.id }],
        then: [
          { put: `status/${id}`, value: { json: status }, ttlMs: OUTCOME_TTL_MS },
          { delete: `todo/${id}` },
          { delete: `claims/${id}` },
        ],
      })
    }
  }

  async #claimNext(lease: Lease, signal: AbortSignal): Promise<Entry> {
    for (;;) {
      // The first unclaimed job is near the front, so small pages are enough.
      const jobs = this.#store.namespace('todo/').scan({ prefix: '' }, { signal, pageSize: 10 })
      for await (const job of jobs) {
        const { succeeded } = await this.#store.transaction({
          if: [
            { key: `todo/${job.keyText}`, modRevision: job.modRevision },
            { key: `claims/${job.keyText}`, exists: false },
          ],
          then: [{ put: `claims/${job.keyText}`, value: '', leaseId: lease.id }],
        })
        if (succeeded) return job
      }
      // Start at the revision after the scan, so that no new job or released claim is missed.
      const changes = this.#store.watch({ prefix: '' }, { fromRevision: jobs.revision! + 1, signal })
      for await (const { type, keyText } of changes)
        if (keyText.startsWith(type === 'put' ? 'todo/' : 'claims/')) break
    }
  }
}
