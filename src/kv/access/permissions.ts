import type { AllFields } from '../../common/all-fields.ts'
import { type KeyRange, keyAfter } from '../../wire/keys/range.ts'
import type { Operation } from '../../wire/types.ts'
import type { CallerIdentity } from './identity.ts'
import type { KeyVisitor } from '../../wire/commands/definition.ts'
import type { PutOperation } from '../../wire/commands/put.ts'
import { definitionOf } from '../../wire/commands/table.ts'

/** The permissions that a request requires. */
export interface RequiredPermissions {
  readonly read: readonly KeyRange[]
  readonly write: readonly KeyRange[]
  /** True if only an administrator may make the request. */
  readonly adminOnly?: boolean
}

/** Allowed for any authenticated user. */
export const ANY_USER: RequiredPermissions = Object.freeze({ read: [], write: [] })
/** Required for changes to the cluster itself. */
export const ADMIN_ONLY: RequiredPermissions = Object.freeze({ ...ANY_USER, adminOnly: true })

/** The range that contains only this key. */
export function rangeOf(key: Uint8Array): KeyRange {
  return { from: key, to: keyAfter(key) }
}

/** True if the operation sets the user's own password. */
export function isOwnPassword(operation: Operation, user: CallerIdentity): boolean {
  return operation.type === 'rights' && operation.action === 'setPassword' && operation.user === user
}

/** True if the operation revokes one of the user's own tokens. */
export function isOwnToken(operation: Operation, user: CallerIdentity): boolean {
  return (
    operation.type === 'rights' &&
    operation.action === 'revokeToken' &&
    operation.tokens !== undefined &&
    operation.user === user
  )
}

/**
 * The permissions that a write requires. Returning previous values also requires read permission.
 *
 * @param keysOf returns the keys that are deleted along with a lease, or just those that the user may not write
 */
export function permissionsForWrite(
  operation: Operation,
  keysOf: (lease: bigint) => readonly Uint8Array[],
  otherUsersKeys: (lease: bigint) => readonly Uint8Array[] = () => [],
): RequiredPermissions {
  // The most frequent write needs no visitor.
  if (operation.type === 'put') {
    const put: AllFields<PutOperation, 'key' | 'lease' | 'previous' | 'ttlMs' | 'type' | 'value'> = operation
    if (!put.previous) return { read: [], write: [rangeOf(put.key)] }
  }
  const { adminOnly, visit } = definitionOf(operation)
  if (adminOnly) return ADMIN_ONLY
  const ranges = new RequiredRanges(keysOf)
  visit(operation, ranges)
  const { reads, writes, sharedLeases } = ranges
  if (sharedLeases !== undefined)
    for (const lease of sharedLeases) writes.push(...otherUsersKeys(lease).map(rangeOf))
  return { read: reads, write: writes }
}

class RequiredRanges implements KeyVisitor {
  readonly reads: KeyRange[] = []
  readonly writes: KeyRange[] = []
  /** Once each, because a lease may have very many keys to check. */
  sharedLeases: Set<bigint> | undefined
  readonly #keysOf: (lease: bigint) => readonly Uint8Array[]

  constructor(keysOf: (lease: bigint) => readonly Uint8Array[]) {
    this.#keysOf = keysOf
  }

  read(key: Uint8Array): void {
    this.reads.push(rangeOf(key))
  }

  readRange(range: KeyRange): void {
    this.reads.push(range)
  }

  put(key: Uint8Array): void {
    this.writes.push(rangeOf(key))
  }

  delete(key: Uint8Array): void {
    this.writes.push(rangeOf(key))
  }

  deleteRange(range: KeyRange): void {
    this.writes.push(range)
  }

  grantLease(): void {}

  revokeLease(lease: bigint): void {
    for (const key of this.#keysOf(lease)) this.delete(key)
  }

  shareLease(lease: bigint): void {
    this.sharedLeases ??= new Set()
    this.sharedLeases.add(lease)
  }
}

/** The target of a read, for permission checks. */
export interface ReadTarget {
  readonly keys: readonly Uint8Array[]
  readonly range?: KeyRange | undefined
  /** All users and roles. */
  readonly rights?: boolean | undefined
  /** With `rights`: only the caller and their roles. */
  readonly own?: boolean | undefined
}

/** The permissions that a read requires. Listing the keys of leases also requires read permission on those keys. */
export function permissionsForRead({ keys, range, rights, own }: ReadTarget): RequiredPermissions {
  if (rights) return own ? ANY_USER : ADMIN_ONLY
  if (range !== undefined) return { read: [range], write: [] }
  return { read: keys.map(rangeOf), write: [] }
}
