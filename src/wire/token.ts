import { createHmac, timingSafeEqual } from 'node:crypto'

/** Separates token keys from anything else that may ever be derived from a password hash. */
const PURPOSE = 'balsa token 1'

/**
 * The name as base64url, the expiry in Unix seconds, a plus sign if it is renewable, and the signature as base64url.
 */
const TOKEN = /^([\w-]+)\.(\d{1,12})(\+?)\.[\w-]{43}$/

/** The minimum lifetime of a renewable token after it was issued or last used, in milliseconds. */
export const RENEWABLE_TOKEN_TTL_MS = 65 * 60_000

/** The leading bits of a token's lease id, and the number of bits that follow them. */
const LEASE_PREFIX = 0x7ba15an
const LEASE_BITS = 40n

/** The user of a valid token. */
export interface TokenUser {
  readonly name: string
  readonly expiresAtMs: number
  /** Only for a renewable token, which also stays valid as long as this lease exists. */
  readonly lease?: bigint | undefined
}

/**
 * Creates a token that lets a user log in until it expires. It is signed with a key derived from the user's password
 * hash, so any node can verify it without a list of tokens, and changing the password invalidates all of the user's
 * tokens.
 *
 * @param passwordHash never empty: see `hashPassword`
 * @param expiresAtMs in Unix milliseconds; rounded down to a second
 * @param isRenewable the token stays valid as long as its lease exists. Nodes below the feature level `EtcdRules`
 *   refuse such tokens.
 */
export function tokenFor(
  name: string,
  passwordHash: Uint8Array,
  expiresAtMs: number,
  isRenewable = false,
): string {
  // A key derived from an empty hash would not be secret.
  if (passwordHash.length === 0) throw new RangeError('cannot issue a token for a user without a password')
  const expiry = `${Math.floor(expiresAtMs / 1000)}${isRenewable ? '+' : ''}`
  const signed = `${Buffer.from(name).toString('base64url')}.${expiry}`
  return `${signed}.${signature(signed, passwordHash).toString('base64url')}`
}

function signature(text: string, passwordHash: Uint8Array): Buffer {
  const key = createHmac('sha256', passwordHash).update(PURPOSE).digest()
  return createHmac('sha256', key).update(text).digest()
}

/**
 * The lease that keeps a token alive. It cannot be derived from the token alone, so the holder cannot revive an
 * expired token.
 */
function leaseOf(token: string, passwordHash: Uint8Array): bigint {
  const secret = signature(`lease of ${token}`, passwordHash).readBigUInt64BE()
  return (LEASE_PREFIX << LEASE_BITS) | BigInt.asUintN(Number(LEASE_BITS), secret)
}

/** True if a lease keeps a token alive. Such leases are not listed, because anyone who knows the id can revoke one. */
export function isTokenLease(lease: bigint): boolean {
  return lease >> LEASE_BITS === LEASE_PREFIX
}

/**
 * Returns the user of a token, or why it is refused. Only an otherwise valid token is reported as expired.
 *
 * @param passwordHashOf returns a user's password hash: undefined if there is no such user, empty if the user has no
 *   password
 * @param hasLease returns whether a lease exists. By default, none does.
 */
export function verifyToken(
  token: string,
  passwordHashOf: (name: string) => Uint8Array | undefined,
  nowMs: number,
  hasLease: (id: bigint) => boolean = () => false,
): TokenUser | 'expired' | 'wrong' {
  const [, encodedName, seconds, plus] = TOKEN.exec(token) ?? []
  if (encodedName === undefined) return 'wrong'
  const name = Buffer.from(encodedName, 'base64url').toString()
  const passwordHash = passwordHashOf(name)
  if (passwordHash === undefined || passwordHash.length === 0) return 'wrong'
  const expiresAtMs = Number(seconds) * 1000
  // Compare the whole token, which has only one valid encoding.
  const [actual, expected] = [
    Buffer.from(token),
    Buffer.from(tokenFor(name, passwordHash, expiresAtMs, plus === '+')),
  ]
  if (actual.length !== expected.length || !timingSafeEqual(actual, expected)) return 'wrong'
  const lease = plus === '+' ? leaseOf(token, passwordHash) : undefined
  const isValid = nowMs < expiresAtMs || (lease !== undefined && hasLease(lease))
  return isValid ? { name, expiresAtMs, ...(lease !== undefined && { lease }) } : 'expired'
}
