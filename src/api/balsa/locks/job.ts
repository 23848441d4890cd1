import { detailsKey, recordKey } from '../../../coordination/job-record.ts'
import { refusesOnlyDetails, type StoredJob } from '../../../coordination/job-transactions.ts'
import { waiterKey } from '../../../coordination/lock-transactions.ts'
import type { StartJobRequest } from '../../../wire/unary/locks.ts'
import { checkWaiter } from './lock.ts'
import { CallError, invalidCall } from './store.ts'
import { DAY_MS } from '../../../common/units.ts'
import { unpooled } from '../../../common/unpooled.ts'

/** The retention in a handle from a node of 0.7.0, which did not require one. */
const UNSTATED_REMEMBER_MS = DAY_MS

/** A job, with one caller's keys in the queues of its locks. */
export interface Job extends StoredJob {
  readonly request: StartJobRequest
  readonly idKey: Uint8Array
  readonly namedKey: Uint8Array | undefined
}

/** Throws CallError if the request is invalid. */
export function jobOf(request: StartJobRequest): Job {
  const { id, lease, lock, rememberForever, rememberMs } = request
  checkWaiter('id', id, lease)
  if (lock === id) throw invalidCall("a job's lock must have a name that differs from the job's id")
  if (rememberForever && rememberMs > 0)
    throw invalidCall('set either remember_ms or remember_forever, not both')
  const keyOf = (text: string): Uint8Array => unpooled(Buffer.from(text))
  return {
    request,
    recordKey: keyOf(recordKey(id)),
    detailsKey: keyOf(detailsKey(id)),
    rememberMs: rememberForever ? Infinity : rememberMs || UNSTATED_REMEMBER_MS,
    idKey: keyOf(waiterKey(id, lease)),
    namedKey: lock === '' ? undefined : keyOf(waiterKey(lock, lease)),
  }
}

/** Rethrows an error, unless the job can go on without its details. */
export function skipDetails(error: unknown): undefined {
  if (!(error instanceof CallError && refusesOnlyDetails(error.detail))) throw error
  return undefined
}
