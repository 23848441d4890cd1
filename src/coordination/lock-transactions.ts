// The transactions that join and leave the queue of a lock or election. Keys are the store's, with any namespace.
import { type Claim, isTurn } from './lock-queue.ts'
import { keyAfter, type KeyRange, prefixEnd, WHOLE_RANGE } from '../wire/keys/range.ts'
import { keyString, type StepResponse } from '../wire/keys/transaction.ts'
import type { Condition, KeyEntry, Step, Transaction } from '../wire/types.ts'

/** A join reads at most this many keys, however long the queue is. With more, the leader would count it as heavy. */
const PREVIEW_KEYS = 16

/** The response limit for a join that reads keys. Every node keeps the response, and other data may share the prefix. */
export const PREVIEW_RESPONSE_BYTES = 16 * 1024

/** The response limit for a transaction that reads no keys. */
export const PLAIN_RESPONSE_BYTES = 64

/** A waiter's key, which is named as in `waiterKey`. */
export interface WaiterKey {
  readonly key: Uint8Array
  readonly lease: bigint
}

export interface NewWaiter extends WaiterKey, Claim {
  readonly value: Uint8Array
}

export interface Holder extends WaiterKey {
  /** The revision that created the key. */
  readonly token: number
}

/** The decoded result of a transaction, which may be a nested one. */
export interface Branch {
  readonly succeeded: boolean
  readonly results: readonly StepResponse[]
}

/** As in etcd's clients: the queue's name, a slash, and the lease id in hexadecimal. */
export function waiterKey(name: string, lease: bigint): string {
  return `${name}/${lease.toString(16)}`
}

/** The range of a waiter's queue. */
export function queueOf({ key, lease }: WaiterKey): KeyRange {
  const from = key.subarray(0, -lease.toString(16).length)
  return { from, to: prefixEnd(from) }
}

/**
 * Joins the back of a queue, unless other data has the waiter's key. Its revision is the waiter's token.
 *
 * @param hasPreview also reads the queue, for `isAdmitted`
 */
export function joinTransaction(waiter: NewWaiter, hasPreview: boolean): Transaction {
  const keysOnly = waiter.permits === 1 && waiter.mode !== 'shared'
  const query = { ...WHOLE_RANGE, ...queueOf(waiter), limit: PREVIEW_KEYS, keysOnly }
  const preview: Step[] = hasPreview ? [{ type: 'range', ...query }] : []
  return { conditions: [isEmpty(only(waiter.key))], then: [...preview, putStep(waiter)], otherwise: [] }
}

/** True if the result of a join proves that it is the waiter's turn. Otherwise, use `findNeighbors`. */
export function isAdmitted(waiter: NewWaiter, { results: [preview] }: Branch): boolean {
  if (preview?.type !== 'range' || preview.rest?.more === true) return false
  const prefixLength = queueOf(waiter).from.length
  const ahead = Array.from(preview.entries, (entry) => entry!).filter((entry) =>
    isWaiterEntry(entry, prefixLength),
  )
  return isTurn(ahead, waiter)
}

/** False for other data under a queue's prefix, and for the waiters of nested queues. */
export function isWaiterEntry({ key, lease }: KeyEntry, prefixLength: number): boolean {
  return lease !== 0n && keyString(key.subarray(prefixLength)) === lease.toString(16)
}

/** Passes the turn on. It succeeds only if the holder still had it. The lease remains to be revoked. */
export function releaseTransaction(holder: Holder): Transaction {
  return { conditions: whileHeld(holder), then: [deleteStep(holder.key)], otherwise: [] }
}

export function whileHeld(holder: Holder): Condition[] {
  return [wasCreatedAt(holder.key, holder.token), hasLease(holder)]
}

/** Like `whileHeld`, for an entry that has been read. */
export function isHeld({ lease, token }: Holder, entry: KeyEntry | undefined): boolean {
  return entry?.createRevision === token && entry.lease === lease
}

export function wasCreatedAt(key: Uint8Array, revision: number): Condition {
  return { ...only(key), subject: 'createRevision', comparison: 'equal', with: revision }
}

export function isUnchanged(key: Uint8Array, modRevision: number): Condition {
  return { ...only(key), subject: 'modRevision', comparison: 'equal', with: modRevision }
}

export function hasLease({ key, lease }: WaiterKey): Condition {
  return { ...only(key), subject: 'lease', comparison: 'equal', with: lease }
}

export function hasValue(key: Uint8Array, value: Uint8Array): Condition {
  return { ...only(key), subject: 'value', comparison: 'equal', with: value }
}

export function only(key: Uint8Array): KeyRange {
  return { from: key, to: keyAfter(key) }
}

/** A node decides this from the first key in the range. */
export function isEmpty(range: KeyRange): Condition {
  return { ...range, subject: 'version', comparison: 'equal', with: 0 }
}

export function putStep(
  put: Pick<Extract<Step, { type: 'put' }>, 'key' | 'value' | 'lease' | 'ttlMs'>,
): Step {
  const { key, value, lease, ttlMs } = put
  return { type: 'put', key, value, lease, ttlMs, previous: false }
}

export function deleteStep(key: Uint8Array): Step {
  return { type: 'delete', ...only(key), previous: false }
}

export function getStep(key: Uint8Array): Step {
  return { type: 'range', ...WHOLE_RANGE, ...only(key), limit: 1 }
}

/** The entry that a `getStep` has found. */
export function entryIn(result: StepResponse | undefined): KeyEntry | undefined {
  const [entry] = result?.type === 'range' ? result.entries : []
  return entry
}
