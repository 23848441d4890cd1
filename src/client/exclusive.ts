import { BalsaError, InvalidArgumentError, LockLostError } from '../errors.ts'
import type { Value } from './arguments.ts'
import type { Leadership, Lock, QueueClient } from './locks.ts'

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
  if (typeof task !== 'function') throw new InvalidArgumentError('lead: the task must be a function')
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
