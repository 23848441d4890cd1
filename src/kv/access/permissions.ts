import { type KeyRange, keyAfter } from '../../wire/range.ts'
import type { Step, Transaction, Operation } from '../../wire/types.ts'
import type { CallerIdentity } from './identity.ts'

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
  switch (operation.type) {
    case 'put':
    case 'delete': {
      const range = [rangeOf(operation.key)]
      return { read: operation.previous ? range : [], write: range }
    }
    case 'increment':
    case 'cas': {
      const range = [rangeOf(operation.key)]
      return { read: range, write: range }
    }
    case 'putMany':
      return { read: [], write: operation.puts.map(({ key }) => rangeOf(key)) }
    case 'transaction': {
      const leases = new Set<bigint>()
      const { read, write } = permissionsForTransaction(operation, leases)
      if (operation.etcdRules) for (const lease of leases) write.push(...otherUsersKeys(lease).map(rangeOf))
      return { read, write }
    }
    case 'grantLease':
      return ANY_USER
    case 'revokeLease':
      return { read: [], write: keysOf(operation.lease).map(rangeOf) }
    case 'compact':
    case 'rights':
      return ADMIN_ONLY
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

/**
 * Both branches of a transaction count, because the branch taken reveals what its conditions read.
 *
 * @param leases collects the leases that keys are attached to, once each, because a lease may have very many keys to
 *   check
 */
function permissionsForTransaction(
  { conditions, then, otherwise }: Transaction,
  leases: Set<bigint>,
): { read: KeyRange[]; write: KeyRange[] } {
  const read: KeyRange[] = [...conditions]
  const write: KeyRange[] = []
  const add = (step: Step): void => {
    if (step.type === 'transaction') {
      const inner = permissionsForTransaction(step, leases)
      read.push(...inner.read)
      write.push(...inner.write)
    } else if (step.type === 'range') read.push(step)
    else {
      const range = step.type === 'put' ? rangeOf(step.key) : step
      write.push(range)
      if (step.type === 'put' && step.lease) leases.add(step.lease)
      if (step.previous || (step.type === 'put' && step.increment !== undefined)) read.push(range)
    }
  }
  for (const step of [...then, ...otherwise]) add(step)
  return { read, write }
}
