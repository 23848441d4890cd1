import { inspect, types } from 'node:util'
import { timeOfDay, type Timer } from '../../common/clock.ts'
import { BalsaError, isRateLimited, ResourceExhaustedError } from '../../common/errors.ts'
import {
  detailsIn,
  detailsKey,
  failureNotes,
  type JobDetails,
  nextDetails,
} from '../../coordination/job-record.ts'
import type { CallOptions } from '../calls/arguments.ts'
import type { Lock } from '../locks/locks.ts'
import { keyGoneError } from '../locks/queue.ts'
import type { Reporter } from '../monitoring/reporter.ts'
import { abortedBy, isOutage, retryOutages } from '../calls/retry.ts'
import { pause, type Runtime } from '../network/runtime.ts'
import { isDone, isRecord, type JobClient, readDetails, storedJob } from './keys.ts'
import { type StoreDeps, transact } from '../locks/join.ts'
import type { KeyEntry } from '../../wire/types.ts'
import type { Branch, Holder } from '../../coordination/lock-transactions.ts'
import {
  detailsEntryIn,
  existingRecordIn,
  failureTransaction,
  type FinalDetails,
  heldIn,
  needsReserve,
  recordTransaction,
  refusesOnlyDetails,
  spareMsOf,
  startTransaction,
  type StoredJob,
} from '../../coordination/job-transactions.ts'
import { paced } from '../calls/pacing.ts'

/** The next caller waits while a failure is reported, for at most this many milliseconds. */
const REPORT_TIMEOUT_MS = 2000

const MIN_RENEWAL_INTERVAL_MS = 500

/** The pause between tries to record a job. In the background, it does not keep the process alive. */
const RECORD_PAUSE_MS = 250

export const DETAILS_REFUSED = 'running a job without details, because they were refused'

export interface AttemptDeps extends StoreDeps {
  readonly client: JobClient
  readonly runtime: Runtime
  readonly reporter: Reporter
  /** For each request that records the job. */
  readonly timeoutMs: number
}

type StoredDetails = Pick<KeyEntry, 'value' | 'modRevision'>

/** Writes the keys of a job for one attempt, by a caller that holds its locks. */
export class Attempt {
  readonly #deps: AttemptDeps
  readonly #id: string
  readonly #job: StoredJob
  readonly #locks: readonly Lock[]
  readonly #holders: readonly Holder[]
  /** The token that the task gets. */
  readonly #token: number
  /** The details as written at the start. Undefined if the job runs without them. */
  #stored: KeyEntry | undefined
  /** A time before the grant of their lease. */
  #storedAt = 0
  #startedAt = 0
  #endedAt: number | undefined

  /** @param locks the id's, and then the named one, if any */
  constructor(deps: AttemptDeps, id: string, rememberMs: number, locks: readonly Lock[]) {
    this.#deps = deps
    this.#id = id
    this.#job = storedJob(deps.namespace, id, rememberMs)
    this.#locks = locks
    this.#holders = locks.map((lock) => lock.holderIn(deps.namespace))
    this.#token = locks.at(-1)!.token
  }

  /** Replaces `start` if any details were written together with the locks' keys, in a request sent after `sentAt`. */
  adopt(stored: KeyEntry | undefined, sentAt: number): void {
    this.#stored = stored
    this.#storedAt = sentAt
    this.#startedAt = this.#deps.runtime.clock.now()
  }

  /**
   * Resolves to false if the job is done. Otherwise, writes its details, whose lease the record will share. A cluster
   * that is out of disk space refuses the job now, and not after it has run.
   *
   * @param hasDetails false to only check the record
   * @param known the present details, if the caller has seen them and no record while it held the locks
   */
  async start(signal: AbortSignal, hasDetails: boolean, known?: StoredDetails): Promise<boolean> {
    const { client, runtime } = this.#deps
    const start = async (): Promise<boolean> => {
      if (!hasDetails) return !(await isDone(client, this.#id, { signal }))
      if (known !== undefined && (await this.#replaceDetails(known, signal))) return true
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
  async #replaceDetails(previous: StoredDetails | undefined, signal: AbortSignal): Promise<boolean> {
    const { reporter, runtime } = this.#deps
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
    const { lease } = this.#holders[0]!
    // After an unknown outcome, the details may already be this attempt's.
    const details =
      earlier?.lock === lease.toString(16) ? earlier : newDetails(runtime, this.#token, lease, earlier)
    const transaction = startTransaction(this.#job, this.#holders, details, previous?.modRevision ?? 0)
    try {
      this.#storedAt = runtime.clock.now()
      const outcome = await transact(this.#deps, transaction, { signal })
      if (outcome.succeeded) this.#stored = detailsEntryIn(outcome)
      else for (const lock of this.#missingLocks(outcome)) lock.lose(keyGoneError(lock.key))
      return outcome.succeeded
    } catch (err) {
      if (!(err instanceof BalsaError && (refusesOnlyDetails(err) || needsReserve(err))))
        throw limitBehind(err) ?? err
      reporter.log('warn', { job: this.#id, err }, DETAILS_REFUSED)
      return true
    }
  }

  /** Keeps the details from expiring under a task that runs for longer than `rememberMs`. */
  keepDetails(): Timer {
    const { requests, runtime, timeoutMs } = this.#deps
    const lease = this.#stored?.lease
    if (!lease) return { cancel() {} }
    const intervalMs = Math.max(this.#job.rememberMs / 3, MIN_RENEWAL_INTERVAL_MS)
    const ignore = (): void => {}
    const renew = (): void => {
      if (!this.#locks[0]!.hasLease) return
      requests.queryLeases({ leases: [lease], renew: true, keys: false }, timeoutMs, ignore, ignore)
      timer = runtime.clock.after(intervalMs, renew)
    }
    let timer = runtime.clock.after(intervalMs, renew)
    return { cancel: () => timer.cancel() }
  }

  /** Notes in the details why the attempt did not finish the job. Never rejects: the caller needs the original error. */
  async reportFailure(message: string): Promise<void> {
    const { reporter } = this.#deps
    const details = this.#finalDetails('failed')
    if (details === undefined) return
    const write = (value: JobDetails): Promise<unknown> =>
      transact(this.#deps, failureTransaction(this.#job, this.#asFinal(value)), {
        timeoutMs: REPORT_TIMEOUT_MS,
      })
    try {
      const [full, brief] = failureNotes(details, message)
      await write(full).catch((refusal: BalsaError) => {
        if (refusal.reason !== 'QUOTA_EXCEEDED') throw refusal
        return write(brief)
      })
    } catch (err) {
      reporter.log('warn', { job: this.#id, err }, 'could not note the failure of a job')
    }
  }

  /**
   * Records success. Even if a lock is lost by now, the record keeps later callers from running the task yet again.
   * Waits out an outage for as long as the id's lock is held, and the lease limit for one timeout.
   *
   * @param problem listed as the job's last failure
   * @returns why the locks may not have been held throughout, or undefined if they were
   */
  async record(problem?: string): Promise<BalsaError | undefined> {
    const { runtime, timeoutMs } = this.#deps
    const finishedAt = runtime.clock.now()
    let details = this.#finalDetails('done')
    if (details !== undefined && problem !== undefined) [details] = failureNotes(details, problem)
    let leaseId = this.#stored?.lease
    const hasSpareTime =
      leaseId !== undefined && finishedAt - this.#storedAt < spareMsOf(this.#job.rememberMs)
    for (let isFresh = hasSpareTime; ; isFresh = false) {
      try {
        // A very short lease may expire on the way, so each retry gets a longer one.
        if (!isFresh) leaseId = await this.#freshLease(leaseId, Math.floor(runtime.clock.now() - finishedAt))
        return await this.#writeRecord(leaseId, details, { timeoutMs })
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        const refusal = error.cause instanceof BalsaError && error.outcomeUnknown ? error.cause : error
        if (refusal.reason === 'LEASE_NOT_FOUND') leaseId = undefined
        else if (details !== undefined && (refusesOnlyDetails(refusal) || needsReserve(refusal)))
          details = undefined
        else if (refusal.diagnosis === 'TOO_MANY_LEASES' && runtime.clock.now() < finishedAt + timeoutMs)
          await pause(runtime, RECORD_PAUSE_MS)
        else if (!isOutage(error) || !this.#locks[0]!.hasLease) throw error
      }
    }
  }

  /**
   * Keeps trying after `record` has failed in an outage, until the client is closed or the record would have expired. A
   * new leader restarts the TTLs of the locks, so they hold off the next caller unless they are revoked first.
   */
  recordLater(): void {
    const { reporter, runtime } = this.#deps
    const retry = async (): Promise<void> => {
      while (runtime.clock.now() < this.#endedAt! + this.#job.rememberMs) {
        await new Promise<void>((resolve) => runtime.clock.after(RECORD_PAUSE_MS, resolve))
        try {
          await this.record()
          return reporter.log('info', { job: this.#id }, 'recorded a job after an outage')
        } catch (err) {
          if (!isOutage(err)) return reporter.log('warn', { job: this.#id, err }, 'gave up recording a job')
        }
      }
    }
    const retrying = retry()
    for (const lock of this.#locks) lock.keepUntil(retrying)
  }

  /** Renews a lease, or grants one if there is none. It replaces the lock's, so it may use all of the cluster's reserve. */
  async #freshLease(leaseId: bigint | undefined, extraMs: number): Promise<bigint | undefined> {
    const { requests, timeoutMs } = this.#deps
    if (this.#job.rememberMs === Infinity) return undefined
    return new Promise((resolve, reject) => {
      if (leaseId === undefined) {
        const ttlMs = Math.min(this.#job.rememberMs + extraMs, Number.MAX_SAFE_INTEGER)
        requests.write(
          { type: 'grantLease', lease: 0n, ttlMs, reserve: 'lock' },
          paced({ timeoutMs }),
          ({ lease }) => resolve(lease),
          reject,
        )
      } else {
        const query = { leases: [leaseId], renew: true, keys: false }
        requests.queryLeases(
          query,
          timeoutMs,
          ([lease]) => resolve(lease?.ttlMs ? leaseId : this.#freshLease(undefined, extraMs)),
          reject,
        )
      }
    })
  }

  async #writeRecord(
    leaseId: bigint | undefined,
    details: JobDetails | undefined,
    call: CallOptions,
  ): Promise<BalsaError | undefined> {
    const transaction = recordTransaction(
      this.#job,
      this.#holders,
      leaseId,
      details && this.#asFinal(details),
    )
    const outcome = await transact(this.#deps, transaction, call)
    // Throws if the application has taken the key in the meantime.
    isRecord(this.#id, existingRecordIn(outcome))
    const lost = this.#missingLocks(outcome).find((lock) => !lock.wasReleased)
    if (lost !== undefined) return lost.loss ?? keyGoneError(lost.key)
    if (outcome.succeeded) for (const lock of this.#locks) lock.markVacated()
    return undefined
  }

  #missingLocks(outcome: Branch): Lock[] {
    const isHeld = heldIn(this.#holders, outcome)
    return this.#locks.filter((_, i) => !isHeld[i])
  }

  #asFinal(details: JobDetails): FinalDetails {
    return { details, startRevision: this.#stored!.modRevision }
  }

  #finalDetails(state: JobDetails['state']): JobDetails | undefined {
    this.#endedAt ??= this.#deps.runtime.clock.now()
    const durationMs = Math.round(this.#endedAt - this.#startedAt)
    return this.#stored && { ...detailsIn(this.#stored.value)!, token: this.#token, state, durationMs }
  }
}

/** Describes a task's error. Its message can hold a secret, such as the command line of a program that failed. */
export function failureText(error: unknown, hasMessage: boolean): string {
  if (!(error instanceof Error || types.isNativeError(error)))
    return hasMessage ? inspect(error) : `a thrown ${typeof error}`
  const { message, code, name } = error as Error & { readonly code?: unknown }
  // Node's error for a refused connection has no message if the host has several addresses.
  if (hasMessage && message) return `${message}`
  return typeof code === 'string' || typeof code === 'number' ? `${name} (${code})` : `${name}`
}

/** The details of an attempt that starts now, and holds the id's lock with `lease`. */
export function newDetails(
  { clock, process }: Runtime,
  token: number,
  lease: bigint,
  earlier: JobDetails | undefined,
): JobDetails {
  const start = { ...(process?.() ?? { host: '', pid: 0 }), startedAtMs: Math.round(timeOfDay(clock)) }
  return nextDetails(start, token, lease, earlier)
}

/** The refusal that a write got until its timeout. That is no outage to wait out. */
export function limitBehind(error: unknown): BalsaError | undefined {
  const { cause } = error as Error
  return cause instanceof ResourceExhaustedError && !isRateLimited(cause) ? cause : undefined
}
