import { OldLevel } from '../old-levels.ts'
import {
  type AccessTable,
  type Role,
  type User,
  type Permission,
  type AccessChange,
  isPasswordHash,
} from '../../wire/access/access-control.ts'
import { isLimitAction, type Limits, type Quota } from '../../wire/access/limits.ts'
import { limitsAfter, withCopiedQuotas } from '../limit-changes.ts'
import { type ErrorDetail, invalid, refusalFor } from '../../wire/errors/error-detail.ts'
import type { ErrorReason } from '../../common/errors.ts'
import { AccessControl, type Named, positionOf, ROOT } from './access-control.ts'
import { ISSUER_ACTIONS, issuerOfName, issuersAfter } from './issuers.ts'
import { tokenTable } from '../../wire/access/token-table.ts'

/** The maximum total size of all users and roles, in bytes. Every checkpoint writes them. */
export const MAX_ACCESS_CONTROL_BYTES = 256 * 1024

/** The names allowed below feature level `EtcdRules`. */
const PLAIN_NAME = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,127}$/

/**
 * Names appear in messages and logs, so they cannot contain control characters, line separators or characters that
 * change the text direction. A leading space is reserved for failed logins. The characters are listed explicitly,
 * because all nodes must agree and Unicode properties depend on the Node.js version.
 */
export const NAME = /^(?! )[^\0-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]{1,128}$/

/** Thrown to refuse a change. */
class RefusedChangeError extends Error {
  readonly reason: ErrorReason

  constructor(message: string, reason: ErrorReason = 'INVALID_REQUEST') {
    super(message)
    this.reason = reason
  }
}

/**
 * Returns the state after a change, or a refusal.
 *
 * @param featureLevel the active feature level
 */
export function applyAccessChange(
  accessControl: AccessControl,
  change: AccessChange,
  featureLevel: number,
): AccessControl | ErrorDetail {
  try {
    return successorOf(accessControl, tableAfter(accessControl, change, featureLevel))
  } catch (error) {
    if (error instanceof RefusedChangeError) return refusalFor(error.reason, error.message)
    throw error
  }
}

/** Returns the state after a standby has copied its source's quotas, or a refusal. */
export function applyCopiedQuotas(
  accessControl: AccessControl,
  quotas: readonly Quota[],
): AccessControl | ErrorDetail {
  const limits = withCopiedQuotas(accessControl.limits, quotas)
  return 'code' in limits ? limits : successorOf(accessControl, withLimits(accessControl.table, limits))
}

/**
 * Returns the state after an offline reset: the root user exists, and has its role and this password hash. The size
 * limit does not apply, so that a reset is always possible.
 */
export function withRootPassword(accessControl: AccessControl, password: Uint8Array): AccessControl {
  const roles = [...new Set([ROOT, ...(accessControl.user(ROOT)?.roles ?? [])])].sort()
  const table = withUser(accessControl, { name: ROOT, password, roles })
  return new AccessControl({ ...table, changes: table.changes + 1 })
}

function successorOf(previous: AccessControl, table: AccessTable): AccessControl | ErrorDetail {
  const next = new AccessControl({ ...table, changes: previous.table.changes + 1 }, previous)
  // Keys and revocations have limits of their own.
  const tokenBytes = table.tokens ? tokenTable.size(7, table.tokens, true) : 0
  if (next.size - tokenBytes <= MAX_ACCESS_CONTROL_BYTES) return next
  const contents = table.limits === undefined ? 'users and roles' : 'users, roles and limits'
  return invalid(`the total size of all ${contents} cannot exceed ${MAX_ACCESS_CONTROL_BYTES} bytes`)
}

function withLimits(table: AccessTable, limits: Limits): AccessTable {
  return { ...table, limits: limits.quotas.length + limits.rateLimits.length > 0 ? limits : undefined }
}

function tableAfter(accessControl: AccessControl, change: AccessChange, featureLevel: number): AccessTable {
  const { table } = accessControl
  const { action, user, role, password } = change
  if (password.length > 0 && !isPasswordHash(password))
    throw new RefusedChangeError('the password is not hashed in a scrypt format that this version supports')
  if (featureLevel >= OldLevel.Limits && isLimitAction(action)) {
    const limits = limitsAfter(accessControl.limits, change, NAME)
    if ('code' in limits) throw new RefusedChangeError(limits.message)
    return withLimits(table, limits)
  }
  if (featureLevel >= OldLevel.Issuers && ISSUER_ACTIONS.has(action)) {
    const issuers = issuersAfter(table, change, featureLevel)
    if ('code' in issuers) throw new RefusedChangeError(issuers.message)
    const bound = action === 'bind' ? change.issuer!.bindings[0]!.role : ROOT
    if (bound !== ROOT) roleOf(accessControl, bound)
    return { ...table, issuers: issuers.length > 0 ? issuers : undefined }
  }
  switch (action) {
    case 'enable':
      if (accessControl.user(ROOT)?.roles.includes(ROOT) !== true)
        throw new RefusedChangeError(
          `add the user ${ROOT} first, or nobody could turn access control off again`,
          'NO_ROOT_USER',
        )
      return { ...table, enabled: true }
    case 'disable':
      return { ...table, enabled: false }
    case 'addUser':
      if (accessControl.user(user) !== undefined)
        throw new RefusedChangeError(`there is a user ${user} already`, 'USER_EXISTS')
      if (issuerOfName(table, user) !== undefined)
        throw new RefusedChangeError(`names that start with ${user.split('#')[0]}# belong to that issuer`)
      return withUser(accessControl, {
        name: validateName(user, featureLevel),
        password,
        roles: user === ROOT ? [ROOT] : [],
      })
    case 'deleteUser':
      if (user === ROOT && table.enabled)
        throw new RefusedChangeError(`cannot delete the ${ROOT} user while rights are checked`, 'ROOT_IN_USE')
      return withoutUser(table, userOf(accessControl, user))
    case 'setPassword':
      return withUser(accessControl, { ...userOf(accessControl, user), password })
    case 'grantRole': {
      const existing = userOf(accessControl, user)
      if (role !== ROOT) roleOf(accessControl, role)
      if (existing.roles.includes(role)) return table
      return withUser(accessControl, { ...existing, roles: [...existing.roles, role].sort() })
    }
    case 'revokeRole': {
      const existing = userOf(accessControl, user)
      if (!existing.roles.includes(role))
        throw new RefusedChangeError(`${user} does not have the role ${role}`, 'ROLE_NOT_GRANTED')
      if (user === ROOT && role === ROOT && table.enabled)
        throw new RefusedChangeError(
          `cannot revoke this role from ${ROOT} while rights are checked`,
          'ROOT_IN_USE',
        )
      return withUser(accessControl, { ...existing, roles: existing.roles.filter((each) => each !== role) })
    }
    case 'addRole':
      if (role === ROOT || accessControl.role(role) !== undefined)
        throw new RefusedChangeError(`there is a role ${role} already`, 'ROLE_EXISTS')
      return withRole(accessControl, { name: validateName(role, featureLevel), permissions: [] })
    case 'deleteRole': {
      const deleted = roleOf(accessControl, role)
      return {
        ...table,
        roles: table.roles.filter((each) => each !== deleted),
        ...(table.issuers && {
          issuers: table.issuers.map((each) => ({
            ...each,
            bindings: each.bindings.filter((binding) => binding.role !== role),
          })),
        }),
        users: table.users.map((each) =>
          each.roles.includes(role) ? { ...each, roles: each.roles.filter((name) => name !== role) } : each,
        ),
      }
    }
    case 'grantPermission': {
      const existing = roleOf(accessControl, role)
      const permission = permissionOf(change)
      const others = existing.permissions.filter((each) => !hasSameKeys(each, permission))
      return withRole(accessControl, { ...existing, permissions: [...others, permission] })
    }
    case 'revokePermission': {
      const existing = roleOf(accessControl, role)
      const permission = permissionOf(change)
      const permissions = existing.permissions.filter((each) => !hasSameKeys(each, permission))
      if (permissions.length === existing.permissions.length)
        throw new RefusedChangeError(
          `${role} has no permission for exactly these keys`,
          'PERMISSION_NOT_GRANTED',
        )
      return withRole(accessControl, { ...existing, permissions })
    }
    default:
      throw new RefusedChangeError(`unknown access control action ${JSON.stringify(action)}`)
  }
}

function validateName(name: string, featureLevel: number): string {
  const allowsUnicode = featureLevel >= OldLevel.EtcdRules
  if ((allowsUnicode ? NAME : PLAIN_NAME).test(name)) return name
  const allowed = allowsUnicode
    ? 'visible characters, with no leading space'
    : 'letters, digits, dots, dashes, underscores and @'
  throw new RefusedChangeError(`invalid name ${JSON.stringify(name)}: use up to 128 ${allowed}`)
}

function userOf(accessControl: AccessControl, name: string): User {
  const user = accessControl.user(name)
  if (user === undefined)
    throw new RefusedChangeError(`there is no user ${JSON.stringify(name)}`, 'USER_NOT_FOUND')
  return user
}

function roleOf(accessControl: AccessControl, name: string): Role {
  const role = accessControl.role(name)
  if (role !== undefined) return role
  if (name === ROOT)
    throw new RefusedChangeError(`the ${ROOT} role has all permissions and cannot be changed`)
  throw new RefusedChangeError(`there is no role ${JSON.stringify(name)}`, 'ROLE_NOT_FOUND')
}

function permissionOf({ permission }: AccessChange): Permission {
  if (permission === null) throw new RefusedChangeError('a permission change requires a key range')
  const { from, to } = permission
  if (to.length > 0 && Buffer.compare(from, to) >= 0) throw new RefusedChangeError('the key range is empty')
  return permission
}

function hasSameKeys(a: Permission, b: Permission): boolean {
  return Buffer.compare(a.from, b.from) === 0 && Buffer.compare(a.to, b.to) === 0
}

function withUser({ table, isSorted }: AccessControl, user: User): AccessTable {
  return { ...table, users: withItem(table.users, user, isSorted) }
}

function withoutUser(table: AccessTable, user: User): AccessTable {
  return { ...table, users: table.users.toSpliced(table.users.indexOf(user), 1) }
}

function withRole({ table, isSorted }: AccessControl, role: Role): AccessTable {
  return { ...table, roles: withItem(table.roles, role, isSorted) }
}

/** Adds or replaces an item. Users and roles are sorted by name, so that equal tables have the same encoding. */
function withItem<Item extends Named>(all: readonly Item[], item: Item, isSorted: boolean): Item[] {
  const sorted = isSorted ? all : all.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const at = positionOf(sorted, item.name)
  return sorted.toSpliced(at, sorted[at]?.name === item.name ? 1 : 0, item)
}
