// A key's lifetime is its lease, and a write without one makes the key permanent.
import type { LeaseInfo } from '../../../client/leases/lease-admin.ts'
import type { Entry } from '../../../client/calls/results.ts'
import { keyAfter, keyString } from '../../../client/keys/scan.ts'
import {
  BalsaError,
  InvalidArgumentError,
  PermissionDeniedError,
  TimeoutError,
} from '../../../common/errors.ts'
import { callOptions } from '../../global-options.ts'
import type { Call } from '../../with-client.ts'
import { tryExtraRead } from './extra-reads.ts'

/** A range's leases are looked up in batches, limited to this many entries and this many bytes of values. */
const BATCH_ENTRIES = 1000
const BATCH_BYTES = 1024 * 1024

export interface KeepTtlFlag {
  readonly keepTtl?: boolean
}

interface Put {
  readonly key: Uint8Array
  readonly value: Uint8Array
  /** Replaces the key's lease. */
  readonly ttlMs?: number | undefined
}

/** Writes distinct keys atomically, each with the lease that it has at that moment. */
export function putKeepingLeases(puts: readonly Put[], call: Call): Promise<{ revision: number }> {
  const keys = puts.map(({ key }) => key)
  return untilUncontended(call, async () => {
    const leases = await leaseIdsOf(keys, call)
    const guards = keys.map((key, i) => ({ key, leaseId: leases[i] ?? '0' }))
    const then = puts.map(({ key, value, ttlMs }, i) =>
      ttlMs === undefined ? { put: key, value, leaseId: leases[i] } : { put: key, value, ttlMs },
    )
    const result = await call.client.transaction({ if: guards, then }, callOptions(call.options))
    return result.succeeded ? result : undefined
  })
}

/** Repeats a read and a conditional write while they return undefined, or a lease ends between them. */
export async function untilUncontended<Result>(
  { options }: Call,
  attempt: () => Promise<Result | undefined>,
): Promise<Result> {
  const deadline = performance.now() + options.timeoutMs
  do {
    const result = await attempt().catch(ignoreEndedLease)
    if (result !== undefined) return result
  } while (performance.now() < deadline)
  throw new TimeoutError('the keys are being modified too fast for --keep-ttl; try again, or raise --timeout')
}

export function ignoreEndedLease(error: unknown): undefined {
  if (error instanceof BalsaError && error.reason === 'LEASE_NOT_FOUND') return undefined
  throw error
}

/** The keys that have a lease now. This is only for warnings, so it finds none if the lookup fails or is skipped. */
export async function expiringAmong(keys: readonly Uint8Array[], call: Call): Promise<Uint8Array[]> {
  if (keys.length === 0) return []
  const leases = await tryExtraRead(call, 'whether overwritten keys had a TTL or lease', (brief) =>
    leaseIdsOf(keys, brief),
  )
  return keys.filter((_, i) => leases?.[i] !== undefined)
}

/**
 * The current lease of each key, without reading any value. Keys that are close together are scanned. Others need a
 * transaction, which is one request for any number of ranges, but goes through the log.
 */
async function leaseIdsOf(keys: readonly Uint8Array[], call: Call): Promise<(string | undefined)[]> {
  const sorted = keys.toSorted((a, b) => Buffer.compare(a, b))
  const range = { from: sorted[0]!, to: keyAfter(sorted.at(-1)!) }
  const limit = 2 * keys.length
  const options = { ...latest(call), keysOnly: true, limit, pageSize: limit }
  try {
    const leases = new Map<string, string | undefined>()
    for await (const { key, lease } of call.client.scan(range, options)) leases.set(keyString(key), lease)
    if (leases.size < limit) return keys.map((key) => leases.get(keyString(key)))
  } catch (error) {
    // The keys in between may be forbidden, and the range's end may be too long.
    if (!(error instanceof PermissionDeniedError || error instanceof InvalidArgumentError)) throw error
  }
  const then = keys.map((key) => ({ scan: { key }, keysOnly: true }))
  const { results } = await call.client.transaction({ then }, callOptions(call.options))
  return results.map((result) => ('entries' in result ? result.entries[0]?.lease : undefined))
}

/** The options of a read that a write depends on. */
export function latest({ options }: Call) {
  return { ...callOptions(options), consistency: 'linearizable' } as const
}

/** The leases of some entries by id, without those that have ended. */
export async function liveLeases(
  entries: readonly (Entry | undefined)[],
  { client, options }: Call,
): Promise<Map<string, LeaseInfo>> {
  const ids = [...new Set(entries.flatMap((entry) => entry?.lease ?? []))]
  const leases = ids.length === 0 ? [] : await client.leases({ ids, timeoutMs: options.timeoutMs })
  return new Map(leases.map((lease) => [lease.id, lease]))
}

/** Groups a range's entries for `liveLeases`. */
export async function* inBatches(entries: AsyncIterable<Entry>): AsyncGenerator<Entry[]> {
  let batch: Entry[] = []
  let bytes = 0
  for await (const entry of entries) {
    batch.push(entry)
    bytes += entry.value.length
    if (batch.length < BATCH_ENTRIES && bytes < BATCH_BYTES) continue
    yield batch
    batch = []
    bytes = 0
  }
  if (batch.length > 0) yield batch
}
