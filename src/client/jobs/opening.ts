import { BalsaError } from '../../common/errors.ts'
import { TOKEN_IS_REVISION } from '../../coordination/job-record.ts'
import {
  claimStageIn,
  claimTransaction,
  detailsEntryIn,
  JOB_LOCK_VALUE,
} from '../../coordination/job-transactions.ts'
import { PREVIEW_RESPONSE_BYTES } from '../../coordination/lock-transactions.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { anyOf } from '../calls/abort-signals.ts'
import type { CallOptions } from '../calls/arguments.ts'
import { discard, grantAndTransact, newWaiter, type Place, placeOf } from '../locks/join.ts'
import type { QueueDeps } from '../locks/queue.ts'
import { DETAILS_REFUSED, limitBehind, newDetails } from './attempt.ts'
import { isDone, type JobClient, namesDetails, storedJob } from './keys.ts'

export interface OpeningOptions extends CallOptions {
  readonly lock?: string | undefined
  readonly details: boolean
  readonly rememberMs: number
  readonly ttlMs: number
  readonly stopSignal?: AbortSignal | undefined
}

/** The progress that a caller has made with its first write. */
export interface Opening {
  /** In the id's queue, and then in the named lock's, as far as it has joined them. */
  readonly places: readonly Place[]
  /** True if it holds all locks, and may run the task. */
  readonly hasStarted?: boolean
  /** The details of its own attempt, if it has started with any. */
  readonly details?: KeyEntry | undefined
  /** The details of an earlier attempt, if it found them while it held all locks. */
  readonly previous?: KeyEntry | undefined
}

export const NO_PROGRESS: Opening = Object.freeze({ places: [] })

/** Tries to claim a job. Resolves to undefined if it is to be skipped, which is the common case and only reads. */
export async function openJob(
  client: JobClient,
  deps: QueueDeps,
  id: string,
  options: OpeningOptions,
): Promise<Opening | undefined> {
  const ended = new AbortController()
  const signal = anyOf(options.signal, options.stopSignal, ended.signal)
  const call = { signal, timeoutMs: options.timeoutMs, failFast: options.failFast }
  try {
    if ((await isDone(client, id, call)) || (await namesDetails(client, id, call))) return undefined
    return await claim(deps, id, { ...options, signal })
  } finally {
    ended.abort()
  }
}

async function claim(deps: QueueDeps, id: string, options: OpeningOptions): Promise<Opening> {
  const { lock, rememberMs, ttlMs, signal, timeoutMs } = options
  const requests = [{ name: id, value: JOB_LOCK_VALUE, permits: 1 }]
  if (lock !== undefined) requests.push({ name: lock, value: '', permits: 1 })
  const waiters = requests.map((request) => newWaiter(deps, request))
  const details = options.details
    ? newDetails(deps.runtime, TOKEN_IS_REVISION, waiters[0]!.lease, undefined)
    : undefined
  const transaction = claimTransaction(storedJob(deps.namespace, id, rememberMs), waiters, details)
  try {
    const terms = { ttlMs, signal, timeoutMs }
    const { leases, outcome } = await grantAndTransact(
      deps,
      waiters,
      transaction,
      terms,
      PREVIEW_RESPONSE_BYTES,
    )
    const stage = claimStageIn(waiters[0]!, outcome)
    if (stage !== 'started') discard(leases.splice(stage === 'declined' ? 0 : 1))
    const places = leases.map((lease, i) => placeOf(requests[i]!, lease, outcome, stage !== 'queued'))
    const entry = detailsEntryIn(outcome)
    if (stage === 'started') return { places, hasStarted: true, details: entry }
    return { places, previous: stage === 'admitted' && lock === undefined ? entry : undefined }
  } catch (error) {
    if (!(error instanceof BalsaError)) throw error
    const limit = limitBehind(error)
    if (limit !== undefined) throw limit
    if (options.details && error.reason === 'QUOTA_EXCEEDED') {
      const opening = await claim(deps, id, { ...options, details: false })
      if (opening.hasStarted) deps.reporter.log('warn', { job: id, err: error }, DETAILS_REFUSED)
      return opening
    }
    // Separate steps wait out an outage, and show whether a refusal concerns only the details.
    return NO_PROGRESS
  }
}
