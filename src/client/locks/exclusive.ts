import { AbortedError, BalsaError, LockLostError, TaskStoppedError } from '../../common/errors.ts'
import { checkFunction, type Value } from '../calls/arguments.ts'
import { anyOf } from '../calls/abort-signals.ts'
import type { Leadership, Lock, Turn } from './locks.ts'
import { keyGoneError } from './queue.ts'
import { abortedBy } from '../calls/retry.ts'
import type { HoldLimit } from './hold-limit.ts'
import type { StoreDeps } from './join.ts'

export interface LeadOptions {
  /** The value that `leaderOf` returns. */
  readonly value?: Value | undefined
  /** How long a dead leader blocks its successor, in milliseconds. Default: 10000. */
  readonly ttlMs?: number | undefined
  /** The same as `stopSignal`, whereas for a lock it ends only the wait. */
  readonly signal?: AbortSignal | undefined
  /** Ends the campaign, and aborts the task's `signal`. The call resolves once the task has ended. */
  readonly stopSignal?: AbortSignal | undefined
}

/** Runs once per term. `signal` is aborted when leadership is lost or the loop is stopped. */
export type LeaderTask = (term: Pick<Leadership, 'key' | 'token' | 'signal'>) => unknown

/** Runs under a lock. */
export type LockTask<Result> = (lock: Lock) => Result

/**
 * The tasks that a client is running under locks or as a leader. Their locks must outlive `close`, or the next holder
 * would start beside them.
 *
 * @internal
 */
export class RunningTasks {
  readonly #turns = new Set<Turn>()
  #ended: PromiseWithResolvers<void> | undefined

  get leaseIds(): ReadonlySet<string> {
    return new Set(Array.from(this.#turns, ({ leaseId }) => leaseId))
  }

  /** Runs a task, unless it has already been told to stop, and then gives up its turns. */
  async run<Result>(turns: readonly Turn[], task: () => Promise<Result>): Promise<Result> {
    for (const turn of turns) this.#turns.add(turn)
    try {
      for (const { signal } of turns) if (signal.aborted) throw abortedBy(signal)
      return await task()
    } finally {
      await Promise.all(turns.map((turn) => turn[Symbol.asyncDispose]()))
      for (const turn of turns) this.#turns.delete(turn)
      if (this.#turns.size === 0) this.#ended?.resolve()
    }
  }

  /** Tells all tasks to stop. If there are any, returns a promise that resolves once they have ended. */
  stop(): Promise<void> | undefined {
    if (this.#turns.size > 0) this.#ended ??= Promise.withResolvers()
    for (const turn of this.#turns) turn.stop(new AbortedError('the client is closed'))
    return this.#ended?.promise
  }
}

/**
 * Runs a task, and checks that it finished under the lock.
 *
 * @internal
 */
export async function runLocked<Result>(
  deps: StoreDeps,
  lock: Lock,
  limit: HoldLimit,
  task: (lock: Lock) => Result,
): Promise<Awaited<Result>> {
  const { label } = limit
  let result: Awaited<Result>
  try {
    result = await limit.run(() => task(lock))
  } catch (error) {
    throw limit.explain(error)
  }
  if (limit.exceeded !== undefined) throw limit.explain(limit.exceeded, result)
  if (!lock.hasFinished && lock.loss === undefined)
    throw unfinishedError(`the task of ${label}`, [lock], result)
  if (lock.wasReleased) return result
  try {
    // The signal can lag, for example if the task blocked the event loop.
    if (await lock.vacate(deps)) return result
  } catch (error) {
    throw lostError(`${label} may have been lost while in use`, error as Error, result)
  }
  throw lostError(`${label} was lost while in use`, keyGoneError(lock.key), result)
}

/** @internal */
export function lostError(message: string, cause: Error, result: unknown): LockLostError {
  return new LockLostError(`${message}: ${cause.message}`, { cause, result })
}

/**
 * The error for a task that returned after its signal was aborted.
 *
 * @internal
 */
export function unfinishedError(task: string, locks: readonly Lock[], result: unknown): LockLostError {
  const loss = locks.find((lock) => lock.loss !== undefined)?.loss
  if (loss !== undefined)
    return lostError(`${task} may not have finished, because it lost its lock`, loss, result)
  const cause: unknown = locks.at(-1)!.signal.reason
  return new TaskStoppedError(`${task} was told to stop, and may not have finished`, { cause, result })
}

interface Election {
  readonly tasks: RunningTasks
  campaign(): Promise<Leadership>
  isClosed(): boolean
  /** Reports the end of an attempt, and pauses before the next. */
  backOff(cause: unknown): Promise<void>
}

/** @internal */
export async function runElection(
  election: Election,
  task: LeaderTask,
  stop: AbortSignal | undefined,
): Promise<void> {
  checkFunction('the task', task)
  const isStopped = (): boolean => stop?.aborted === true || election.isClosed()
  while (!isStopped()) {
    let cause: unknown
    try {
      const leadership = await election.campaign()
      cause = await election.tasks.run([leadership], () => serveTerm(leadership, task, stop))
    } catch (error) {
      if (!isTransient(error)) throw error
      cause = error
    }
    if (!isStopped()) await election.backOff(cause)
  }
}

/** Resolves to the reason why the term ended, once the task has ended too. */
async function serveTerm(
  leadership: Leadership,
  task: LeaderTask,
  stop: AbortSignal | undefined,
): Promise<unknown> {
  const signal = anyOf(leadership.signal, stop)
  try {
    if (!signal.aborted) await task({ key: leadership.key, token: leadership.token, signal })
    if (!signal.aborted)
      await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }))
    return signal.reason
  } catch (error) {
    // Aborted tasks usually end by throwing.
    if (signal.aborted) return error
    throw error
  }
}

function isTransient(error: unknown): boolean {
  if (!(error instanceof BalsaError)) return false
  // A quota stays exceeded until somebody deletes keys or raises it.
  if (error.reason === 'QUOTA_EXCEEDED') return false
  if (error.retryable || error.outcomeUnknown || error.reason === 'LEASE_NOT_FOUND') return true
  return ['ABORTED', 'COMPACTED', 'RESTORED', 'SESSION_EXPIRED'].includes(error.code)
}
