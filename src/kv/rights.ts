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
  isHashed,
} from '../wire/rights.ts'
import { NO_BYTES } from '../wire/protobuf.ts'
import { keyString } from '../wire/transaction.ts'
import type { Step, Transaction, Operation } from '../wire/types.ts'
import { type ErrorDetail, invalid, refusal, refusalFor } from '../wire/error-detail.ts'
import type { ErrorReason } from '../errors.ts'

/** The user, and the role, that may do everything. */
export const ROOT = 'root'

/** The name of whoever gives a wrong name or password. Nobody can have it. */
export const WRONG = ''

/** The name of whoever gives a wrong token. Nobody can have it, nor the next ones. */
export const WRONG_TOKEN = ' wrong token'

/** The name of whoever gives a token that was valid once. */
export const EXPIRED = ' expired'

/** The name of whoever cannot be known now, because too many passwords are being checked. */
export const TOO_MANY = ' '

/** The rights of one user. */
interface Allowance {
  readonly isRoot: boolean
  readonly read: Reach
  readonly write: Reach
}

const NOBODY_ASKED: RightsTable = Object.freeze({ enabled: false, users: [], roles: [], changes: 0 })

/**
 * The users and roles of a cluster, a value: a change makes another one. The model is etcd's: users have roles, and roles
 * grant reading, writing or both on ranges of keys.
 */
export class Rights {
  /** The rights of a new cluster: nobody is asked who they are. */
  static readonly NONE = new Rights(NOBODY_ASKED)

  readonly table: RightsTable
  /** The length of `encoded`. */
  readonly size: number
  /** False only for a table as it was imported from etcd, which orders names by their bytes. */
  readonly isSorted: boolean
  #encoded: Uint8Array | undefined
  #checksum: number | undefined
  readonly #allowances = new Map<string, Allowance | undefined>()

  /** @param previous the rights of which this table is a change. Then only the difference is encoded */
  constructor(table: RightsTable, previous?: Rights) {
    this.table = table
    this.size = previous ? previous.size + growth(previous.table, table) : this.encoded.length
    this.isSorted = previous?.isSorted === true || (isSorted(table.users) && isSorted(table.roles))
  }

  /** As stored; empty if there is nothing. Made on demand: a checkpoint needs only the last of many changes. */
  get encoded(): Uint8Array {
    return (this.#encoded ??= rightsTable.encode(this.table))
  }

  get checksum(): number {
    return (this.#checksum ??= this.size === 0 ? 0 : crc32(this.encoded))
  }

  /** Throws a WireError if the bytes are not those of `encoded`. */
  static decode(encoded: Uint8Array): Rights {
    // Strings are decoded, and bytes are views of a record that need not stay in memory.
    return encoded.length === 0 ? Rights.NONE : new Rights(rightsTable.decode(new Uint8Array(encoded)))
  }

  get enabled(): boolean {
    return this.table.enabled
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
   * Returns the refusal of a request of this user; undefined if it is allowed.
   *
   * @param user undefined if it is not known who asks
   */
  refusalOf(user: string | undefined, needs: Needs): ErrorDetail | undefined {
    if (!this.enabled) return undefined
    const allowance = user === undefined ? undefined : this.#allowanceOf(user)
    if (allowance === undefined) return unauthenticated(user)
    if (allowance.isRoot) return undefined
    if (needs.isAdministration) return denied(`permission denied: ${user} needs the ${ROOT} role`)
    for (const [what, ranges, reach] of [
      ['read', needs.read, allowance.read],
      ['write', needs.write, allowance.write],
    ] as const) {
      const missing = ranges.find((range) => !reach.covers(range))
      if (missing !== undefined) return denied(`permission denied: ${user} cannot ${what} ${inWords(missing)}`)
    }
    return undefined
  }

  /** The keys that a user may read, or write. Undefined for administrators, and for somebody who is no user. */
  reachOf(name: string | undefined, what: 'read' | 'write'): Reach | undefined {
    const allowance = name === undefined ? undefined : this.#allowanceOf(name)
    return allowance?.isRoot === false ? allowance[what] : undefined
  }

  /** All users and roles, without the passwords. */
  get shown(): RightsTable {
    return { ...this.table, users: this.table.users.map((user) => ({ ...user, password: NO_BYTES })) }
  }

  /** One user and their roles, without the password. */
  shownOf(user: string | undefined): RightsTable {
    const found = user === undefined ? undefined : this.user(user)
    const users = found === undefined ? [] : [{ ...found, password: NO_BYTES }]
    const roles = this.table.roles.filter(({ name }) => users[0]?.roles.includes(name))
    return { ...this.table, users, roles }
  }

  #allowanceOf(name: string): Allowance | undefined {
    if (!this.#allowances.has(name)) this.#allowances.set(name, this.#allowance(name))
    return this.#allowances.get(name)
  }

  #allowance(name: string): Allowance | undefined {
    const user = this.user(name)
    if (user === undefined) return undefined
    const permissions = user.roles.flatMap((role) => this.role(role)?.permissions ?? [])
    return {
      isRoot: user.roles.includes(ROOT),
      read: new Reach(permissions.filter(({ read }) => read)),
      write: new Reach(permissions.filter(({ write }) => write)),
    }
  }
}

/** The answers to those with names that nobody can have. */
const IN_WORDS: ReadonlyMap<string | undefined, string> = new Map([
  [undefined, 'authentication required: provide a user name and password, a token, or a certificate'],
  [WRONG, 'invalid user name or password'],
  [WRONG_TOKEN, "the token is invalid, or its user's password has changed: request a new token"],
  [EXPIRED, 'the token has expired: request a new one'],
])

/** Returns the refusal of a request of somebody who is no user of the cluster. */
export function unauthenticated(user: string | undefined): ErrorDetail {
  if (user === TOO_MANY)
    return refusal('RESOURCE_EXHAUSTED', 'too many password checks in progress: try again later')
  return refusal('UNAUTHENTICATED', IN_WORDS.get(user) ?? `there is no user ${JSON.stringify(user)}`)
}

function denied(message: string): ErrorDetail {
  return refusal('PERMISSION_DENIED', message)
}

/** Names the keys of a range. */
function inWords({ from, to }: KeyRange): string {
  const quoted = (key: Uint8Array): string => JSON.stringify(Buffer.from(key).toString())
  const isOneKey = to !== undefined && to.length === from.length + 1 && to.at(-1) === 0
  if (isOneKey) return `key ${quoted(from)}`
  if (from.length === 0 && to === undefined) return 'all keys'
  return to === undefined
    ? `all keys from ${quoted(from)} onward`
    : `all keys from ${quoted(from)} to ${quoted(to)}`
}

/** Keys from `from` on and before `to`, as latin1 strings, which sort like the bytes. Without `to`, to the end. */
interface Span {
  readonly from: string
  readonly to: string | undefined
}

/** The keys that somebody may read, or write. Ranges that touch are one: two rights together allow a range over both. */
export class Reach {
  readonly #spans: readonly Span[]
  /** The same as bytes. */
  readonly #bounds: readonly (readonly [from: Uint8Array, to: Uint8Array | undefined])[]

  constructor(permissions: readonly Permission[]) {
    const spans = permissions.map(({ from, to }): Span => ({
      from: keyString(from),
      to: to.length === 0 ? undefined : keyString(to),
    }))
    this.#spans = merged(spans.sort((a, b) => (a.from < b.from ? -1 : a.from > b.from ? 1 : 0)))
    this.#bounds = this.#spans.map(({ from, to }) => [
      Buffer.from(from, 'latin1'),
      to === undefined ? undefined : Buffer.from(to, 'latin1'),
    ])
  }

  /** True if a key is within reach. `compare` compares it with another one, so that nobody has to copy it. */
  includes(compare: (key: Uint8Array) => number): boolean {
    // The ranges are in order, and apart. So only the last one that begins at or before the key can have it.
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

  /** The parts of a range that are within reach, in order. */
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

  /** True if all keys of this range are within reach. */
  covers(range: KeyRange): boolean {
    const from = keyString(range.from)
    const to = range.to === undefined ? undefined : keyString(range.to)
    return this.#spans.some(
      (span) => span.from <= from && (span.to === undefined || (to !== undefined && to <= span.to)),
    )
  }
}

function merged(sorted: readonly Span[]): Span[] {
  const spans: Span[] = []
  for (const span of sorted) {
    const last = spans.at(-1)
    if (last === undefined || (last.to !== undefined && last.to < span.from)) spans.push(span)
    else if (last.to !== undefined && (span.to === undefined || span.to > last.to))
      spans[spans.length - 1] = { from: last.from, to: span.to }
  }
  return spans
}

/** The rights that a request needs. */
export interface Needs {
  readonly read: readonly KeyRange[]
  readonly write: readonly KeyRange[]
  /** Only an administrator may do it. */
  readonly isAdministration?: boolean
}

/** Everybody may do it who is a user. */
export const NOTHING: Needs = Object.freeze({ read: [], write: [] })
/** The rights that changes of the cluster itself need. */
export const ADMINISTRATION: Needs = Object.freeze({ ...NOTHING, isAdministration: true })

/** The range that has only this key. */
export function rangeOf(key: Uint8Array): KeyRange {
  return { from: key, to: keyAfter(key) }
}

/** True if users set their own password. */
export function isOwnPassword(operation: Operation, user: string | undefined): boolean {
  return operation.type === 'rights' && operation.action === 'setPassword' && operation.user === user
}

/**
 * The rights that a write needs. Whoever is told what was there needs the right to read it, too.
 *
 * @param keysOf returns the keys of a lease, which go with it, or only those that the user may not write
 */
export function needsOf(
  operation: Operation,
  keysOf: (lease: bigint) => readonly Uint8Array[],
  keysOfOthers: (lease: bigint) => readonly Uint8Array[] = () => [],
): Needs {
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
      const { read, write } = needsOfAll(operation, leases)
      if (operation.etcdRules) for (const lease of leases) write.push(...keysOfOthers(lease).map(rangeOf))
      return { read, write }
    }
    case 'grantLease':
      return NOTHING
    case 'revokeLease':
      return { read: [], write: keysOf(operation.lease).map(rangeOf) }
    case 'compact':
    case 'rights':
      return ADMINISTRATION
  }
}

/** The object of a read. */
export interface Reading {
  readonly keys: readonly Uint8Array[]
  readonly range?: KeyRange | undefined
  /** All users and roles. */
  readonly rights?: boolean | undefined
  /** With `rights`: only the caller and their roles. */
  readonly own?: boolean | undefined
}

/** The rights that a read needs. If it asks for the keys of leases, it needs the right to read them, too. */
export function needsOfRead({ keys, range, rights, own }: Reading): Needs {
  if (rights) return own ? NOTHING : ADMINISTRATION
  if (range !== undefined) return { read: [range], write: [] }
  return { read: keys.map(rangeOf), write: [] }
}

/**
 * Both ways of a transaction count: which one is taken would tell what its conditions read.
 *
 * @param leases gets the leases to which keys are attached, each once: one may have very many keys to look at
 */
function needsOfAll(
  { conditions, then, otherwise }: Transaction,
  leases: Set<bigint>,
): { read: KeyRange[]; write: KeyRange[] } {
  const read: KeyRange[] = [...conditions]
  const write: KeyRange[] = []
  const add = (step: Step): void => {
    if (step.type === 'transaction') {
      const inner = needsOfAll(step, leases)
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

/** The most bytes that all users and roles may have. Each checkpoint writes them. */
export const MAX_RIGHTS_BYTES = 256 * 1024

/** Names until the level `EtcdRules` is in force. */
const PLAIN_NAME = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,127}$/

/**
 * Names are shown in messages and logs. So they have neither control characters, nor those that end a line or change the direction of
 * text. A space in front is for names that nobody can have. All nodes have to agree, and what Unicode knows of a character depends
 * on the version of Node: so these are listed.
 */
export const NAME = /^(?! )[^\0-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ufeff]{1,128}$/

/** A change is refused. */
class Problem extends Error {
  readonly reason: ErrorReason

  constructor(message: string, reason: ErrorReason = 'INVALID_REQUEST') {
    super(message)
    this.reason = reason
  }
}

/** Returns the rights after a change, or its refusal. @param featureLevel that in force */
export function changed(rights: Rights, change: RightsChange, featureLevel: number): Rights | ErrorDetail {
  try {
    const changes = rights.table.changes + 1
    const next = new Rights({ ...tableAfter(rights, change, featureLevel), changes }, rights)
    if (next.size > MAX_RIGHTS_BYTES)
      return invalid(`the total size of all users and roles cannot exceed ${MAX_RIGHTS_BYTES} bytes`)
    return next
  } catch (error) {
    if (error instanceof Problem) return refusalFor(error.reason, error.message)
    throw error
  }
}

function tableAfter(rights: Rights, change: RightsChange, featureLevel: number): RightsTable {
  const { table } = rights
  const { action, user, role, password } = change
  if (password.length > 0 && !isHashed(password))
    throw new Problem('the password is not hashed in a scrypt format that this version supports')
  switch (action) {
    case 'enable':
      if (rights.user(ROOT)?.roles.includes(ROOT) !== true)
        throw new Problem(`add the user ${ROOT} first, or nobody could turn access control off again`, 'NO_ROOT_USER')
      return { ...table, enabled: true }
    case 'disable':
      return { ...table, enabled: false }
    case 'addUser':
      if (rights.user(user) !== undefined) throw new Problem(`there is a user ${user} already`, 'USER_EXISTS')
      return withUser(rights, {
        name: named(user, featureLevel),
        password,
        roles: user === ROOT ? [ROOT] : [],
      })
    case 'deleteUser':
      if (user === ROOT && table.enabled)
        throw new Problem(`cannot delete the ${ROOT} user while rights are checked`, 'ROOT_IN_USE')
      return withoutUser(table, userOf(rights, user))
    case 'setPassword':
      return withUser(rights, { ...userOf(rights, user), password })
    case 'grantRole': {
      const known = userOf(rights, user)
      if (role !== ROOT) roleOf(rights, role)
      if (known.roles.includes(role)) return table
      return withUser(rights, { ...known, roles: [...known.roles, role].sort() })
    }
    case 'revokeRole': {
      const known = userOf(rights, user)
      if (!known.roles.includes(role))
        throw new Problem(`${user} does not have the role ${role}`, 'ROLE_NOT_GRANTED')
      if (user === ROOT && role === ROOT && table.enabled)
        throw new Problem(`cannot revoke this role from ${ROOT} while rights are checked`, 'ROOT_IN_USE')
      return withUser(rights, { ...known, roles: known.roles.filter((each) => each !== role) })
    }
    case 'addRole':
      if (role === ROOT || rights.role(role) !== undefined)
        throw new Problem(`there is a role ${role} already`, 'ROLE_EXISTS')
      return withRole(rights, { name: named(role, featureLevel), permissions: [] })
    case 'deleteRole': {
      const gone = roleOf(rights, role)
      return {
        ...table,
        roles: table.roles.filter((each) => each !== gone),
        users: table.users.map((each) =>
          each.roles.includes(role) ? { ...each, roles: each.roles.filter((name) => name !== role) } : each,
        ),
      }
    }
    case 'grantPermission': {
      const known = roleOf(rights, role)
      const permission = permissionOf(change)
      const others = known.permissions.filter((each) => !hasSameKeys(each, permission))
      return withRole(rights, { ...known, permissions: [...others, permission] })
    }
    case 'revokePermission': {
      const known = roleOf(rights, role)
      const permission = permissionOf(change)
      const permissions = known.permissions.filter((each) => !hasSameKeys(each, permission))
      if (permissions.length === known.permissions.length)
        throw new Problem(`${role} has no permission for exactly these keys`, 'PERMISSION_NOT_GRANTED')
      return withRole(rights, { ...known, permissions })
    }
    default:
      throw new Problem(`unknown access control action ${JSON.stringify(action)}`)
  }
}

function named(name: string, featureLevel: number): string {
  const hasAllNames = featureLevel >= Level.EtcdRules
  if ((hasAllNames ? NAME : PLAIN_NAME).test(name)) return name
  const allowed = hasAllNames
    ? 'visible characters, with no leading space'
    : 'letters, digits, dots, dashes, underscores and @'
  throw new Problem(`invalid name ${JSON.stringify(name)}: use up to 128 ${allowed}`)
}

function userOf(rights: Rights, name: string): User {
  const user = rights.user(name)
  if (user === undefined) throw new Problem(`there is no user ${JSON.stringify(name)}`, 'USER_NOT_FOUND')
  return user
}

function roleOf(rights: Rights, name: string): Role {
  const role = rights.role(name)
  if (role !== undefined) return role
  if (name === ROOT) throw new Problem(`the ${ROOT} role has all permissions and cannot be changed`)
  throw new Problem(`there is no role ${JSON.stringify(name)}`, 'ROLE_NOT_FOUND')
}

function permissionOf({ permission }: RightsChange): Permission {
  if (permission === null) throw new Problem('a permission change requires a key range')
  const { from, to } = permission
  if (to.length > 0 && Buffer.compare(from, to) >= 0) throw new Problem('the key range is empty')
  return permission
}

function hasSameKeys(a: Permission, b: Permission): boolean {
  return Buffer.compare(a.from, b.from) === 0 && Buffer.compare(a.to, b.to) === 0
}

function withUser({ table, isSorted }: Rights, user: User): RightsTable {
  return { ...table, users: withItem(table.users, user, isSorted) }
}

function withoutUser(table: RightsTable, user: User): RightsTable {
  return { ...table, users: table.users.toSpliced(table.users.indexOf(user), 1) }
}

function withRole({ table, isSorted }: Rights, role: Role): RightsTable {
  return { ...table, roles: withItem(table.roles, role, isSorted) }
}

interface Named {
  readonly name: string
}

/** Adds or replaces an item. Users and roles are in the order of their names, so that the same rights have the same bytes. */
function withItem<Item extends Named>(all: readonly Item[], item: Item, isSorted: boolean): Item[] {
  const sorted = isSorted ? all : all.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const at = positionOf(sorted, item.name)
  return sorted.toSpliced(at, sorted[at]?.name === item.name ? 1 : 0, item)
}

/** The position of the first item whose name is not before this one. */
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

/** How many more bytes the encoding of `next` has. Each item is encoded on its own, so those that both share cancel out. */
function growth(previous: RightsTable, next: RightsTable): number {
  const [oldUsers, newUsers] = differingParts(previous.users, next.users)
  const [oldRoles, newRoles] = differingParts(previous.roles, next.roles)
  return (
    rightsTable.encode({ ...next, users: newUsers, roles: newRoles }).length -
    rightsTable.encode({ ...previous, users: oldUsers, roles: oldRoles }).length
  )
}

/** Both lists without their common beginning and end. */
function differingParts<Item>(a: readonly Item[], b: readonly Item[]): [Item[], Item[]] {
  if (a === b) return [[], []]
  const common = Math.min(a.length, b.length)
  let start = 0
  while (start < common && a[start] === b[start]) start++
  let end = 0
  while (start + end < common && a[a.length - 1 - end] === b[b.length - 1 - end]) end++
  return [a.slice(start, a.length - end), b.slice(start, b.length - end)]
}
