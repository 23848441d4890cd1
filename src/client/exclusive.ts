import { BalsaError, InvalidArgumentError, LockLostError } from '../errors.ts'
import {
  type Bytes,
  type CallOptions,
  checkCount,
  checkFunction,
  checkOptions,
  type PutOptions,
  type Value,
} from './arguments.ts'
import type { Leadership, Lock, LockOptions, QueueClient } from './locks.ts'
import { retryRead } from './retry.ts'

export interface LeadOptions {
  /** The value that `leaderOf` returns. */
  readonly value?: Value | undefined
  /** How long a dead leader blocks its successor, in milliseconds. Default: 10000. */
  readonly ttlMs?: number | undefined
  /** Stops the loop. */
  readonly signal?: AbortSignal | undefined
}

/** Runs once per term. `signal` is aborted when leadership is lost or the loop is stopped. */
export type LeaderTask = (term: Pick<Leadership, 'key' | 'token' | 'signal'>) => unknown

/**
 * Runs under a lock. The property makes it resemble `LockOptions`, so that a subclass can override `lock` with only the
 * signature that takes no task.
 */
export type LockTask<Result> = ((lock: Lock) => Result) & { readonly permits?: undefined }

export interface OnceOptions extends Omit<LockOptions, 'permits'> {
  /** The retention of the record that the task has finished, in milliseconds. Default: one day. */
  readonly rememberMs?: number | undefined
}

/** `ran` is false if another caller has finished the task. */
export type OnceResult<Result> =
  { readonly ran: true; readonly result: Result } | { readonly ran: false; readonly result?: undefined }

const ONCE_OPTIONS = new Set<string>([
  'rememberMs',
  'ttlMs',
  'waitMs',
  'timeoutMs',
  'signal',
] satisfies (keyof OnceOptions)[])

const DEFAULT_REMEMBER_MS = 24 * 3_600_000

interface OnceClient extends QueueClient {
  put(key: Bytes, value: Value, options: PutOptions): Promise<unknown>
  lock(name: string, options: LockOptions): Promise<Lock>
}

/**
 * Takes the lock `id`, and records success in the key `id/done` before releasing it.
 *
 * @internal
 */
export async function runOnce<Result>(
  client: OnceClient,
  id: string,
  task: (lock: Lock) => Result,
  options: OnceOptions | undefined,
): Promise<OnceResult<Awaited<Result>>> {
  const { rememberMs = DEFAULT_REMEMBER_MS, ...lockOptions } = checkOptions(options, ONCE_OPTIONS) ?? {}
  checkCount('rememberMs', rememberMs)
  if (typeof id !== 'string' || id === '')
    throw new InvalidArgumentError('runOnce: the id must be a non-empty string')
  checkFunction('runOnce: the task', task)
  const marker = `${id}/done`
  const isDone = async (call: CallOptions): Promise<boolean> =>
    (await client.read([marker], call)).entries[0] !== undefined
  if (await isDone({ signal: lockOptions.signal, timeoutMs: lockOptions.timeoutMs })) return { ran: false }
  const lock = await client.lock(id, lockOptions)
  const { signal, token } = lock
  return runLocked(client, id, lock, async () => {
    if (await retryRead(() => isDone({ signal }))) return { ran: false } as const
    const result = await task(lock)
    // Even if the lock is lost by now, the record keeps later callers from running the task yet again.
    await retryWhileHeld(() => client.put(marker, `${token}`, { ttlMs: rememberMs }), signal)
    return { ran: true, result } as const
  })
}

async function retryWhileHeld(write: () => Promise<unknown>, signal: AbortSignal): Promise<unknown> {
  for (;;) {
    try {
      return await write()
    } catch (error) {
      // Each attempt runs until its own deadline, so no backoff is needed.
      const isOutage =
        error instanceof BalsaError && ['TIMEOUT', 'UNAVAILABLE', 'OUTCOME_UNKNOWN'].includes(error.code)
      if (!isOutage || signal.aborted) throw error
    }
  }
}

/** @internal */
export async function runLocked<Result>(
  client: QueueClient,
  name: string,
  lock: Lock,
  task: (lock: Lock) => Result,
): Promise<Awaited<Result>> {
  try {
    const result = await task(lock)
    if (lock.wasReleased) return result
    try {
      // The signal can lag, for example if the task blocked the event loop.
      const [entry] = (await client.read([lock.key], { signal: lock.signal })).entries
      if (entry?.createRevision === lock.token && entry.lease !== undefined) return result
    } catch (error) {
      const cause: unknown = lock.signal.reason ?? error
      throw new LockLostError(`lock ${JSON.stringify(name)} may have been lost while in use`, { cause })
    }
    throw new LockLostError(`lock ${JSON.stringify(name)} was lost while in use`)
  } finally {
    await lock[Symbol.asyncDispose]()
  }
}

interface Election {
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
  checkFunction('lead: the task', task)
  const isStopped = (): boolean => stop?.aborted === true || election.isClosed()
  while (!isStopped()) {
    let cause: unknown
    try {
      cause = await serveTerm(await election.campaign(), task, stop)
    } catch (error) {
      if (!isTransient(error)) throw error
      cause = error
    }
    if (!isStopped()) await election.backOff(cause)
  }
}

/** Resolves to the reason why the term ended. Resigns only after the task has finished. */
async function serveTerm(
  leadership: Leadership,
  task: LeaderTask,
  stop: AbortSignal | undefined,
): Promise<unknown> {
  const signal = AbortSignal.any(stop === undefined ? [leadership.signal] : [leadership.signal, stop])
  try {
    if (!signal.aborted) await task({ key: leadership.key, token: leadership.token, signal })
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve))
    return signal.reason
  } catch (error) {
    // Aborted tasks usually end by throwing.
    if (signal.aborted) return error
    throw error
  } finally {
    await leadership[Symbol.asyncDispose]()
  }
}

function isTransient(error: unknown): boolean {
  if (!(error instanceof BalsaError)) return false
  // A quota stays exceeded until somebody deletes keys or raises it.
  if (error.reason === 'QUOTA_EXCEEDED') return false
  if (error.retryable || error.outcomeUnknown || error.reason === 'LEASE_NOT_FOUND') return true
  return ['ABORTED', 'COMPACTED', 'RESTORED', 'SESSION_EXPIRED'].includes(error.code)
}
