import { AbortedError, LockLostError } from '../../common/errors.ts'
import type { Runtime } from '../network/runtime.ts'
import type { Lock } from './locks.ts'

/** @internal */
export interface HoldLimit {
  readonly runtime: Runtime
  readonly maxHoldMs: number | undefined
  /** Names the lock or job in messages. */
  readonly label: string
}

/**
 * Limits a lock that has no task. Its holder notices through the signal.
 *
 * @internal
 */
export function limitHold(lock: Lock, limit: HoldLimit): void {
  if (limit.maxHoldMs === undefined) return
  const timer = limit.runtime.clock.after(limit.maxHoldMs, () => lock.endHold(overdueError(limit)))
  lock.lossSignal.addEventListener('abort', () => timer.cancel(), { once: true })
}

/**
 * Runs a task. After `maxHoldMs`, tells it to stop and lets its leases expire. If it has not ended by then, abandons it.
 *
 * @internal
 */
export function runWithinLimit<Result>(
  locks: readonly Lock[],
  limit: HoldLimit,
  task: () => Result,
): Result | Promise<Awaited<Result>> {
  const { maxHoldMs, runtime } = limit
  if (maxHoldMs === undefined) return task()
  const { promise: abandoned, reject } = Promise.withResolvers<never>()
  let timer = runtime.clock.after(maxHoldMs, () => {
    if (locks.every(({ wasReleased }) => wasReleased)) return
    const cause = overdueError(limit)
    const message = `${cause.message}, and its task did not stop: it may still be running`
    timer = runtime.clock.after(Math.max(...locks.map(({ ttlMs }) => ttlMs)), () =>
      reject(new LockLostError(message, { cause, reason: 'MAX_HOLD_EXCEEDED' })),
    )
    for (const lock of locks) lock.endHold(cause)
    // The task's signal cannot be aborted again, so its own lock has to show the loss of the other.
    const [first, last] = [locks[0]!, locks.at(-1)!]
    first.lossSignal.addEventListener('abort', () => first.loss && last.lose(first.loss), { once: true })
  })
  // Once the locks are lost, nothing else may keep the process alive for the rejection.
  runtime.keepAlive?.begin()
  return Promise.race([new Promise<Result>((resolve) => resolve(task())), abandoned]).finally(() => {
    timer.cancel()
    runtime.keepAlive?.end()
  })
}

function overdueError({ label, maxHoldMs }: HoldLimit): AbortedError {
  return new AbortedError(`${label} reached its maximum hold time of ${maxHoldMs} ms`, {
    reason: 'MAX_HOLD_EXCEEDED',
  })
}
