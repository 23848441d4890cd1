import { timeOfDay } from '../../../common/clock.ts'
import { unpooled } from '../../../common/unpooled.ts'
import { CANCELED } from '../../../requests/call-guard.ts'
import {
  detailsIn,
  foreignRecord,
  ID_ENDS_IN_SLASH,
  nextDetails,
  ownerOfDetails,
  tokenIn,
} from '../../../coordination/job-record.ts'
import {
  detailsEntryIn,
  hasNoRecord,
  JOB_LOCK_VALUE,
  needsReserve,
  STARTED_LOCK_VALUE,
  startTransaction,
} from '../../../coordination/job-transactions.ts'
import {
  deleteStep,
  entryIn,
  getStep,
  hasLease,
  hasValue,
  type Holder,
  isHeld,
  putStep,
  whileHeld,
} from '../../../coordination/lock-transactions.ts'
import { NO_BYTES } from '../../../wire/encoding/protobuf.ts'
import type { KeyEntry, Step, Transaction } from '../../../wire/types.ts'
import { jobHandle, type StartJobRequest, type StartJobResponse } from '../../../wire/unary/locks.ts'
import type { BlockingCaller } from '../../queue/blocking-caller.ts'
import type { Outcome } from '../../queue/host.ts'
import { type Job, jobOf, skipDetails } from './job.ts'
import { lostPlace, takeTurn } from './lock.ts'
import { CallError, invalidCall, type LockStore } from './store.ts'

const WAITING = Buffer.from(JOB_LOCK_VALUE)
const STARTED = Buffer.from(STARTED_LOCK_VALUE)

const BUSY: StartJobResponse = Object.freeze({
  decision: 'busy',
  token: 0,
  attempt: 0,
  key: NO_BYTES,
  handle: NO_BYTES,
})

/** `Locks.StartJob`. */
export function startJob(
  store: LockStore,
  request: StartJobRequest,
  caller: BlockingCaller,
): Promise<StartJobResponse> {
  const job = jobOf(request)
  if (request.id.endsWith('/')) throw invalidCall(ID_ENDS_IN_SLASH)
  if (request.rememberMs === 0 && !request.rememberForever)
    throw invalidCall('set remember_forever for a job that must never run again, or else remember_ms')
  return new JobStart(store, job, caller).decide()
}

/**
 * One try of a call, which may overlap with others. They agree through the value of the caller's key in the id's queue:
 * a try tells the caller to run only once that is STARTED, and gives up the locks only while it is WAITING.
 */
class JobStart {
  readonly #store: LockStore
  readonly #job: Job
  readonly #caller: BlockingCaller
  /** Names the job, so that two jobs with one lease cannot both take the named lock for their own. */
  readonly #namedValue: Uint8Array
  /** A caller that kept the named lock without the id's could deadlock with one that takes them in order. */
  readonly #releaseNamed: Step[] = []

  constructor(store: LockStore, job: Job, caller: BlockingCaller) {
    const { namedKey: key, request } = job
    this.#store = store
    this.#job = job
    this.#caller = caller
    this.#namedValue = unpooled(Buffer.from(`job ${request.id}`))
    if (key === undefined) return
    const conditions = [hasLease({ key, lease: request.lease }), hasValue(key, this.#namedValue)]
    this.#releaseNamed.push({ type: 'transaction', conditions, then: [deleteStep(key)], otherwise: [] })
  }

  async decide(): Promise<StartJobResponse> {
    const { id: name, lease, noWait } = this.#job.request
    if (ownerOfDetails(name) !== undefined && (await this.#namesDetails()))
      return { ...BUSY, decision: 'done' }
    const turn = {
      name,
      lease,
      noWait,
      permits: 1,
      value: WAITING,
      laterValue: STARTED,
      reset: this.#releaseNamed,
    }
    return (
      (await this.#skipIfDone()) ??
      (await takeTurn(this.#store, turn, this.#caller, (idLock) => this.#decideAsHolder(idLock))) ??
      BUSY
    )
  }

  async #decideAsHolder(idLock: Holder): Promise<StartJobResponse> {
    const { lock: name, lease, noWait } = this.#job.request
    if (name === '') return this.#start([idLock])
    const turn = { name, lease, noWait, permits: 1, value: this.#namedValue, conditions: whileHeld(idLock) }
    // The callers of a finished job must not wait for the next job's turn.
    const response =
      (await this.#skipIfDone()) ??
      (await takeTurn(this.#store, turn, this.#caller, (named) => this.#start([idLock, named])))
    if (response === undefined) await this.#giveUp(idLock.token)
    return response ?? BUSY
  }

  /** True if the id is the key of another job's details, as when a worker starts a job for each key that it lists. */
  async #namesDetails(): Promise<boolean> {
    const keys = [Buffer.from(this.#job.request.id), this.#job.idKey]
    const [entry, own] = (await this.#store.get(keys, this.#caller).catch(skipDetails)) ?? []
    // An earlier try may have joined the queue before the details were written.
    return own === undefined && entry !== undefined && detailsIn(entry.value) !== undefined
  }

  /** Only reads, unless the caller is in the queue, so it also works where writes are refused. */
  async #skipIfDone(): Promise<StartJobResponse | undefined> {
    const [record, own] = await this.#store.get([this.#job.recordKey, this.#job.idKey], this.#caller)
    return record === undefined || hasStarted(own) ? undefined : this.#skip(record, own)
  }

  async #skip(record: KeyEntry, own: KeyEntry | undefined): Promise<StartJobResponse> {
    if (own !== undefined) await this.#giveUp(own.createRevision)
    const token = tokenIn(record.value)
    if (token === undefined) throw invalidCall(foreignRecord(this.#job.request.id))
    return { ...BUSY, decision: 'done', token: Number.isSafeInteger(token) ? token : 0 }
  }

  /** Leaves both queues. If another try has started the attempt, the caller must repeat the call to learn of it. */
  async #giveUp(token: number): Promise<void> {
    const { idKey: key, request } = this.#job
    const { results } = await this.#store.transact(
      {
        conditions: [...whileHeld({ key, lease: request.lease, token }), hasValue(key, WAITING)],
        then: [deleteStep(key), ...this.#releaseNamed],
        otherwise: [getStep(key)],
      },
      this.#caller,
    )
    if (hasStarted(entryIn(results[0]))) throw await lostPlace(this.#store, request.lease, this.#caller)
  }

  async #start(locks: readonly Holder[]): Promise<StartJobResponse> {
    const { detailsKey, recordKey, request } = this.#job
    const keys = [recordKey, ...locks.map(({ key }) => key)]
    const read = (more: readonly Uint8Array[]) => this.#store.get([...keys, ...more], this.#caller)
    for (;;) {
      // A job needs permission only for `ID/`, which does not cover its details.
      const withDetails = await read([detailsKey]).catch(skipDetails)
      const [record, ...entries] = withDetails ?? (await read([]))
      const details = entries[locks.length]
      if (!locks.every((lock, i) => isHeld(lock, entries[i])))
        throw await lostPlace(this.#store, request.lease, this.#caller)
      if (hasStarted(entries[0])) return this.#responseFor(locks, details)
      if (record !== undefined) return this.#skip(record, entries[0])
      // With any other value, no start could ever succeed.
      if (!WAITING.equals(entries[0]!.value)) throw await lostPlace(this.#store, request.lease, this.#caller)
      const bare = {
        conditions: [...locks.flatMap(whileHeld), hasNoRecord(this.#job)],
        then: [],
        otherwise: [],
      }
      const outcome =
        (withDetails && (await this.#startWithDetails(locks, details))) ?? (await this.#markStarted(bare))
      if (outcome.succeeded) return this.#responseFor(locks, detailsEntryIn(outcome))
    }
  }

  /** Resolves to undefined if the details are refused, or their key has other data. */
  async #startWithDetails(
    locks: readonly Holder[],
    previous: KeyEntry | undefined,
  ): Promise<Outcome | undefined> {
    const { clock, replica } = this.#store
    const { lease } = this.#job.request
    const earlier = previous && detailsIn(previous.value)
    if (previous !== undefined && earlier === undefined) return undefined
    const { host = '', pid = 0 } = replica.machine.leases.find(lease)?.owner ?? {}
    const details = nextDetails(
      { host, pid, startedAtMs: Math.round(timeOfDay(clock)) },
      locks.at(-1)!.token,
      lease,
      earlier,
    )
    const start = startTransaction(this.#job, locks, details, previous?.modRevision ?? 0)
    return this.#markStarted(start).catch(async (error: unknown) => {
      if (!(error instanceof CallError && needsReserve(error.detail))) return skipDetails(error)
      // The caller chose its own lease, so only a grant shows whether the reserve has room for a record.
      await this.#store.write({ type: 'grantLease', lease: 0n, ttlMs: 1, reserve: 'job' }, this.#caller)
      return undefined
    })
  }

  /** This cannot be undone: from then on, a retry is told to run without a write that would reveal it. */
  async #markStarted({ conditions, then }: Transaction): Promise<Outcome> {
    if (this.#caller.cancelled) throw this.#store.errorOf(CANCELED)
    const { idKey: key, namedKey, request } = this.#job
    const marks = [putStep({ key, value: STARTED, lease: request.lease })]
    // If this try is canceled now, it must not withdraw one key without the other.
    if (namedKey) marks.push(putStep({ key: namedKey, value: this.#namedValue, lease: request.lease }))
    return this.#store.transact(
      { conditions: [...conditions, hasValue(key, WAITING)], then: [...marks, ...then], otherwise: [] },
      this.#caller,
    )
  }

  #responseFor(locks: readonly Holder[], stored: KeyEntry | undefined): StartJobResponse {
    const { key, token } = locks.at(-1)!
    const details = stored && detailsIn(stored.value)
    const own = details?.token === token ? stored : undefined
    const handle = jobHandle.encode({
      request: this.#job.request,
      idToken: locks[0]!.token,
      token,
      details: own?.value ?? NO_BYTES,
      startRevision: own?.modRevision ?? 0,
      detailsLease: own?.lease ?? 0n,
    })
    return { decision: 'run', token, attempt: own ? Math.max(0, details!.attempts) : 0, key, handle }
  }
}

function hasStarted(own: KeyEntry | undefined): boolean {
  return own !== undefined && STARTED.equals(own.value)
}
