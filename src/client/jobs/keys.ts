import { InvalidArgumentError, PermissionDeniedError } from '../../common/errors.ts'
import { unpooled } from '../../common/unpooled.ts'
import {
  detailsIn,
  detailsKey,
  foreignRecord,
  ownerOfDetails,
  recordKey,
  tokenIn,
} from '../../coordination/job-record.ts'
import type { CallOptions } from '../calls/arguments.ts'
import type { QueueClient } from '../locks/queue.ts'
import type { Entry } from '../calls/results.ts'
import type { TransactionBody, TransactionResult } from '../keys/transaction.ts'
import type { Namespace } from '../calls/namespace.ts'
import type { StoredJob } from '../../coordination/job-transactions.ts'
import { pacedByDefault } from '../calls/pacing.ts'

/** The client methods that jobs use. */
export interface JobClient extends QueueClient {
  transaction(body: TransactionBody, options?: CallOptions): Promise<TransactionResult>
}

export function checkJobId(id: string): void {
  if (typeof id !== 'string' || id === '') throw new InvalidArgumentError('the id must be a non-empty string')
}

export function storedJob(namespace: Namespace, id: string, rememberMs: number): StoredJob {
  const keyOf = (key: string): Uint8Array => unpooled(namespace.key(key))
  return { recordKey: keyOf(recordKey(id)), detailsKey: keyOf(detailsKey(id)), rememberMs }
}

/** False if the record's key does not exist. Throws InvalidArgumentError if it holds anything but a record. */
export function isRecord(id: string, entry: { readonly value: Uint8Array } | undefined): boolean {
  if (entry === undefined) return false
  if (tokenIn(entry.value) !== undefined) return true
  throw new InvalidArgumentError(foreignRecord(id))
}

export async function isDone(client: JobClient, id: string, call: CallOptions): Promise<boolean> {
  return isRecord(id, (await client.read([recordKey(id)], pacedByDefault(call))).entries[0])
}

/** True if an id is the key of another job's details, as when a worker runs a job for each key that it lists. */
export async function namesDetails(client: JobClient, id: string, call: CallOptions): Promise<boolean> {
  const owner = ownerOfDetails(id)
  const entry = owner === undefined ? undefined : await readDetails(client, owner, call)
  return entry !== undefined && detailsIn(entry.value) !== undefined
}

/** A job needs permission only for `ID/`, which does not cover its details. */
export async function readDetails(
  client: JobClient,
  id: string,
  call: CallOptions,
): Promise<Entry | undefined> {
  try {
    return (await client.read([detailsKey(id)], pacedByDefault(call))).entries[0]
  } catch (error) {
    if (error instanceof PermissionDeniedError) return undefined
    throw error
  }
}
