import { crc32 } from 'node:zlib'
import { Level } from './feature-level.ts'
import { type KeyRange, keyAfter } from '../wire/range.ts'
import {
  type RightsTable,
  type Role,
  type User,
  rightsTable,
  type Permission,
  type RightsChange,
  isPasswordHash,
} from '../wire/access-control.ts'
import { isLimitAction, type Limits, type Quota } from '../wire/limits.ts'
import { limitsAfter, NO_LIMITS, withCopiedQuotas } from './limit-changes.ts'
import { NO_BYTES } from '../wire/protobuf.ts'
import { keyString } from '../wire/transaction.ts'
import type { Step, Transaction, Operation } from '../wire/types.ts'
import { type ErrorDetail, invalid, refusal, refusalFor } from '../wire/error-detail.ts'
import type { ErrorReason } from '../errors.ts'

/** The name of the user, and of the role, with all permissions. */
export const ROOT = 'root'

/** The placeholder name for a caller with a wrong user name or password. No real user can have it. */
export const INVALID_LOGIN = ''

/** The placeholder name for a caller with an invalid token. No real user can have it, or the ones below. */
export const INVALID_TOKEN = ' wrong token'

/** The placeholder name for a caller with an expired token. */
export const EXPIRED_TOKEN = ' expired'

/**
 * The placeholder name for a caller who cannot be authenticated right now, because too many password checks are in
 * progress.
 */
export const THROTTLED_LOGIN = ' '

/** One user's effective permissions. */
interface UserPermissions {
  readonly isRoot: boolean
  readonly read: KeyRangeSet
  readonly write: KeyRangeSet
}

const EMPTY_TABLE: RightsTable = Object.freeze({ enabled: false, users: [], roles: [], changes: 0 })

/**
 * A cluster's users and roles. Immutable: a change creates a new instance. The model is etcd's: users have roles, and
 * roles grant read access, write access or both to key ranges.
 */
export class AccessControl {
  /** The state of a new cluster: access control is off. */
  static readonly NONE = new AccessControl(EMPTY_TABLE)

  readonly table: RightsTable
  /** The length of `encoded`. */
  readonly size: number
  /** False only for a table freshly imported from etcd, which sorts names by their bytes. */
  readonly isSorted: boolean
  #encoded: Uint8Array | undefined
  #checksum: number | undefined
  readonly #permissionCache = new Map<string, UserPermissions | undefined>()

  /**
   * @param previous the state that this table was derived from. If given, only the difference is encoded to compute
   *   the size
   */
  constructor(table: RightsTable, previous?: AccessControl) {
    this.table = table
    this.size = previous ? previous.size + sizeDelta(previous.table, table) : this.encoded.length
    this.isSorted = previous?.isSorted === true || (isSorted(table.users) && isSorted(table.roles))
  }

  /**
   * The stored form, which is empty for an empty table. Computed lazily, because a checkpoint needs only the last of
   * many changes.
   */
  get encoded(): Uint8Array {
    return (this.#encoded ??= rightsTable.encode(this.table))
  }

  get checksum(): number {
    return (this.#checksum ??= this.size === 0 ? 0 : crc32(this.encoded))
  }

  /** The inverse of `encoded`. Throws WireError if the bytes are malformed. */
  static decode(encoded: Uint8Array): AccessControl {
    // Copied, because decoded byte fields are views of a record that should not be kept in memory.
    return encoded.length === 0
      ? AccessControl.NONE
      : new AccessControl(rightsTable.decode(new Uint8Array(encoded)))
  }

  get enabled(): boolean {
    return this.table.enabled
  }

  /** The quotas and rate limits. They apply whether or not access control is on. */
  get limits(): Limits {
    return this.table.limits ?? NO_LIMITS
  }

  user(name: string): User | undefined {
    return this.#find(this.table.users, name)
  }

  role(name: string): Role | undefined {
    return this.#find(this.table.roles, name)
  }

  #find<Item extends Named>(all: readonly Item[], name: string): Item | undefined {
    const found = this.isSorted ? all[positionOf(all, name)] : all.find((each) => each.name === name)
    return found?.name === name ? found : undefined
  }

  /**
   * Returns a refusal if the user lacks the required permissions, or undefined if the request is allowed.
   *
   * @param user undefined if the caller is anonymous
   */
  refusalOf(user: string | undefined, required: RequiredPermissions): ErrorDetail | undefined {
    if (!this.enabled) return undefined
    const granted = user === undefined ? undefined : this.#permissionsOf(user)
    if (granted === undefined) return unauthenticated(user)
    if (granted.isRoot) return undefined
    if (required.adminOnly) return denied(`permission denied: ${user} needs the ${ROOT} role`)
    for (const [access, ranges, permitted] of [
      ['read', required.read, granted.read],
      ['write', required.write, granted.write],
    ] as const) {
      const missing = ranges.find((range) => !permitted.covers(range))
      if (missing !== undefined)
        return denied(`permission denied: ${user} cannot ${access} ${describeRange(missing)}`)
    }
    return undefined
  }

  /** The keys that a user may read or write. Undefined for administrators and for unknown users. */
  permittedKeys(name: string | undefined, access: 'read' | 'write'): KeyRangeSet | undefined {
    const granted = name === undefined ? undefined : this.#permissionsOf(name)
    return granted?.isRoot === false ? granted[access] : undefined
  }

  /** All users and roles, without passwords. */
  get redacted(): RightsTable {
    return { ...this.table, users: this.table.users.map((user) => ({ ...user, password: NO_BYTES })) }
  }

  /** One user and their roles, without the password. */
  redactedFor(user: string | undefined): RightsTable {
    const found = user === undefined ? undefined : this.user(user)
    const users = found === undefined ? [] : [{ ...found, password: NO_BYTES }]
    const roles = this.table.roles.filter(({ name }) => users[0]?.roles.includes(name))
    return { ...this.table, users, roles, limits: undefined }
  }

  #permissionsOf(name: string): UserPermissions | undefined {
    if (!this.#permissionCache.has(name)) this.#permissionCache.set(name, this.#computePermissions(name))
    return this.#permissionCache.get(name)
  }

  #computePermissions(name: string): UserPermissions | undefined {
    const user = this.user(name)
    if (user === undefined) return undefined
    const permissions = user.roles.flatMap((role) => this.role(role)?.permissions ?? [])
    return {
      isRoot: user.roles.includes(ROOT),
      read: new KeyRangeSet(permissions.filter(({ read }) => read)),
      write: new KeyRangeSet(permissions.filter(({ write }) => write)),
    }
  }
}

/** The error messages for anonymous callers and for the placeholder names. */
const AUTH_MESSAGES: ReadonlyMap<string | undefined, string> = new Map([
  [undefined, 'authentication required: provide a user name and password, a token, or a certificate'],
  [INVALID_LOGIN, 'invalid user name or password'],
  [INVALID_TOKEN, "the token is invalid, or its user's password has changed: request a new token"],
  [EXPIRED_TOKEN, 'the token has expired: request a new one'],
])

/** Returns the refusal for a caller who is not one of the cluster's users. */
export function unauthenticated(user: string | undefined): ErrorDetail {
  if (user === THROTTLED_LOGIN)
    return refusal('RESOURCE_EXHAUSTED', 'too many password checks in progress: try again later')
  return refusal('UNAUTHENTICATED', AUTH_MESSAGES.get(user) ?? `there is no user ${JSON.stringify(user)}`)
}

function denied(message: string): ErrorDetail {
  return refusal('PERMISSION_DENIED', message)
}

/** Describes a key range for an error message. */
function describeRange({ from, to }: KeyRange): string {
  const quoted = (key: Uint8Array): string => JSON.stringify(Buffer.from(key).toString())
  const isOneKey = to !== undefined && to.length === from.length + 1 && to.at(-1) === 0
  if (isOneKey) return `key ${quoted(from)}`
  if (from.length === 0 && to === undefined) return 'all keys'
  return to === undefined
    ? `all keys from ${quoted(from)} onward`
    : `all keys from ${quoted(from)} to ${quoted(to)}`
}

/**
 * The keys in [`from`, `to`), as latin1 strings, which sort like the bytes. Without `to`, the span has no upper
 * bound.
 */
interface Span {
  readonly from: string
  readonly to: string | undefined
}

/**
 * The keys that a user may read or write. Adjacent ranges are merged, so two permissions together allow a range that
 * spans both.
 */
export class KeyRangeSet {
  readonly #spans: readonly Span[]
  /** The same spans as bytes. */
  readonly #bounds: readonly (readonly [from: Uint8Array, to: Uint8Array | undefined])[]

  constructor(permissions: readonly Permission[]) {
    const spans = permissions.map(({ from, to }): Span => ({
      from: keyString(from),
      to: to.length === 0 ? undefined : keyString(to),
    }))
    this.#spans = mergeSpans(spans.sort((a, b) => (a.from < b.from ? -1 : a.from > b.from ? 1 : 0)))
    this.#bounds = this.#spans.map(({ from, to }) => [
      Buffer.from(from, 'latin1'),
      to === undefined ? undefined : Buffer.from(to, 'latin1'),
    ])
  }

  /** True if the set contains a key. `compare` compares that key with another, which avoids copying it. */
  includes(compare: (key: Uint8Array) => number): boolean {
    // The ranges are sorted and disjoint, so only the last one that starts at or before the key can contain it.
    let low = 0
    let high = this.#bounds.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (compare(this.#bounds[middle]![0]) >= 0) low = middle + 1
      else high = middle
    }
    if (low === 0) return false
    const [, to] = this.#bounds[low - 1]!
    return to === undefined || compare(to) < 0
  }

  /** The parts of a range that are in the set, in order. */
  within(range: KeyRange): KeyRange[] {
    const isBefore = (key: Uint8Array, end: Uint8Array | undefined): boolean =>
      end === undefined || Buffer.compare(key, end) < 0
    return this.#bounds
      .map(([from, to]) => ({
        from: isBefore(from, range.from) ? range.from : from,
        to: to !== undefined && isBefore(to, range.to) ? to : range.to,
      }))
      .filter(({ from, to }) => isBefore(from, to))
  }

  /** True if the set contains every key in this range. */
  covers(range: KeyRange): boolean {
    const from = keyString(range.from)
    const to = range.to === undefined ? undefined : keyString(range.to)
    return this.#spans.some(
      (span) => span.from <= from && (span.to === undefined || (to !== undefined && to <= span.to)),
    )
  }
}

function mergeSpans(sorted: readonly Span[]): Span[] {
  const spans: Span[] = []
  for (const span of sorted) {
    const last = spans.at(-1)
    if (last === undefined || (last.to !== undefined && last.to < span.from)) spans.push(span)
    else if (last.to !== undefined && (span.to === undefined || span.to > last.to))
      spans[spans.length - 1] = { from: last.from, to: span.to }
  }
  return spans
}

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
export function isOwnPassword(operation: Operation, user: string | undefined): boolean {
  return operation.type === 'rights' && operation.action === 'setPassword' && operation.user === user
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

/** What a read accesses. */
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
      if (step.previous) read.push(range)
    }
  }
  for (const step of [...then, ...otherwise]) add(step)
  return { read, write }
}

/** The maximum total size of all users and roles, in bytes. Every checkpoint writes them. */
export const MAX_ACCESS_CONTROL_BYTES = 256 * 1024

/** The names allowed below feature level `EtcdRules`. */
const PLAIN_NAME = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,127}$/

/**
 * Names appear in messages and logs, so they cannot contain control characters, line separators or characters that
 * change the text direction. A leading space is reserved for placeholder names. The characters are listed explicitly,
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
  change: RightsChange,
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

function successorOf(previous: AccessControl, table: RightsTable): AccessControl | ErrorDetail {
  const next = new AccessControl({ ...table, changes: previous.table.changes + 1 }, previous)
  if (next.size <= MAX_ACCESS_CONTROL_BYTES) return next
  const contents = table.limits === undefined ? 'users and roles' : 'users, roles and limits'
  return invalid(`the total size of all ${contents} cannot exceed ${MAX_ACCESS_CONTROL_BYTES} bytes`)
}

function withLimits(table: RightsTable, limits: Limits): RightsTable {
  return { ...table, limits: limits.quotas.length + limits.rateLimits.length > 0 ? limits : undefined }
}

function tableAfter(accessControl: AccessControl, change: RightsChange, featureLevel: number): RightsTable {
  const { table } = accessControl
  const { action, user, role, password } = change
  if (password.length > 0 && !isPasswordHash(password))
    throw new RefusedChangeError('the password is not hashed in a scrypt format that this version supports')
  if (featureLevel >= Level.Limits && isLimitAction(action)) {
    const limits = limitsAfter(accessControl.limits, change, NAME)
    if ('code' in limits) throw new RefusedChangeError(limits.message)
    return withLimits(table, limits)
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
  const allowsUnicode = featureLevel >= Level.EtcdRules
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

function permissionOf({ permission }: RightsChange): Permission {
  if (permission === null) throw new RefusedChangeError('a permission change requires a key range')
  const { from, to } = permission
  if (to.length > 0 && Buffer.compare(from, to) >= 0) throw new RefusedChangeError('the key range is empty')
  return permission
}

function hasSameKeys(a: Permission, b: Permission): boolean {
  return Buffer.compare(a.from, b.from) === 0 && Buffer.compare(a.to, b.to) === 0
}

function withUser({ table, isSorted }: AccessControl, user: User): RightsTable {
  return { ...table, users: withItem(table.users, user, isSorted) }
}

function withoutUser(table: RightsTable, user: User): RightsTable {
  return { ...table, users: table.users.toSpliced(table.users.indexOf(user), 1) }
}

function withRole({ table, isSorted }: AccessControl, role: Role): RightsTable {
  return { ...table, roles: withItem(table.roles, role, isSorted) }
}

interface Named {
  readonly name: string
}

/** Adds or replaces an item. Users and roles are sorted by name, so that equal tables have the same encoding. */
function withItem<Item extends Named>(all: readonly Item[], item: Item, isSorted: boolean): Item[] {
  const sorted = isSorted ? all : all.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const at = positionOf(sorted, item.name)
  return sorted.toSpliced(at, sorted[at]?.name === item.name ? 1 : 0, item)
}

/** The position of the first item whose name does not sort before this one. */
function positionOf(sorted: readonly Named[], name: string): number {
  let low = 0
  let high = sorted.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (sorted[middle]!.name < name) low = middle + 1
    else high = middle
  }
  return low
}

function isSorted(all: readonly Named[]): boolean {
  return all.every(({ name }, i) => i === 0 || all[i - 1]!.name < name)
}

/**
 * How many bytes larger the encoding of `next` is. Items are encoded independently, so those in both tables cancel
 * out.
 */
function sizeDelta(previous: RightsTable, next: RightsTable): number {
  const [oldUsers, newUsers] = differingParts(previous.users, next.users)
  const [oldRoles, newRoles] = differingParts(previous.roles, next.roles)
  return (
    rightsTable.encode({ ...next, users: newUsers, roles: newRoles }).length -
    rightsTable.encode({ ...previous, users: oldUsers, roles: oldRoles }).length
  )
}

/** Both lists without their common prefix and suffix. */
function differingParts<Item>(a: readonly Item[], b: readonly Item[]): [Item[], Item[]] {
  if (a === b) return [[], []]
  const common = Math.min(a.length, b.length)
  let start = 0
  while (start < common && a[start] === b[start]) start++
  let end = 0
  while (start + end < common && a[a.length - 1 - end] === b[b.length - 1 - end]) end++
  return [a.slice(start, a.length - end), b.slice(start, b.length - end)]
}
