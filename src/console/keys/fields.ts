import { InvalidArgumentError } from '../../common/errors.ts'
import { MAX_LEASE_ID } from '../../wire/keys/leases.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import type { KeyEntry } from '../../wire/types.ts'
import { type UsageReport, usageReport } from '../../wire/admin/usage.ts'
import { type KeyState, type KeyValue, MAX_TTL_MS, PAGE_ROWS, type Preview, type Sizes } from './types.ts'

// Converts between the console's JSON fields and the store's types. An invalid field throws InvalidArgumentError.

const PREVIEW_BYTES = 120

/** Parses a field of type `Bytes`. */
export function parseBytes<Request>(request: Request, name: keyof Request & string): Buffer {
  const field = request[name]
  if (typeof field === 'string' && !/[^\0-\xff]/.test(field)) return Buffer.from(field, 'latin1')
  throw new InvalidArgumentError(`"${name}" must be a string with one character per byte`)
}

/** Parses a non-empty `Bytes` field. An empty prefix would match all keys. */
export function parseKey<Request>(request: Request, name: keyof Request & string): Buffer {
  const key = parseBytes(request, name)
  if (key.length === 0) throw new InvalidArgumentError(`"${name}" must not be empty`)
  return key
}

export function parseRevision<Request>(request: Request, name: keyof Request & string, min = 0): number {
  const field = request[name]
  if (typeof field === 'number' && Number.isSafeInteger(field) && field >= min) return field
  throw new InvalidArgumentError(`"${name}" must be a revision: an integer of at least ${min}`)
}

export function parseCount<Request>(request: Request, name: keyof Request & string): number {
  const field = request[name]
  if (typeof field === 'number' && Number.isSafeInteger(field) && field >= 0) return field
  throw new InvalidArgumentError(`"${name}" must be an integer of at least 0`)
}

export function parseKeys({ keys }: { readonly keys?: unknown }): Buffer[] {
  if (Array.isArray(keys) && keys.length <= PAGE_ROWS)
    return keys.map((key: unknown) => parseKey({ key }, 'key'))
  throw new InvalidArgumentError(`"keys" must be a list of at most ${PAGE_ROWS} keys`)
}

export function parseValue({ base64 }: { readonly base64?: unknown }): Buffer {
  const value = Buffer.from(typeof base64 === 'string' ? base64 : '', 'base64')
  if (value.toString('base64') !== base64) throw new InvalidArgumentError('"base64" must be padded base64')
  return value
}

export function parseTtl({ ttlMs }: { readonly ttlMs?: unknown }): number | undefined {
  if (ttlMs === undefined) return undefined
  if (typeof ttlMs === 'number' && Number.isInteger(ttlMs) && ttlMs >= 1 && ttlMs <= MAX_TTL_MS) return ttlMs
  throw new InvalidArgumentError(`"ttlMs" must be an integer from 1 to ${MAX_TTL_MS}`)
}

export function parseResume({ resume }: { readonly resume?: unknown }): UsageReport | undefined {
  if (resume === undefined) return undefined
  try {
    if (typeof resume === 'string') return usageReport.decode(Buffer.from(resume, 'base64'))
  } catch (error) {
    if (!(error instanceof WireError)) throw error
  }
  throw new InvalidArgumentError('"resume" must come from the previous response')
}

export function parseLeaseIds({ leases }: { readonly leases?: unknown }): bigint[] {
  const isId = (id: unknown): id is string =>
    typeof id === 'string' && /^[1-9]\d{0,18}$/.test(id) && BigInt(id) <= MAX_LEASE_ID
  if (Array.isArray(leases) && leases.length > 0 && leases.every(isId)) return leases.map(BigInt)
  throw new InvalidArgumentError('"leases" must be a list of IDs, each a string of digits')
}

/** Converts an entry, omitting its value. */
export function stateOf({ key, createRevision, modRevision, version, lease }: KeyEntry): KeyState {
  return {
    key: keyString(key),
    createRevision,
    modRevision,
    version,
    lease: lease ? String(lease) : undefined,
  }
}

/** Converts an entry, including its value. Returns undefined for a missing entry or a deletion. */
export function keyValueOf(entry: KeyEntry | undefined): KeyValue | undefined {
  if (entry === undefined || entry.version === 0) return undefined
  const { buffer, byteOffset, length } = entry.value
  return { ...stateOf(entry), base64: Buffer.from(buffer, byteOffset, length).toString('base64') }
}

export function previewOf(value: Uint8Array): Preview {
  return { start: keyString(value.subarray(0, PREVIEW_BYTES)), size: value.length }
}

/** Converts a finished usage report. */
export function sizesOf({ total, children, restCount }: UsageReport): Sizes {
  const smallest = restCount > 0 ? children.at(-1) : undefined
  return {
    bytes: total.bytes,
    historyBytes: total.historyBytes,
    scanned: total.keys + total.versions,
    folders: children
      .filter(({ isKey, isTruncated }) => !isKey && !isTruncated)
      .map(({ name, bytes }) => ({ key: keyString(name), bytes })),
    maxUnlistedBytes: smallest && smallest.bytes + smallest.historyBytes,
  }
}
