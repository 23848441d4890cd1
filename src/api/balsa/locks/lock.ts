import type { Caller } from '../../../rpc/message-stream.ts'
import { refusal, refusalFor } from '../../../wire/errors/error-detail.ts'
import {
  claimValue,
  MAX_PERMITS,
  permitsIn,
  permitsMismatch,
  SHARED_WITH_PERMITS,
} from '../../../coordination/lock-queue.ts'
import {
  deleteStep,
  hasLease,
  type Holder,
  isWaiterEntry,
  waiterKey,
  whileHeld,
} from '../../../coordination/lock-transactions.ts'
import type { LockRequest, LockResponse, UnlockRequest, UnlockResponse } from '../../../wire/unary/locks.ts'
import type { BlockingCaller } from '../../queue/blocking-caller.ts'
import { KeyQueue, type QueueRules } from '../../queue/key-queue.ts'
import { CallError, invalidCall, isTransient, type LockStore } from './store.ts'
import { unpooled } from '../../../common/unpooled.ts'

/** `Locks.Lock`. */
export async function lock(
  store: LockStore,
  request: LockRequest,
  caller: BlockingCaller,
): Promise<LockResponse> {
  const { name, lease, mode } = request
  const permits = request.permits || 1
  checkWaiter('name', name, lease)
  if (permits > MAX_PERMITS) throw invalidCall(`permits must be at most ${MAX_PERMITS}, not ${permits}`)
  if (permits > 1 && request.value.length > 0)
    throw invalidCall('a lock with several permits cannot have a value: omit one of the two')
  if (mode === 'shared' && permits > 1) throw invalidCall(SHARED_WITH_PERMITS)
  if (mode === 'shared' && request.value.length > 0)
    throw invalidCall('a shared lock cannot have a value: omit the mode or the value')
  if (permitsIn(request.value) > 1)
    throw invalidCall('a value of the form permits=N is reserved for semaphores: set permits instead')
  const value =
    request.value.length > 0 ? request.value : unpooled(Buffer.from(claimValue({ mode, permits })))
  const holder = await takeTurn(store, { ...request, permits, value }, caller, (held) => held)
  if (holder === undefined)
    throw new CallError(refusal('LOCKED', `lock ${JSON.stringify(name)} is held by another client`))
  return holder
}

/** `Locks.Unlock`. */
export async function unlock(
  store: LockStore,
  { name, lease, token }: UnlockRequest,
  caller: Caller,
): Promise<UnlockResponse> {
  checkWaiter('name', name, lease)
  const key = Buffer.from(waiterKey(name, lease))
  const conditions = token === 0 ? [hasLease({ key, lease })] : whileHeld({ key, lease, token })
  const { succeeded } = await store.transact({ conditions, then: [deleteStep(key)], otherwise: [] }, caller)
  return { released: succeeded }
}

export function checkWaiter(field: string, name: string, lease: bigint): void {
  if (name === '') throw invalidCall(`the ${field} must not be empty`)
  if (lease === 0n) throw invalidCall('a lease is required: grant one with Kv.GrantLease')
}

interface TurnRequest extends Omit<LockRequest, 'mode'>, Pick<QueueRules, 'conditions' | 'mode' | 'reset'> {
  /** Another value that an earlier try may have given the key. */
  readonly laterValue?: Uint8Array
}

/**
 * Waits for a lock by the library's rules, and then calls `proceed`. Resolves to undefined if it is busy. If either step
 * fails, the caller leaves the queue, unless it is expected to repeat the call.
 */
export async function takeTurn<Result>(
  store: LockStore,
  request: TurnRequest,
  caller: BlockingCaller,
  proceed: (holder: Holder) => Result | Promise<Result>,
): Promise<Result | undefined> {
  const { name, lease, permits, value, laterValue = value } = request
  const queue = new KeyQueue(store, Buffer.from(name), {
    ...request,
    isWaiter: isWaiterEntry,
    watchesOwnKey: true,
  })
  const waiter = await queue.join(lease, value, caller, (existing) =>
    [value, laterValue].some((own) => Buffer.compare(own, existing) === 0) ? existing : undefined,
  )
  if (waiter === 'declined') throw await lostPlace(store, lease, caller)
  if (waiter === 'taken') {
    const key = JSON.stringify(waiterKey(name, lease))
    throw invalidCall(
      `the key ${key} is in use for other data, or by a call with other arguments: use another lease`,
    )
  }
  try {
    const result = await queue.wait(waiter, caller, request.noWait)
    if (result.type === 'lost') throw await lostPlace(store, lease, caller)
    if (result.type === 'mismatch') throw invalidCall(permitsMismatch(name, result.permits, permits))
    return result.type === 'turn' ? await proceed(waiter) : undefined
  } catch (error) {
    if (caller.cancelled || !isTransient(error)) await queue.leave(waiter, caller)
    throw error
  }
}

/** The node does not join again by itself, because the caller may have given up without its knowledge. */
export async function lostPlace(store: LockStore, lease: bigint, caller: Caller): Promise<CallError> {
  return new CallError(
    (await store.hasLease(lease, caller))
      ? refusal('UNAVAILABLE', "the caller's key was deleted or changed while it waited: repeat the call")
      : refusalFor(
          'LEASE_NOT_FOUND',
          `lease ${lease} ended during the wait: grant another, and keep it alive`,
        ),
  )
}
