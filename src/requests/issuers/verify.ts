import type { JWK, JWTVerifyGetKey, JWTVerifyOptions } from 'jose'
import { type FailedLogin, refusedToken } from '../../kv/access/identity.ts'
import type { Issuer } from '../../wire/issuers.ts'
import { loadPackage } from '../../resources/load-package.ts'

/** Only asymmetric ones: with any other, knowing a public key would be enough to sign. */
const ALGORITHMS = [
  ...['RS', 'PS', 'ES'].flatMap((family) => [256, 384, 512].map((bits) => `${family}${bits}`)),
  'EdDSA',
  'Ed25519',
]

/** The allowance for an issuer's clock that is ahead. Expiry has no such allowance: the caller checks it. */
const CLOCK_SKEW_SECONDS = 60

/** Each keeps the keys that it has imported. */
const KEY_SETS = new WeakMap<readonly JWK[], JWTVerifyGetKey>()

/** Resolves to undefined for a valid token. Keys and addresses in the token's header are ignored. */
export async function verifyJwt(
  token: string,
  { name, url, audience }: Issuer,
  keys: readonly JWK[],
): Promise<FailedLogin | 'unknown key' | undefined> {
  const { createLocalJWKSet, errors, jwtVerify } = loadPackage('jose')
  const options: JWTVerifyOptions = {
    issuer: url,
    audience,
    algorithms: ALGORITHMS,
    requiredClaims: ['exp', 'sub'],
    clockTolerance: CLOCK_SKEW_SECONDS,
  }
  try {
    const keySet = KEY_SETS.get(keys) ?? createLocalJWKSet({ keys: [...keys] })
    KEY_SETS.set(keys, keySet)
    await jwtVerify(token, keySet, options).catch(async (error: unknown) => {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error
      // The token does not say which key signed it.
      for await (const key of error) {
        const failure = await jwtVerify(token, key, options).then(
          () => undefined,
          (each: Error) => each,
        )
        if (failure === undefined) return
        if (!(failure instanceof errors.JWSSignatureVerificationFailed)) throw failure
      }
      throw new errors.JWKSNoMatchingKey()
    })
    return undefined
  } catch (error) {
    if (error instanceof errors.JWKSNoMatchingKey) return 'unknown key'
    return refusedToken(`the token from ${name} was refused: ${problemOf(error, audience)}`)
  }
}

/** Never quotes the token. Claims are checked only after the signature, so only a real token learns the audience. */
function problemOf(error: unknown, audience: string): string {
  const { errors } = loadPackage('jose')
  if (error instanceof errors.JWTExpired) return 'it has expired'
  if (error instanceof errors.JOSEAlgNotAllowed)
    return `it must be signed with one of ${ALGORITHMS.join(', ')}`
  if (error instanceof errors.JWSSignatureVerificationFailed) return 'its signature is invalid'
  if (!(error instanceof errors.JWTClaimValidationFailed)) return 'it is malformed, or its key is unusable'
  if (error.claim === 'aud') return `its audience must be ${JSON.stringify(audience)}`
  if (error.claim === 'nbf') return 'it is not valid yet; check the clocks'
  return `its ${error.claim} claim is missing or invalid`
}
