import { timeOfDay } from '../../../common/clock.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import {
  detailsIn,
  failureNotes,
  foreignRecord,
  type JobDetails,
  tokenIn,
} from '../../../coordination/job-record.ts'
import {
  existingRecordIn,
  failureTransaction,
  type FinalDetails,
  heldIn,
  recordTransaction,
} from '../../../coordination/job-transactions.ts'
import {
  type Branch,
  getStep,
  type Holder,
  isHeld,
  only,
  releaseTransaction,
} from '../../../coordination/lock-transactions.ts'
import { WireError } from '../../../wire/encoding/protobuf.ts'
import { WHOLE_RANGE } from '../../../wire/keys/range.ts'
import type { Step, Transaction } from '../../../wire/types.ts'
import {
  type FinishJobRequest,
  type FinishJobResponse,
  type JobHandle,
  jobHandle,
} from '../../../wire/unary/locks.ts'
import { type Job, jobOf, skipDetails } from './job.ts'
import { CallError, invalidCall, isTransient, type LockStore } from './store.ts'

/** A repeated call looks for its first try among this many of a key's latest changes. */
const MAX_CHANGES = 100

/** `Locks.FinishJob`. */
export async function finishJob(
  store: LockStore,
  { handle, succeeded, failure }: FinishJobRequest,
  caller: Caller,
): Promise<FinishJobResponse> {
  if (succeeded && failure !== '') throw invalidCall('set either succeeded or failure, not both')
  const attempt = new Attempt(store, decodeHandle(handle), caller)
  return { held: await (succeeded ? attempt.succeed() : attempt.fail(failure || 'no cause was given')) }
}

function decodeHandle(bytes: Uint8Array): JobHandle {
  try {
    const handle = jobHandle.decode(bytes)
    if (handle.token > 0) return handle
  } catch (error) {
    if (!(error instanceof WireError)) throw error
  }
  throw invalidCall('the handle is missing or invalid: pass the one that came with JOB_DECISION_RUN')
}

/** An attempt that StartJob has begun. Both ways to end it resolve to whether it held its locks until then. */
class Attempt {
  readonly #store: LockStore
  readonly #handle: JobHandle
  readonly #caller: Caller
  readonly #job: Job
  readonly #locks: Holder[]

  constructor(store: LockStore, handle: JobHandle, caller: Caller) {
    const { idToken, request, token } = handle
    this.#store = store
    this.#handle = handle
    this.#caller = caller
    this.#job = jobOf(request)
    const { idKey, namedKey } = this.#job
    this.#locks = [{ key: idKey, lease: request.lease, token: idToken }]
    if (namedKey !== undefined) this.#locks.push({ key: namedKey, lease: request.lease, token })
  }

  async succeed(): Promise<boolean> {
    const outcome = await this.#record()
    const existing = existingRecordIn(outcome)
    if (existing !== undefined && tokenIn(existing.value) === undefined) {
      const message = foreignRecord(this.#job.request.id)
      await this.fail(message)
      throw invalidCall(message)
    }
    // An attempt that had lost its lock may have recorded the job first.
    if (existing !== undefined && heldIn(this.#locks, outcome).includes(true)) await this.#release()
    return this.#wasHeld(outcome, this.#job.recordKey, tokenIn)
  }

  async fail(message: string): Promise<boolean> {
    const final = this.#finalDetails('failed')
    let outcome: Branch | undefined
    for (const details of final ? failureNotes(final.details, message) : [])
      outcome ??= await this.#release(failureTransaction(this.#job, { ...final!, details })).catch(
        ignoreRefusal,
      )
    return this.#wasHeld(outcome ?? (await this.#release()), this.#job.detailsKey, (value) => {
      const details = detailsIn(value)
      return details?.state === 'failed' ? details.token : undefined
    })
  }

  async #record(): Promise<Branch> {
    const { clock } = this.#store
    const finishedAt = clock.now()
    let final = this.#finalDetails('done')
    for (let lease: bigint | undefined = this.#handle.detailsLease; ;) {
      // A very short lease may expire on the way, so each retry gets a longer one.
      lease = await this.#freshLease(lease, Math.floor(clock.now() - finishedAt))
      try {
        return await this.#store.transact(
          recordTransaction(this.#job, this.#locks, lease, final),
          this.#caller,
        )
      } catch (error) {
        if (error instanceof CallError && error.detail.reason === 'LEASE_NOT_FOUND') lease = undefined
        else if (final === undefined) throw error
        else final = skipDetails(error)
      }
    }
  }

  /** The retention counts from the end of the job. */
  async #freshLease(lease: bigint | undefined, extraMs: number): Promise<bigint | undefined> {
    const { rememberMs } = this.#job
    if (rememberMs === Infinity) return undefined
    if (lease && (await this.#store.hasLease(lease, this.#caller, { renew: true }))) return lease
    const ttlMs = Math.min(rememberMs + extraMs, Number.MAX_SAFE_INTEGER)
    return (await this.#store.write({ type: 'grantLease', lease: 0n, ttlMs, reserve: 'lock' }, this.#caller))
      .lease
  }

  #release(...notes: Transaction[]): Promise<Branch> {
    const writes = [...this.#locks.map(releaseTransaction), ...notes].map((each): Step => ({
      type: 'transaction',
      ...each,
    }))
    const then = [...this.#locks.map(({ key }) => getStep(key)), ...writes]
    return this.#store.transact({ conditions: [], then, otherwise: [] }, this.#caller)
  }

  /**
   * If the locks are gone, an earlier try may have released them. It wrote the attempt's token to `key` in the same
   * revision, so the history shows what it found.
   */
  async #wasHeld(
    outcome: Branch,
    key: Uint8Array,
    tokenOf: (value: Uint8Array) => number | undefined,
  ): Promise<boolean> {
    if (!heldIn(this.#locks, outcome).includes(false)) return true
    const range = { ...WHOLE_RANGE, ...only(key), changes: true, limit: MAX_CHANGES }
    const history = await this.#store
      .read({ keys: [], range, consistency: 'linearizable', revision: 0 }, this.#caller)
      .catch(ignoreRefusal)
    const end = [...(history?.entries ?? [])].findLast(
      (entry) => tokenOf(entry!.value) === this.#handle.token,
    )
    if (end === undefined) return false
    const keys = this.#locks.map((lock) => lock.key)
    const before = await this.#store.get(keys, this.#caller, end.modRevision - 1).catch(ignoreRefusal)
    return this.#locks.every((lock, i) => isHeld(lock, before?.[i]))
  }

  #finalDetails(state: JobDetails['state']): FinalDetails | undefined {
    const started = detailsIn(this.#handle.details)
    if (started === undefined) return undefined
    // The start may be by another node's clock.
    const durationMs = Math.max(0, Math.round(timeOfDay(this.#store.clock) - started.startedAtMs))
    return { details: { ...started, state, durationMs }, startRevision: this.#handle.startRevision }
  }
}

/** For a step that the call can do without. */
function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof CallError) || isTransient(error)) throw error
  return undefined
}
