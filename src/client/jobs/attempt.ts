import { inspect } from 'node:util'
import { timeOfDay, type Timer } from '../../clock.ts'
import { BalsaError, isRateLimited, ResourceExhaustedError } from '../../errors.ts'
import { detailsIn, detailsKey, type JobDetails, lastFailureOf, recordKey } from '../../wire/job-record.ts'
import type { CallOptions } from '../arguments.ts'
import type { Lock } from '../locks.ts'
import { keyGoneError } from '../queue.ts'
import type { Reporter } from '../monitoring/reporter.ts'
import type { Requests } from '../requests.ts'
import type { Entry } from '../results.ts'
import { abortedBy, isOutage, retryOutages } from '../retry.ts'
import type { Runtime } from '../runtime.ts'
import type { If, Operation, ResultsByKind } from '../transaction.ts'
import { isDone, isRecord, type JobClient, readDetails } from './keys.ts'

/** Of a failure's message, this many characters are kept. */
const MAX_MESSAGE_LENGTH = 200

/** The next caller waits while a failure is reported, for at most this many milliseconds. */
const REPORT_TIMEOUT_MS = 2000

const MIN_RENEWAL_INTERVAL_MS = 500

export interface AttemptDeps {
  readonly client: JobClient
  readonly requests: Requests
  readonly runtime: Runtime
  readonly reporter: Reporter
  /** For each request that records the job. */
  readonly timeoutMs: number
}

/** Writes the keys of a job for one attempt, by a caller that holds its locks. */
export class Attempt {
  readonly #deps: AttemptDeps
  readonly #id: string
  readonly #rememberMs: number
  readonly #locks: readonly Lock[]
  /** The lock that the task gets. */
  readonly #lock: Lock
  /** The details as written at the start. Undefined if the job runs without them. */
  #stored: Entry | undefined
  #startedAt = 0

  /** @param locks the id's, and then the named one, if any */
  constructor(deps: AttemptDeps, id: string, rememberMs: number, locks: readonly Lock[]) {
    this.#deps = deps
    this.#id = id
    this.#rememberMs = rememberMs
    this.#locks = locks
    this.#lock = locks.at(-1)!
  }

  /**
   * Resolves to false if the job is done. Otherwise, writes its details. The record will share their lease, so a cluster
   * that is out of leases, disk space or memory refuses the job now, and not after it has run.
   */
  async start(signal: AbortSignal): Promise<boolean> {
    const { client, runtime } = this.#deps
    const start = async (): Promise<boolean> => {
      for (;;) {
        const [done, previous] = await Promise.all([
          isDone(client, this.#id, { signal }),
          readDetails(client, this.#id, { signal }),
        ])
        if (done) return false
        if (await this.#replaceDetails(previous, signal)) return true
      }
    }
    const mayRun = await retryOutages(start, signal)
    // A lock may have been lost in the frame that brought the last response.
    if (mayRun && signal.aborted) throw abortedBy(signal)
    this.#startedAt = runtime.clock.now()
    return mayRun
  }

  /** Resolves to false if a key has changed since it was read. */
  async #replaceDetails(previous: Entry | undefined, signal: AbortSignal): Promise<boolean> {
    const { client, reporter } = this.#deps
    const key = detailsKey(this.#id)
    const earlier = previous && detailsIn(previous.value)
    if (previous !== undefined && earlier === undefined) {
      reporter.log(
        'warn',
        { job: this.#id, key },
        'running a job without details, because their key has other data',
      )
      return true
    }
    const conditions = [
      ...this.#locks.flatMap(whileHeld),
      { key: recordKey(this.#id), exists: false },
      { key, modRevision: previous?.modRevision ?? 0 },
    ]
    // After an unknown outcome, the details may already be this attempt's.
    const details = earlier?.lock === this.#lockLease ? earlier : this.#detailsAfter(earlier)
    try {
      const then = [this.#putExpiring(details), { get: key }]
      const { succeeded, results } = await client.transaction(
        { if: conditions, then, else: this.#getLocks() },
        { signal },
      )
      const entries = entriesOf(results)
      if (succeeded) this.#stored = entries[1]
      else this.#checkLocks(entries)
      return succeeded
    } catch (err) {
      if (!refusesOnlyDetails(err)) throw limitBehind(err) ?? err
      reporter.log('warn', { job: this.#id, err }, 'running a job without details, because they were refused')
      return true
    }
  }

  #detailsAfter(earlier: JobDetails | undefined): JobDetails {
    const { clock, process } = this.#deps.runtime
    // If it is done but has no record, the job was forgotten.
    const unfinished = earlier?.state === 'done' ? undefined : earlier
    return {
      state: 'running',
      token: this.#lock.token,
      lock: this.#lockLease,
      attempts: (unfinished?.attempts ?? 0) + 1,
      ...(process?.() ?? { host: '', pid: 0 }),
      startedAtMs: Math.round(timeOfDay(clock)),
      lastFailure: unfinished && lastFailureOf(unfinished),
    }
  }

  /** Keeps the details from expiring under a task that runs for longer than `rememberMs`. */
  keepDetails(): Timer {
    const { requests, runtime, timeoutMs } = this.#deps
    const lease = this.#stored?.lease
    if (lease === undefined) return { cancel() {} }
    const intervalMs = Math.max(this.#rememberMs / 3, MIN_RENEWAL_INTERVAL_MS)
    const ignore = (): void => {}
    const renew = (): void => {
      if (!this.#locks[0]!.hasLease) return
      requests.queryLeases({ leases: [BigInt(lease)], renew: true, keys: false }, timeoutMs, ignore, ignore)
      timer = runtime.clock.after(intervalMs, renew)
    }
    let timer = runtime.clock.after(intervalMs, renew)
    return { cancel: () => timer.cancel() }
  }

  /** Notes in the details why the attempt did not finish the job. Never rejects: the caller needs the original error. */
  async reportFailure(error: unknown): Promise<void> {
    const { client, reporter } = this.#deps
    const details = this.#finalDetails('failed')
    if (details === undefined) return
    const write = (value: JobDetails): Promise<unknown> =>
      client.transaction(
        { if: this.#whileOwnDetails(), then: [this.#putExpiring(value)] },
        { timeoutMs: REPORT_TIMEOUT_MS },
      )
    try {
      const text = failureText(error)
      const { host, startedAtMs } = details
      const lastFailure = { message: text.slice(0, MAX_MESSAGE_LENGTH), host, startedAtMs }
      await write({ ...details, lastFailure }).catch((refusal: BalsaError) => {
        if (refusal.reason !== 'QUOTA_EXCEEDED') throw refusal
        // This is shorter than what it replaces. Left as running, the attempt would be listed as having died.
        return write({ ...details, durationMs: undefined, lastFailure: undefined })
      })
    } catch (err) {
      reporter.log('warn', { job: this.#id, err }, 'could not note the failure of a job')
    }
  }

  /**
   * Records success. Even if a lock is lost by now, the record keeps later callers from running the task yet again.
   * Waits out an outage for as long as the id's lock is held.
   *
   * @returns why the locks may not have been held throughout, or undefined if they were
   */
  async record(): Promise<BalsaError | undefined> {
    const { runtime, timeoutMs } = this.#deps
    const finishedAt = runtime.clock.now()
    let details = this.#finalDetails('done')
    let leaseId = this.#stored?.lease
    for (;;) {
      try {
        // A very short lease may expire on the way, so each retry gets a longer one.
        leaseId = await this.#freshLease(leaseId, Math.floor(runtime.clock.now() - finishedAt))
        return await this.#writeRecord(leaseId, details, { timeoutMs })
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        const refusal = error.cause instanceof BalsaError && error.outcomeUnknown ? error.cause : error
        if (refusal.reason === 'LEASE_NOT_FOUND') leaseId = undefined
        else if (details !== undefined && refusesOnlyDetails(refusal)) details = undefined
        else if (!isOutage(error) || !this.#locks[0]!.hasLease) throw error
      }
    }
  }

  /** Renews a lease, or grants one if there is none. Like a lock's, it can then come from the cluster's reserve. */
  async #freshLease(leaseId: string | undefined, extraMs: number): Promise<string | undefined> {
    const { requests, timeoutMs } = this.#deps
    if (this.#rememberMs === Infinity) return undefined
    return new Promise((resolve, reject) => {
      if (leaseId === undefined) {
        const ttlMs = Math.min(this.#rememberMs + extraMs, Number.MAX_SAFE_INTEGER)
        requests.write(
          { type: 'grantLease', lease: 0n, ttlMs },
          { timeoutMs },
          ({ lease }) => resolve(`${lease}`),
          reject,
        )
      } else {
        const query = { leases: [BigInt(leaseId)], renew: true, keys: false }
        requests.queryLeases(
          query,
          timeoutMs,
          ([lease]) => resolve(lease?.ttlMs ? leaseId : this.#freshLease(undefined, extraMs)),
          reject,
        )
      }
    })
  }

  /** The record replaces the key of the id's lock, which is at least as large, so no quota can refuse it. */
  async #writeRecord(
    leaseId: string | undefined,
    details: JobDetails | undefined,
    call: CallOptions,
  ): Promise<BalsaError | undefined> {
    const key = recordKey(this.#id)
    const idLock = this.#locks[0]!
    const reads = [{ get: key }, ...this.#getLocks()]
    const writes: Operation[] = [
      { put: key, value: `${this.#lock.token}`, leaseId },
      { transaction: { if: whileHeld(idLock), then: [{ delete: idLock.key }] } },
    ]
    if (details !== undefined) {
      const then = [{ put: detailsKey(this.#id), value: { json: details }, leaseId }]
      writes.push({ transaction: { if: this.#whileOwnDetails(), then } })
    }
    const body = { if: [{ key, exists: false }], then: [...reads, ...writes], else: reads }
    const [existing, ...lockEntries] = entriesOf((await this.#deps.client.transaction(body, call)).results)
    // Throws if the application has taken the key in the meantime.
    isRecord(this.#id, existing)
    const lost = this.#locks.find((lock, i) => !lock.wasReleased && !lock.isHeldIn(lockEntries[i]))
    return lost && (lost.loss ?? keyGoneError(lost.key))
  }

  get #lockLease(): string {
    return BigInt(this.#locks[0]!.leaseId).toString(16)
  }

  #getLocks(): Operation[] {
    return this.#locks.map(({ key }) => ({ get: key }))
  }

  #checkLocks(entries: readonly (Entry | undefined)[]): void {
    for (const [i, lock] of this.#locks.entries())
      if (!lock.isHeldIn(entries[i])) lock.lose(keyGoneError(lock.key))
  }

  #putExpiring(details: JobDetails): Operation {
    const ttlMs = this.#rememberMs === Infinity ? undefined : this.#rememberMs
    return { put: detailsKey(this.#id), value: { json: details }, ttlMs }
  }

  /** Holds unless another attempt has started, even if the details have expired. */
  #whileOwnDetails(): If[] {
    return [{ key: detailsKey(this.#id), modRevision: this.#stored!.modRevision + 1, is: '<' }]
  }

  #finalDetails(state: JobDetails['state']): JobDetails | undefined {
    const durationMs = Math.round(this.#deps.runtime.clock.now() - this.#startedAt)
    return this.#stored && { ...detailsIn(this.#stored.value)!, state, durationMs }
  }
}

function failureText(error: unknown): string {
  if (!(error instanceof Error)) return inspect(error)
  // Node's error for a refused connection has no message if the host has several addresses.
  const { message, code, name } = error as NodeJS.ErrnoException
  return `${message || (code ?? name)}`
}

function whileHeld({ key, token, leaseId }: Lock): If[] {
  return [
    { key, createRevision: token },
    { key, leaseId },
  ]
}

/** The entry of each `get` among the results of a transaction. */
function entriesOf(results: readonly object[]): (Entry | undefined)[] {
  return results.map((result: ResultsByKind['get']) => result.entry)
}

/**
 * True if a write may succeed without the details. They need room and permission of their own, a larger value than the
 * record, and feature level 6.
 */
function refusesOnlyDetails(error: unknown): boolean {
  if (!(error instanceof BalsaError)) return false
  const { code, reason, diagnosis } = error
  if (code === 'PERMISSION_DENIED') return reason !== 'READ_ONLY'
  return (
    code === 'INVALID_ARGUMENT' ||
    reason === 'QUOTA_EXCEEDED' ||
    reason === 'FEATURE_LEVEL_HELD' ||
    diagnosis === 'OLDER_RELEASE'
  )
}

/** The refusal that a write got until its timeout, as at the lease limit. That is no outage to wait out. */
function limitBehind(error: unknown): BalsaError | undefined {
  const { cause } = error as Error
  return cause instanceof ResourceExhaustedError && !isRateLimited(cause) ? cause : undefined
}
