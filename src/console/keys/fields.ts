import { InvalidArgumentError } from '../../errors.ts'
import { LARGEST_LEASE } from '../../wire/leases.ts'
import { keyString } from '../../wire/transaction.ts'
import type { KeyEntry } from '../../wire/types.ts'
import type { KeyState, KeyValue } from './types.ts'

// Translates between the fields of the console's JSON and the store's types. A bad field is an InvalidArgumentError.

/** Reads a field of the type `Bytes`. */
export function bytesIn<Request>(request: Request, name: keyof Request & string): Buffer {
  const field = request[name]
  if (typeof field === 'string' && !/[^\0-\xff]/.test(field)) return Buffer.from(field, 'latin1')
  throw new InvalidArgumentError(`"${name}" must be a string with one character per byte`)
}

/** Reads bytes that must not be empty. An empty prefix would mean all keys. */
export function keyIn<Request>(request: Request, name: keyof Request & string): Buffer {
  const key = bytesIn(request, name)
  if (key.length === 0) throw new InvalidArgumentError(`"${name}" must not be empty`)
  return key
}

/** Reads a revision. */
export function revisionIn<Request>(request: Request, name: keyof Request & string, least = 0): number {
  const field = request[name]
  if (typeof field === 'number' && Number.isSafeInteger(field) && field >= least) return field
  throw new InvalidArgumentError(`"${name}" must be a revision: an integer of at least ${least}`)
}

/** Reads a value. */
export function valueIn({ base64 }: { readonly base64?: unknown }): Buffer {
  const value = Buffer.from(typeof base64 === 'string' ? base64 : '', 'base64')
  if (value.toString('base64') !== base64) throw new InvalidArgumentError('"base64" must be padded base64')
  return value
}

/** Reads the ids of leases. */
export function leasesIn({ leases }: { readonly leases?: unknown }): bigint[] {
  const isId = (id: unknown): id is string =>
    typeof id === 'string' && /^[1-9]\d{0,18}$/.test(id) && BigInt(id) <= LARGEST_LEASE
  if (Array.isArray(leases) && leases.length > 0 && leases.every(isId)) return leases.map(BigInt)
  throw new InvalidArgumentError('"leases" must be a list of IDs, each a string of digits')
}

/** Writes an entry without its value. */
export function stateOf({ key, createRevision, modRevision, version, lease }: KeyEntry): KeyState {
  return {
    key: keyString(key),
    createRevision,
    modRevision,
    version,
    lease: lease ? String(lease) : undefined,
  }
}

/** Writes an entry with its value. Returns undefined for none, and for a deletion. */
export function keyValueOf(entry: KeyEntry | undefined): KeyValue | undefined {
  if (entry === undefined || entry.version === 0) return undefined
  return { ...stateOf(entry), base64: Buffer.from(entry.value).toString('base64') }
}
