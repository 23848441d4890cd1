import { createPublicKey } from 'node:crypto'
import type { JWK } from 'jose'

/** SPIFFE has its own name for the use of a key that signs tokens. */
const SIGNING_USES: ReadonlySet<unknown> = new Set([undefined, 'sig', 'jwt-svid'])
const KEY_TYPES: ReadonlySet<unknown> = new Set(['RSA', 'EC', 'OKP'])

/**
 * Returns the signing keys of a JSON Web Key Set, or undefined if the text is not one. Damaged keys are skipped
 * (RFC 7517, section 5), but a set that has nothing else is garbled, and must not pass for a withdrawal of all keys.
 */
export function signingKeysIn(text: string): JWK[] | undefined {
  let keys: unknown
  try {
    keys = (JSON.parse(text) as { keys?: unknown }).keys
  } catch {
    return undefined
  }
  if (!Array.isArray(keys)) return undefined
  const intact = (keys as (JWK | null)[]).filter(isIntact)
  if (intact.length === 0 && keys.length > 0) return undefined
  // Anyone can sign with a key whose private part, `d`, is published.
  return intact
    .filter(({ kty, use, d }) => KEY_TYPES.has(kty) && SIGNING_USES.has(use) && d === undefined)
    .map(({ kty, kid, alg, key_ops, crv, n, e, x, y }) => ({ kty, kid, alg, key_ops, crv, n, e, x, y }))
}

/** Compares the keys themselves, because issuers reuse and omit ids. */
export function includesKey(keys: readonly JWK[], { crv, n, e, x, y }: JWK): boolean {
  return keys.some((key) => key.crv === crv && key.n === n && key.e === e && key.x === x && key.y === y)
}

function isIntact(key: JWK | null): key is JWK {
  if (typeof key?.kty !== 'string') return false
  try {
    if (KEY_TYPES.has(key.kty)) createPublicKey({ key, format: 'jwk' })
    return true
  } catch {
    return false
  }
}
