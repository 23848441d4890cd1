import { randomBytes, scrypt, timingSafeEqual } from 'node:crypto'
import {
  bool,
  bytes,
  converted,
  list,
  message,
  type MessageType,
  nullable,
  optional,
  string,
  uint,
} from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leveled, type LeveledFields } from '../encoding/leveled.ts'
import {
  type LimitChange,
  type Limits,
  limits,
  type Quota,
  quota,
  type RateLimit,
  rateLimit,
} from './limits.ts'
import { type Issuer, issuer } from './issuers.ts'
import { NO_BYTES } from '../encoding/protobuf.ts'
import { type TokenChange, tokenChange, type TokenTable, tokenTable } from './token-table.ts'

const { First } = Level

/** A role's permission on the keys in [from, to). */
export interface Permission {
  readonly from: Uint8Array
  /** Empty: no upper bound. */
  readonly to: Uint8Array
  readonly read: boolean
  readonly write: boolean
}

export interface Role {
  readonly name: string
  readonly permissions: readonly Permission[]
}

export interface User {
  readonly name: string
  /** See `hashPassword`. Empty if the user has no password and logs in with a certificate instead. */
  readonly password: Uint8Array
  readonly roles: readonly string[]
}

/** All users, roles and limits of a cluster (message AccessTable of kv.proto). */
export interface AccessTable {
  /** Whether access control is on. If not, callers are not authenticated. */
  readonly enabled: boolean
  readonly users: readonly User[]
  readonly roles: readonly Role[]
  /** The number of changes so far. */
  readonly changes: number
  /** Undefined if there are none, so that the table is encoded and hashed as it was before limits existed. */
  readonly limits?: Limits | undefined
  /** Sorted by name. Absent if there are none. */
  readonly issuers?: readonly Issuer[] | undefined
  /** Absent until a user has a password. */
  readonly tokens?: TokenTable | undefined
}

/** A change to users, roles or limits (message AccessChange of kv.proto). */
export interface AccessChange {
  /** The kind of change, such as `addUser`: see AccessChange in kv.proto. */
  readonly action: string
  readonly user: string
  readonly role: string
  /** See `hashPassword`. */
  readonly password: Uint8Array
  readonly permission: Permission | null
  readonly quota?: Quota | undefined
  readonly rateLimit?: RateLimit | undefined
  /** Admit the change even if no administrator could log in afterward. */
  readonly force?: boolean | undefined
  readonly issuer?: Issuer | undefined
  /** The token to revoke, or the id of the key to withdraw. The leader replaces it with `tokens`. */
  readonly token?: string | undefined
  readonly tokens?: TokenChange | undefined
}

export const NO_CHANGE: AccessChange = Object.freeze({
  action: '',
  user: '',
  role: '',
  password: NO_BYTES,
  permission: null,
})

/** A change to a limit, in the form that the log and Cluster.SetLimit take. */
export function toAccessChange(change: LimitChange): AccessChange {
  return { user: '', role: '', password: new Uint8Array(), permission: null, ...change }
}

const permission = leveled<Permission>({
  from: [1, bytes, First],
  to: [2, bytes, First],
  read: [3, bool, First],
  write: [4, bool, First],
})

/** The name of one of a user's roles. A message, so that fields can be added later. */
const roleName: MessageType<string> = converted(
  message<{ readonly name: string }>({ name: [1, string] }),
  (name) => ({ name }),
  ({ name }) => name,
)

const user = message<User>({ name: [1, string], password: [2, bytes], roles: [3, list(roleName, 'roles')] })

const role = message<Role>({ name: [1, string], permissions: [2, list(permission, 'permissions')] })

/** The codec for all users and roles. */
export const accessTable: MessageType<AccessTable> = converted(
  message<AccessTable & { readonly issuers: readonly Issuer[] }>({
    enabled: [1, bool],
    users: [2, list(user, 'users')],
    roles: [3, list(role, 'roles')],
    changes: [4, uint],
    limits: [5, optional(limits)],
    issuers: [6, list(issuer, 'issuers')],
    tokens: [7, optional(tokenTable)],
  }),
  (table: AccessTable) => ({ ...table, issuers: table.issuers ?? [] }),
  ({ limits, issuers, tokens, ...table }): AccessTable => ({
    ...table,
    ...(limits && { limits }),
    ...(tokens && { tokens }),
    ...(issuers.length > 0 && { issuers }),
  }),
)

export const ACCESS_CHANGE: LeveledFields<AccessChange> = {
  action: [1, string, First],
  user: [2, string, First],
  role: [3, string, First],
  password: [4, bytes, First],
  permission: [5, nullable(permission, 'permission'), First],
  quota: [6, optional(quota, 'quota'), Level.First],
  rateLimit: [7, optional(rateLimit, 'rate limit'), Level.First],
  // Only the leader's `RequestGuard` reads this, so a node that skips it cannot diverge.
  force: [8, optional(bool), First],
  issuer: [9, optional(issuer, 'issuer'), Level.First],
  token: [10, optional(string), Level.First],
  tokens: [11, optional(tokenChange, 'token change'), Level.First],
}

/** The codec for a change. */
export const accessChange: MessageType<AccessChange> = leveled<AccessChange>(ACCESS_CHANGE)

/** The scrypt parameters (RFC 7914): 16 MiB and about 50 ms per password. They are stored with the hash. */
const COST = 14
const BLOCK_SIZE = 8
const SALT_BYTES = 16
const HASH_BYTES = 32

/**
 * Hashes a password with scrypt and a random salt. The result has one byte each for the cost (a power of two) and the block
 * size, then the salt, then the hash.
 *
 * @param seed at least 16 bytes to take the salt from instead
 */
export async function hashPassword(password: string, seed?: Uint8Array): Promise<Uint8Array> {
  const salt = seed?.subarray(0, SALT_BYTES) ?? randomBytes(SALT_BYTES)
  const hash = await deriveKey(password, salt, COST, BLOCK_SIZE)
  return Buffer.concat([Buffer.of(COST, BLOCK_SIZE), salt, hash])
}

/**
 * True if the bytes are a well-formed password hash. Nothing else may be stored: users send the hashes of their own
 * passwords, and verifying one with a high cost would exhaust memory.
 */
export function isPasswordHash(bytes: Uint8Array): boolean {
  return bytes.length === 2 + SALT_BYTES + HASH_BYTES && bytes[0] === COST && bytes[1] === BLOCK_SIZE
}

/** Resolves to true if the password matches the hash. */
export async function verifyPassword(password: string, hashed: Uint8Array): Promise<boolean> {
  if (!isPasswordHash(hashed)) return false
  const salt = hashed.subarray(2, 2 + SALT_BYTES)
  const hash = await deriveKey(password, salt, hashed[0]!, hashed[1]!)
  return timingSafeEqual(hash, hashed.subarray(2 + SALT_BYTES))
}

function deriveKey(password: string, salt: Uint8Array, cost: number, blockSize: number): Promise<Buffer> {
  const options = { N: 2 ** cost, r: blockSize, p: 1, maxmem: 256 * blockSize * 2 ** cost }
  return new Promise((resolve, reject) => {
    scrypt(password, salt, HASH_BYTES, options, (error, hash) => (error ? reject(error) : resolve(hash)))
  })
}
