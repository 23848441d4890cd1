import type { JWTVerifyGetKey, JWK } from 'jose'
import { loadPackage } from '../../workarounds/load-package.ts'
import { headerIn } from '../../wire/access/issuers.ts'

/** Only asymmetric ones: with any other, knowing a public key would be enough to sign. */
export const ALGORITHMS: readonly string[] = Object.freeze([
  ...['RS', 'PS', 'ES'].flatMap((family) => [256, 384, 512].map((bits) => `${family}${bits}`)),
  'EdDSA',
  'Ed25519',
])

/** Each checks that its one key suits a token's algorithm, and imports it once. */
const IMPORTERS = new WeakMap<JWK, JWTVerifyGetKey>()

/** Resolves to the key that signed a token, if it is one of these. Keys and addresses in the token's header are ignored. */
export async function findSigner(token: string, keys: readonly JWK[]): Promise<JWK | undefined> {
  const { createLocalJWKSet, jwtVerify } = loadPackage('jose')
  // The caller checks the times, with the node's clock.
  const options = { algorithms: [...ALGORITHMS], clockTolerance: Number.MAX_SAFE_INTEGER }
  const kid = headerIn(token)?.kid
  for (const key of keys) {
    if (kid !== undefined && kid !== key.kid) continue
    const importer = IMPORTERS.get(key) ?? createLocalJWKSet({ keys: [key] })
    IMPORTERS.set(key, importer)
    if (await jwtVerify(token, importer, options).catch(() => false)) return key
  }
  return undefined
}
