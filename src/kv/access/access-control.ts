import { crc32 } from 'node:zlib'
import type { KeyRange } from '../../wire/keys/range.ts'
import { type AccessTable, type Role, type User, accessTable } from '../../wire/access/access-control.ts'
import type { Limits } from '../../wire/access/limits.ts'
import { NO_LIMITS } from '../limit-changes.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import { type ErrorDetail, refusal } from '../../wire/errors/error-detail.ts'
import { partitionPoint } from '../../common/binary-search.ts'
import { unpooled } from '../../common/unpooled.ts'
import { type CallerIdentity, nameOf, unauthenticated, bindingsOf } from './identity.ts'
import { KeyRangeSet } from './key-ranges.ts'
import type { RequiredPermissions } from './permissions.ts'
import { bindingId } from './issuers.ts'
import type { TokenKey } from '../../wire/access/token-table.ts'

/** The name of the user, and of the role, with all permissions. */
export const ROOT = 'root'

/** One user's effective permissions. */
interface UserPermissions {
  readonly isRoot: boolean
  readonly read: KeyRangeSet
  readonly write: KeyRangeSet
}

/** There is no limit on the number of external identities. */
const MAX_CACHED = 10_000

const EMPTY_TABLE: AccessTable = Object.freeze({ enabled: false, users: [], roles: [], changes: 0 })

/**
 * A cluster's users and roles. Immutable: a change creates a new instance. The model is etcd's: users have roles, and
 * roles grant read access, write access or both to key ranges.
 */
export class AccessControl {
  /** The state of a new cluster: access control is off. */
  static readonly NONE = new AccessControl(EMPTY_TABLE)

  readonly table: AccessTable
  /** The length of `encoded`. */
  readonly size: number
  /** False only for a table freshly imported from etcd, which sorts names by their bytes. */
  readonly isSorted: boolean
  #encoded: Uint8Array | undefined
  #checksum: number | undefined
  #revoked: ReadonlySet<string> | undefined
  #tokenKeys: ReadonlyMap<string, TokenKey> | undefined
  readonly #permissionCache = new Map<string, UserPermissions | undefined>()

  /**
   * @param previous the state that this table was derived from. If given, only the difference is encoded to compute
   *   the size
   */
  constructor(table: AccessTable, previous?: AccessControl) {
    this.table = table
    this.size = previous ? previous.size + sizeDelta(previous.table, table) : this.encoded.length
    this.isSorted = previous?.isSorted === true || (isSorted(table.users) && isSorted(table.roles))
  }

  /**
   * The stored form, which is empty for an empty table. Computed lazily, because a checkpoint needs only the last of
   * many changes.
   */
  get encoded(): Uint8Array {
    return (this.#encoded ??= unpooled(accessTable.encode(this.table)))
  }

  get checksum(): number {
    return (this.#checksum ??= this.size === 0 ? 0 : crc32(this.encoded))
  }

  /** The inverse of `encoded`. Throws WireError if the bytes are malformed. */
  static decode(encoded: Uint8Array): AccessControl {
    // Copied, because decoded byte fields are views of a record that should not be kept in memory.
    return encoded.length === 0
      ? AccessControl.NONE
      : new AccessControl(accessTable.decode(new Uint8Array(encoded)))
  }

  get enabled(): boolean {
    return this.table.enabled
  }

  /** The quotas and rate limits. They apply whether or not access control is on. */
  get limits(): Limits {
    return this.table.limits ?? NO_LIMITS
  }

  /** Grows with every change. */
  get version(): number {
    return this.table.changes + (this.table.tokens?.changes ?? 0)
  }

  get hasPasswords(): boolean {
    return this.table.users.some(({ password }) => password.length > 0)
  }

  tokenKey(id: string): TokenKey | undefined {
    return (this.#tokenKeys ??= new Map(this.table.tokens?.keys.map((key) => [key.id, key]))).get(id)
  }

  isRevoked(tokenId: string): boolean {
    return (this.#revoked ??= new Set(this.table.tokens?.revocations.map(({ id }) => id))).has(tokenId)
  }

  user(name: string): User | undefined {
    return this.#find(this.table.users, name)
  }

  /** True for a user, and for an external identity that has a role. */
  knows(identity: CallerIdentity): identity is string {
    return typeof identity === 'string' && this.#permissionsOf(identity) !== undefined
  }

  /** The roles of a user or an external identity. Undefined if it is unknown. */
  rolesOf(identity: string): readonly string[] | undefined {
    const ids = bindingsOf(identity)
    if (ids === undefined) return this.user(identity)?.roles
    const roles = (this.table.issuers ?? []).flatMap((issuer) =>
      issuer.bindings.flatMap((each) => (ids.includes(bindingId(issuer, each)) ? each.role : [])),
    )
    return roles.length > 0 ? [...new Set(roles)].sort() : undefined
  }

  role(name: string): Role | undefined {
    return this.#find(this.table.roles, name)
  }

  #find<Item extends Named>(all: readonly Item[], name: string): Item | undefined {
    const found = this.isSorted ? all[positionOf(all, name)] : all.find((each) => each.name === name)
    return found?.name === name ? found : undefined
  }

  /** Returns a refusal if the user lacks the required permissions, or undefined if the request is allowed. */
  refusalOf(identity: CallerIdentity, required: RequiredPermissions): ErrorDetail | undefined {
    if (!this.enabled) return undefined
    const granted = typeof identity === 'string' ? this.#permissionsOf(identity) : undefined
    if (granted === undefined) return unauthenticated(identity)
    if (granted.isRoot) return undefined
    if (required.adminOnly) return denied(`permission denied: ${nameOf(identity)} needs the ${ROOT} role`)
    for (const [access, ranges, permitted] of [
      ['read', required.read, granted.read],
      ['write', required.write, granted.write],
    ] as const) {
      const missing = ranges.find((range) => !permitted.covers(range))
      if (missing !== undefined)
        return denied(`permission denied: ${nameOf(identity)} cannot ${access} ${describeRange(missing)}`)
    }
    return undefined
  }

  /** The keys that a user may read or write. Undefined for administrators and for unknown users. */
  permittedKeys(identity: CallerIdentity, access: 'read' | 'write'): KeyRangeSet | undefined {
    const granted = typeof identity === 'string' ? this.#permissionsOf(identity) : undefined
    return granted?.isRoot === false ? granted[access] : undefined
  }

  /** All users and roles, without passwords and revocations. */
  get redacted(): AccessTable {
    const { tokens, users } = this.table
    return {
      ...this.table,
      users: users.map((user) => ({ ...user, password: NO_BYTES })),
      ...(tokens && { tokens: { ...tokens, revocations: [] } }),
    }
  }

  /** One user and their roles, without the password. */
  redactedFor(identity: CallerIdentity): AccessTable {
    const own = typeof identity === 'string' ? this.rolesOf(identity) : undefined
    const users = own === undefined ? [] : [{ name: nameOf(identity)!, password: NO_BYTES, roles: own }]
    const roles = this.table.roles.filter(({ name }) => users[0]?.roles.includes(name))
    return { ...this.table, users, roles, limits: undefined, issuers: undefined, tokens: undefined }
  }

  #permissionsOf(name: string): UserPermissions | undefined {
    if (!this.#permissionCache.has(name)) {
      if (this.#permissionCache.size >= MAX_CACHED) this.#permissionCache.clear()
      this.#permissionCache.set(name, this.#computePermissions(name))
    }
    return this.#permissionCache.get(name)
  }

  #computePermissions(name: string): UserPermissions | undefined {
    const roles = this.rolesOf(name)
    if (roles === undefined) return undefined
    const permissions = roles.flatMap((role) => this.role(role)?.permissions ?? [])
    return {
      isRoot: roles.includes(ROOT),
      read: new KeyRangeSet(permissions.filter(({ read }) => read)),
      write: new KeyRangeSet(permissions.filter(({ write }) => write)),
    }
  }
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

export interface Named {
  readonly name: string
}

/** The position of the first item whose name does not sort before this one. */
export function positionOf(sorted: readonly Named[], name: string): number {
  return partitionPoint(sorted.length, (i) => sorted[i]!.name < name)
}

function isSorted(all: readonly Named[]): boolean {
  return all.every(({ name }, i) => i === 0 || all[i - 1]!.name < name)
}

/**
 * How many bytes larger the encoding of `next` is. Items are encoded independently, so those in both tables cancel
 * out.
 */
function sizeDelta(previous: AccessTable, next: AccessTable): number {
  const [oldUsers, newUsers] = differingParts(previous.users, next.users)
  const [oldRoles, newRoles] = differingParts(previous.roles, next.roles)
  return (
    accessTable.encode({ ...next, users: newUsers, roles: newRoles }).length -
    accessTable.encode({ ...previous, users: oldUsers, roles: oldRoles }).length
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
