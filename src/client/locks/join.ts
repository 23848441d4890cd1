import { AbortedError, InvalidArgumentError } from '../../common/errors.ts'
import type { Claim } from '../../coordination/lock-queue.ts'
import {
  type Branch,
  isAdmitted,
  joinTransaction,
  type NewWaiter,
  PLAIN_RESPONSE_BYTES,
  PREVIEW_RESPONSE_BYTES,
  waiterKey,
} from '../../coordination/lock-transactions.ts'
import { stepResultsOf } from '../../wire/keys/transaction.ts'
import type { CommandResult, Transaction } from '../../wire/types.ts'
import { type CallOptions, type Value, valueBytes } from '../calls/arguments.ts'
import type { Lease, LeaseTerms } from '../leases/leases.ts'
import type { Namespace } from '../calls/namespace.ts'
import { promiseOf } from '../calls/promise.ts'
import type { Requests } from '../calls/requests.ts'
import { newLeaseId, type Runtime } from '../network/runtime.ts'
import { operationOf } from '../keys/transaction.ts'
import { paced } from '../calls/pacing.ts'

export interface StoreDeps {
  readonly namespace: Namespace
  readonly requests: Requests
}

export interface JoinDeps extends StoreDeps {
  readonly runtime: Runtime
  readonly isClosed: () => boolean
  /** Grants a lease that names this process as its owner. The key and its value stay as etcd's clients expect. */
  readonly grant: (id: bigint, terms: LeaseTerms & CallOptions) => Promise<Lease>
}

export interface JoinRequest extends Claim {
  readonly name: string
  readonly value: Value
}

/** A waiter's own place in a queue. */
export interface Place {
  readonly key: string
  readonly lease: Lease
  readonly token: number
  /** True if it is known to have had its turn from the start. */
  readonly isAdmitted: boolean
}

type Outcome = Branch & { readonly revision: number }

/** Joins the back of a queue, normally in one round trip. */
export async function join(
  deps: JoinDeps,
  request: JoinRequest,
  terms: LeaseTerms & CallOptions,
): Promise<Place> {
  for (let hasPreview = true; ;) {
    const waiter = newWaiter(deps, request)
    const transaction = joinTransaction(waiter, hasPreview)
    const maxBytes = hasPreview ? PREVIEW_RESPONSE_BYTES : PLAIN_RESPONSE_BYTES
    try {
      const { leases, outcome } = await grantAndTransact(deps, [waiter], transaction, terms, maxBytes)
      if (outcome.succeeded) return placeOf(request, leases[0]!, outcome, isAdmitted(waiter, outcome))
      // Unrelated data happens to use this key and must not be overwritten. A new lease gives a new key.
      discard(leases)
    } catch (error) {
      // The lease has expired while the write waited out an outage or a rate limit.
      if (lacksLease(error)) continue
      if (!hasPreview || !(error instanceof InvalidArgumentError)) throw error
      // Other data under the name may be too large for the response.
      hasPreview = false
    }
  }
}

/** Throws InvalidArgumentError. */
export function newWaiter(
  { namespace, runtime }: JoinDeps,
  { name, value, permits, mode }: JoinRequest,
): NewWaiter {
  const lease = newLeaseId(runtime)
  return {
    key: namespace.key(waiterKey(name, lease)),
    lease,
    value: valueBytes(value, namespace.limits),
    permits,
    mode,
  }
}

export function placeOf(
  { name }: JoinRequest,
  lease: Lease,
  { revision }: Outcome,
  isAdmitted: boolean,
): Place {
  return { key: waiterKey(name, BigInt(lease.id)), lease, token: revision, isAdmitted }
}

/**
 * Sends the grants of the waiters' leases together with a transaction that needs them, since a session's writes are
 * applied in order. After a failure, the leases are revoked, and with them any key that was written.
 */
export async function grantAndTransact(
  deps: JoinDeps,
  waiters: readonly NewWaiter[],
  transaction: Transaction,
  { ttlMs, ...call }: LeaseTerms & CallOptions,
  maxResponseBytes: number,
): Promise<{ leases: Lease[]; outcome: Outcome }> {
  const grants = waiters.map(({ lease }) => deps.grant(lease, { ttlMs, ...call }))
  const send = (): Promise<Outcome> => transact(deps, transaction, call, maxResponseBytes)
  const sent = send()
  // If a grant fails, its error is the cause of this one.
  sent.catch(() => {})
  try {
    const leases = await Promise.all(grants)
    const outcome = await sent.catch((error: unknown) => {
      if (!lacksLease(error)) throw error
      // It has overtaken a grant that was refused at first. That could happen to every new lease too.
      return send()
    })
    return { leases, outcome }
  } catch (error) {
    for (const grant of grants) grant.then((lease) => lease.revoke()).catch(() => {})
    // The outcome of the writes is of no interest then, because closing revokes their leases.
    throw deps.isClosed() ? new AbortedError('the client is closed', { cause: error }) : error
  }
}

/** Runs a transaction whose keys already have the namespace's prefix. */
export async function transact(
  { namespace, requests }: StoreDeps,
  transaction: Transaction,
  call: CallOptions,
  maxResponseBytes?: number,
): Promise<Outcome> {
  const operation = operationOf(transaction, namespace.limits, maxResponseBytes)
  const { revision, succeeded, results } = await promiseOf<CommandResult>(
    'transaction',
    undefined,
    (resolve, reject) => requests.write(operation, paced(call), resolve, reject),
  )
  return { revision, succeeded, results: stepResultsOf(results) }
}

/** Revokes leases without making the caller wait: the cluster may be unreachable. */
export function discard(leases: readonly Lease[]): void {
  for (const lease of leases) void lease[Symbol.asyncDispose]()
}

function lacksLease(error: unknown): boolean {
  return error instanceof InvalidArgumentError && error.reason === 'LEASE_NOT_FOUND'
}
