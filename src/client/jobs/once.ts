import { BalsaError, InvalidArgumentError, JobNotRecordedError } from '../../common/errors.ts'
import { CALL_OPTIONS, checkCount, checkFunction, checkOptions, MAX_TIMEOUT_MS } from '../calls/arguments.ts'
import { anyOf } from '../calls/abort-signals.ts'
import { withDeadline } from '../calls/deadline.ts'
import { lostError, type RunningTasks, unfinishedError } from '../locks/exclusive.ts'
import { HoldLimit } from '../locks/hold-limit.ts'
import { Lock } from '../locks/locks.ts'
import {
  checkQueueOptions,
  DEFAULT_TTL_MS,
  type LockOptions,
  type QueueDeps,
  reachFront,
} from '../locks/queue.ts'
import { isOutage, retryOutages } from '../calls/retry.ts'
import { Attempt, type AttemptDeps, failureText } from './attempt.ts'
import { checkJobId, isDone, type JobClient } from './keys.ts'
import { NO_PROGRESS, openJob, type Opening, type OpeningOptions } from './opening.ts'
import { TaskArgument } from './task-argument.ts'
import type { Place } from '../locks/join.ts'
import { ID_ENDS_IN_SLASH } from '../../coordination/job-record.ts'
import { JOB_LOCK_VALUE } from '../../coordination/job-transactions.ts'

export interface OnceOptions extends Omit<LockOptions, 'permits' | 'mode'> {
  /**
   * The retention of the record that the task has finished, in milliseconds. After that, the next call runs the task
   * again. `Infinity` keeps the record forever, as a migration needs.
   */
  readonly rememberMs: number
  /**
   * The name of a lock to hold in addition to the id's, so that jobs with different ids do not overlap. The task gets
   * this lock's key and token.
   */
  readonly lock?: string | undefined
  /** False stores no details in `ID.balsa-job`. `jobs` then lists the job only once it is done. Default: true. */
  readonly details?: boolean | undefined
  /**
   * True stores the message of the task's error in the details, where every reader of the job's keys can see it. Default:
   * only the error's name and code.
   */
  readonly storeErrorMessage?: boolean | undefined
  /** True fails with UNAVAILABLE if the call finds the cluster in an outage, instead of waiting for its end. */
  readonly failFast?: boolean | undefined
}

/** `ran` is false if another caller has finished the task, or the id is the key of another job's details. */
export type OnceResult<Result> =
  { readonly ran: true; readonly result: Result } | { readonly ran: false; readonly result?: undefined }

const ONCE_OPTIONS = new Set([
  'rememberMs',
  'lock',
  'details',
  'storeErrorMessage',
  'ttlMs',
  'waitMs',
  ...CALL_OPTIONS,
  'stopSignal',
  'maxHoldMs',
])

/** @internal */
export interface OnceDeps {
  readonly client: JobClient
  readonly queue: QueueDeps
  readonly tasks: RunningTasks
  /** False if the client has never reached its cluster, so that its endpoints may be wrong. */
  readonly hasReachedCluster: () => boolean
  /** The client's option. */
  readonly failFast: boolean
  /** Its requests outlive `close`, so that a task that finishes during a shutdown is still recorded. */
  readonly attempt: AttemptDeps
}

/** A job that this caller is about to run. */
interface Claim {
  readonly locks: readonly Lock[]
  readonly attempt: Attempt
}

/** @internal */
export async function runOnce<Result>(
  deps: OnceDeps,
  id: string,
  task: (lock: Lock) => Result,
  given: OnceOptions,
): Promise<OnceResult<Awaited<Result>>> {
  checkJobId(id)
  if (id.endsWith('/')) throw new InvalidArgumentError(ID_ENDS_IN_SLASH)
  checkFunction('the task', task)
  const options = checkOnceOptions(id, given)
  const claim = await withDeadline(
    `waiting for ${JSON.stringify(id)}`,
    deps.queue.runtime.clock,
    options,
    (signal) => claimJob(deps, id, { ...options, signal }),
  )
  if (claim === undefined) return { ran: false }
  const limit = new HoldLimit(deps.queue.runtime, options.maxHoldMs, `job ${JSON.stringify(id)}`, claim.locks)
  const run = (): Promise<Awaited<Result>> => runClaimed(claim, limit, task, options)
  return { ran: true, result: await deps.tasks.run(claim.locks, run) }
}

function checkOnceOptions(id: string, given: OnceOptions): OnceOptions {
  const { rememberMs, ...options } = { ...checkOptions(given, ONCE_OPTIONS) }
  if (rememberMs === undefined)
    throw new InvalidArgumentError(
      'rememberMs is required: pass Infinity for a job that must never run again, such as a migration, ' +
        'or else the milliseconds for which its id stays in use',
    )
  if (rememberMs !== Infinity) checkCount('rememberMs', rememberMs)
  for (const name of ['details', 'storeErrorMessage', 'failFast'] as const)
    if (typeof (options[name] ?? true) !== 'boolean')
      throw new InvalidArgumentError(`${name} must be true or false`)
  checkQueueOptions(options)
  const { lock } = options
  if (lock !== undefined && (typeof lock !== 'string' || lock === '' || lock === id))
    throw new InvalidArgumentError("a job's lock must have a non-empty name that differs from the job's id")
  return { ...options, rememberMs }
}

/**
 * Waits out an outage, because a scheduler makes each call only once. After `rememberMs`, a missing record would no longer
 * prove that nobody has run the job in the meantime.
 */
async function openPatiently(
  deps: OnceDeps,
  id: string,
  options: OpeningOptions & OnceOptions,
): Promise<Opening | undefined> {
  const { client, queue } = deps
  const { clock } = queue.runtime
  const deadline = clock.now() + Math.min(options.waitMs ?? Infinity, options.rememberMs)
  for (let { timeoutMs } = options; ;) {
    try {
      return await openJob(client, queue, id, { ...options, timeoutMs })
    } catch (err) {
      const remainingMs = Math.floor(deadline - clock.now())
      const mayWait = deps.hasReachedCluster() && !(options.failFast ?? deps.failFast)
      if (!isOutage(err) || !mayWait || remainingMs <= 0) throw err
      queue.reporter.log('warn', { job: id, err }, 'a job is waiting for the cluster')
      timeoutMs = remainingMs < queue.requests.timeoutMs ? remainingMs : options.timeoutMs
    }
  }
}

/** Resolves to undefined if the job is done. Starts over if a lock is lost before the task can start. */
async function claimJob(deps: OnceDeps, id: string, options: OnceOptions): Promise<Claim | undefined> {
  const { client, queue } = deps
  const { rememberMs, ttlMs = DEFAULT_TTL_MS, details = true, signal, stopSignal } = options
  const since = queue.runtime.clock.now()
  let opening = await openPatiently(deps, id, { ...options, ttlMs, details })
  if (opening === undefined) return undefined
  const acquire = async (name: string, value: string, stop?: AbortSignal, place?: Place): Promise<Lock> =>
    new Lock(await reachFront(client, queue, name, value, { ...options, stopSignal: stop }, since, place))
  // Only a retry within one request gets the original response, so a request must last as long as the lock can.
  const attemptDeps = {
    ...deps.attempt,
    timeoutMs: Math.min(Math.max(deps.attempt.timeoutMs, ttlMs), MAX_TIMEOUT_MS),
  }
  const attemptWith = (locks: readonly Lock[]): Attempt => new Attempt(attemptDeps, id, rememberMs, locks)
  if (opening.hasStarted) {
    const locks = locksAt(client, opening.places, stopSignal)
    if (signal?.aborted !== true && !locks.at(-1)!.signal.aborted) {
      const attempt = attemptWith(locks)
      attempt.adopt(opening.details, since)
      return { locks, attempt }
    }
    for (const lock of locks) void lock[Symbol.asyncDispose]()
    opening = NO_PROGRESS
  }
  for (; ; opening = NO_PROGRESS) {
    const [place] = opening.places
    const idLock = await acquire(id, JOB_LOCK_VALUE, stopSignal, place)
    const known = idLock.token === place?.token ? opening.previous : undefined
    const locks = [idLock]
    try {
      const waiting = anyOf(signal, idLock.signal)
      // The callers of a finished job must not wait for the next job's turn.
      if (
        options.lock !== undefined &&
        !(await retryOutages(() => isDone(client, id, { signal: waiting }), waiting))
      )
        locks.push(await acquire(options.lock, '', idLock.signal))
      const attempt = attemptWith(locks)
      const hasLocks = options.lock === undefined || locks.length > 1
      if (hasLocks && (await attempt.start(anyOf(signal, locks.at(-1)!.signal), details, known)))
        return { locks, attempt }
    } catch (error) {
      const loss = locks.find((lock) => lock.loss !== undefined)?.loss
      // Do not make the caller wait for this: the cluster may be unreachable.
      for (const lock of locks) void lock[Symbol.asyncDispose]()
      // If the client is closed, joining the queue fails.
      if (loss !== undefined && ['ABORTED', 'TIMEOUT', 'RESTORED'].includes(loss.code)) continue
      throw loss ?? error
    }
    await Promise.all(locks.map((lock) => lock[Symbol.asyncDispose]()))
    return undefined
  }
}

/** The signal of each lock includes that of the one before it. */
function locksAt(client: JobClient, places: readonly Place[], stop: AbortSignal | undefined): Lock[] {
  const locks: Lock[] = []
  for (const place of places)
    locks.push(
      new Lock({ client, ...place, revision: place.token, stopSignal: locks.at(-1)?.signal ?? stop }),
    )
  return locks
}

async function runClaimed<Result>(
  { locks, attempt }: Claim,
  limit: HoldLimit,
  task: (lock: Lock) => Result,
  { storeErrorMessage = false }: OnceOptions,
): Promise<Awaited<Result>> {
  const lock = locks.at(-1)!
  const job = limit.label
  const record = (result: unknown, problem: string | undefined): Promise<BalsaError | undefined> =>
    attempt.record(problem).catch(async (error: unknown) => {
      if (!(error instanceof BalsaError)) throw error
      const message = `${job} ran, but could not be recorded, so it may run again: ${error.message}`
      const failure = new JobNotRecordedError(message, { cause: error, result })
      if (isOutage(error)) attempt.recordLater()
      else await attempt.reportFailure(failure.message)
      throw failure
    })
  const excess = (): string | undefined =>
    limit.exceeded && `${limit.exceeded.reason}: ${limit.exceeded.message}`
  const argument = new TaskArgument(lock)
  const renewals = attempt.keepDetails()
  let result: Awaited<Result>
  try {
    result = await limit.run(() => task(argument.lock))
  } catch (error) {
    const failure = limit.explain(error)
    const ending = lock.isMarkedFinished
      ? record(undefined, excess())
      : attempt.reportFailure(excess() ?? failureText(error, storeErrorMessage))
    await ending.finally(() => renewals.cancel())
    throw failure
  }
  renewals.cancel()
  // A task can learn of a shutdown without its argument.
  if (!lock.hasFinished && (argument.wasUsed || locks[0]!.wasStopped)) {
    const failure = limit.explain(limit.exceeded ?? unfinishedError(job, locks, result), result)
    await attempt.reportFailure(excess() ?? (failure as Error).message)
    throw failure
  }
  const unnoticedLoss = lock.hasFinished ? undefined : (lock.signal.reason as BalsaError)
  const loss = (await record(result, excess())) ?? unnoticedLoss
  if (limit.exceeded !== undefined) throw limit.explain(limit.exceeded, result)
  if (loss !== undefined)
    throw lostError(`${job} ran and is recorded, but its lock may have been lost`, loss, result)
  return result
}
