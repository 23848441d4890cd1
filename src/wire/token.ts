import { createHmac, timingSafeEqual } from 'node:crypto'

/** Separates the keys of tokens from everything else that may ever be derived from a password's hash. */
const PURPOSE = 'balsa token 1'

/** The name as base64url, the end in seconds since 1970, a plus sign if it is renewed, and the signature as base64url. */
const TOKEN = /^([\w-]+)\.(\d{1,12})(\+?)\.[\w-]{43}$/

/** The shortest life of a token that is renewed, from its last use or its beginning, in milliseconds. */
export const RENEWED_MS = 65 * 60_000

/** The first bits of the leases of tokens, and the number of those that follow. */
const LEASE_PREFIX = 0x7ba15an
const LEASE_BITS = 40n

/** The user of a valid token. */
export interface TokenUser {
  readonly name: string
  readonly expiresAtMs: number
  /** Only of a token that is renewed: it is also valid as long as there is this lease. */
  readonly lease?: bigint | undefined
}

/**
 * Makes a token, with which a user can log in until it expires. It is signed with a key that is derived from the hash of the
 * user's password. So every node can check it without a list of tokens, and another password ends all tokens of the user.
 *
 * @param stored the hashed password, never empty: see `hashPassword`
 * @param expiresAtMs in milliseconds since 1970; rounded down to a second
 * @param isRenewed the token lives on as long as it has a lease. Nodes below the feature level `EtcdRules` refuse such a token
 */
export function tokenFor(name: string, stored: Uint8Array, expiresAtMs: number, isRenewed = false): string {
  // Everybody knows the key that is derived from nothing.
  if (stored.length === 0) throw new RangeError('cannot issue a token for a user without a password')
  const end = `${Math.floor(expiresAtMs / 1000)}${isRenewed ? '+' : ''}`
  const signed = `${Buffer.from(name).toString('base64url')}.${end}`
  return `${signed}.${signature(signed, stored).toString('base64url')}`
}

function signature(text: string, stored: Uint8Array): Buffer {
  const key = createHmac('sha256', stored).update(PURPOSE).digest()
  return createHmac('sha256', key).update(text).digest()
}

/** The lease that keeps a token alive. Who only has the token cannot know it, and so cannot bring back a token that has ended. */
function leaseOf(token: string, stored: Uint8Array): bigint {
  const secret = signature(`lease of ${token}`, stored).readBigUInt64BE()
  return (LEASE_PREFIX << LEASE_BITS) | BigInt.asUintN(Number(LEASE_BITS), secret)
}

/** True if a lease keeps a token alive. Such leases are not listed: whoever knows one can end it. */
export function isOfToken(lease: bigint): boolean {
  return lease >> LEASE_BITS === LEASE_PREFIX
}

/**
 * Returns the user of a token, or why there is none. A token is only called expired if it was valid.
 *
 * @param storedOf returns the hashed password of a user: undefined if there is no such user, empty if it has none
 * @param hasLease returns whether there is a lease. Default: there is none
 */
export function userOfToken(
  token: string,
  storedOf: (name: string) => Uint8Array | undefined,
  nowMs: number,
  hasLease: (id: bigint) => boolean = () => false,
): TokenUser | 'expired' | 'wrong' {
  const [, encodedName, seconds, plus] = TOKEN.exec(token) ?? []
  if (encodedName === undefined) return 'wrong'
  const name = Buffer.from(encodedName, 'base64url').toString()
  const stored = storedOf(name)
  if (stored === undefined || stored.length === 0) return 'wrong'
  const expiresAtMs = Number(seconds) * 1000
  // The whole token is compared: there is only one way to write it.
  const [given, right] = [Buffer.from(token), Buffer.from(tokenFor(name, stored, expiresAtMs, plus === '+'))]
  if (given.length !== right.length || !timingSafeEqual(given, right)) return 'wrong'
  const lease = plus === '+' ? leaseOf(token, stored) : undefined
  const isValid = nowMs < expiresAtMs || (lease !== undefined && hasLease(lease))
  return isValid ? { name, expiresAtMs, ...(lease !== undefined && { lease }) } : 'expired'
}
