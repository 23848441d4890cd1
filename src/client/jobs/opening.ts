import { BalsaError } from '../../errors.ts'
import { TOKEN_IS_REVISION } from '../../wire/job-record.ts'
import {
  claimStageIn,
  claimTransaction,
  detailsEntryIn,
  JOB_LOCK_VALUE,
} from '../../wire/job-transactions.ts'
import { PREVIEW_RESPONSE_BYTES } from '../../wire/lock-transactions.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { anyOf } from '../abort-signals.ts'
import type { CallOptions } from '../arguments.ts'
import { discard, grantAndTransact, type JoinDeps, newWaiter, type Place, placeOf } from '../join.ts'
import { limitBehind, newDetails } from './attempt.ts'
import { isDone, type JobClient, storedJob } from './keys.ts'

interface OpeningOptions extends CallOptions {
  readonly lock?: string | undefined
  readonly rememberMs: number
  readonly ttlMs: number
  readonly stopSignal?: AbortSignal | undefined
}

/** The progress that a caller has made in its first round trip. */
export interface Opening {
  /** In the id's queue, and then in the named lock's, as far as it has joined them. */
  readonly places: readonly Place[]
  /** The details of its own attempt, if it has started one. */
  readonly started?: KeyEntry | undefined
  /** The details of an earlier attempt, if it found them while it held all locks. */
  readonly previous?: KeyEntry | undefined
}

export const NO_PROGRESS: Opening = Object.freeze({ places: [] })

/**
 * Reads a job's record, and tries to claim the job at the same time. Resolves to undefined if it is done. That depends
 * only on the read, so it also works where writes are refused or delayed.
 */
export async function openJob(
  client: JobClient,
  deps: JoinDeps,
  id: string,
  options: OpeningOptions,
): Promise<Opening | undefined> {
  const ended = new AbortController()
  const signal = anyOf(options.signal, options.stopSignal, ended.signal)
  const reading = isDone(client, id, { signal, timeoutMs: options.timeoutMs })
  const claiming = claim(deps, id, { ...options, signal })
  claiming.catch(() => {})
  const withdraw = (): Promise<void> =>
    claiming.then(
      ({ places }) => discard(places.map(({ lease }) => lease)),
      () => {},
    )
  try {
    if (!(await reading)) return await claiming.finally(() => ended.abort())
  } catch (error) {
    ended.abort()
    void withdraw()
    throw error
  }
  // If the writes were aborted, hooks would report errors for every finished job.
  void withdraw().then(() => ended.abort())
  return undefined
}

async function claim(
  deps: JoinDeps,
  id: string,
  { lock, rememberMs, ttlMs, signal, timeoutMs }: OpeningOptions,
): Promise<Opening> {
  const requests = [{ name: id, value: JOB_LOCK_VALUE, permits: 1 }]
  if (lock !== undefined) requests.push({ name: lock, value: '', permits: 1 })
  const waiters = requests.map((request) => newWaiter(deps, request))
  const details = newDetails(deps.runtime, TOKEN_IS_REVISION, waiters[0]!.lease, undefined)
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
    if (stage === 'started') return { places, started: entry }
    return { places, previous: stage === 'admitted' && lock === undefined ? entry : undefined }
  } catch (error) {
    if (!(error instanceof BalsaError)) throw error
    const limit = limitBehind(error)
    if (limit !== undefined) throw limit
    // Separate steps wait out an outage, and show whether a refusal concerns only the details.
    return NO_PROGRESS
  }
}
