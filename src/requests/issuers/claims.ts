import { createHash } from 'node:crypto'
import { NAME } from '../../kv/access/changes.ts'
import type { Claims } from '../../wire/access/issuers.ts'
import { ALGORITHMS } from './verify.ts'

/** The allowance for an issuer's clock that is ahead. Expiry has no such allowance. */
const CLOCK_SKEW_MS = 60_000

/** OpenID Connect's limit, which SPIFFE and CI systems exceed. */
const MAX_PLAIN_SUBJECT_LENGTH = 255

const MAX_QUOTED_LENGTH = 200

/** Among explicit types (RFC 8725, section 3.11), those of access and ID tokens, with any vendor's prefix. */
const BEARER_TYPE = /(^|[/.-])(at|id|(access|id)[_-]?token|svid)\+jwt$/i

/** Providers that use no explicit types name a token's purpose in one of these claims. */
const PURPOSE_CLAIMS = ['typ', 'token_use', 'token_type', 'tokenName', 'type']
const OTHER_PURPOSE =
  /^(refresh|offline|logout|d?pop|serialized-id|(initial|registration)access|reset-credentials|verify-email|execute-actions)([_-]?token)?$/i

/** Says why no key could make a token valid, so that it causes no fetch. */
export function formatProblem(
  header: Claims | undefined,
  { exp, iat = 0, nbf = 0 }: Claims,
  nowMs: number,
): string | undefined {
  if (header === undefined) return 'it is malformed'
  if (!ALGORITHMS.includes(header.alg as string))
    return `it must be signed with one of ${ALGORITHMS.join(', ')}`
  if (typeof exp !== 'number') return 'its exp claim is missing or invalid'
  if (typeof iat !== 'number') return 'its iat claim is invalid'
  if (typeof nbf !== 'number') return 'its nbf claim is invalid'
  return nowMs < exp * 1000 ? undefined : 'it has expired'
}

/** Call only after the signature is verified, so that only a real token learns the audience. */
export function claimsProblem(
  header: Claims,
  claims: Claims,
  audience: string,
  nowMs: number,
): string | undefined {
  const { aud, nbf = 0, sub } = claims
  const purpose = otherPurposeOf(header, claims)
  if (purpose !== undefined)
    return `it is not a bearer credential, because ${purpose}: use an access token or an ID token`
  if (![aud].flat().includes(audience))
    return `its audience must be ${JSON.stringify(audience)}, but is ${quoteClaim(aud)}`
  if (Number(nbf) * 1000 > nowMs + CLOCK_SKEW_MS) return 'it is not valid yet; check the clocks'
  return isSubject(sub) ? undefined : 'its sub claim must be a nonempty string without control characters'
}

/** An issuer signs more than logins with the same key, and for the same audience. */
function otherPurposeOf({ typ }: Claims, claims: Claims): string | undefined {
  if (isOtherPurpose(typ) || (typeof typ === 'string' && typ.includes('+') && !BEARER_TYPE.test(typ)))
    return `its type is ${quoteClaim(typ)}`
  const name = PURPOSE_CLAIMS.find((each) => isOtherPurpose(claims[each]))
  if (name !== undefined) return `its ${name} claim is ${quoteClaim(claims[name])}`
  if (isObject(claims.events)) return 'it reports a logout or another security event'
  if (isObject(claims.cnf)) return "its cnf claim requires proof of its holder's key"
  if (claims.htm !== undefined && claims.htu !== undefined) return 'it is a DPoP proof'
  return undefined
}

function isOtherPurpose(value: unknown): boolean {
  return typeof value === 'string' && OTHER_PURPOSE.test(value)
}

function isObject(value: unknown): boolean {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

/** A subject appears in messages and logs, like a user's name. */
function isSubject(subject: unknown): boolean {
  if (typeof subject !== 'string' || subject === '') return false
  return subject.isWellFormed() && [...subject].every((character) => NAME.test(`#${character}`))
}

/**
 * Every log entry and session has its caller's name, so a long subject ends in its hash. The result is one character
 * longer than any subject that is left as it is, so nobody can choose a subject that equals it.
 */
export function boundedSubject(subject: string): string {
  if (subject.length <= MAX_PLAIN_SUBJECT_LENGTH) return subject
  const hash = createHash('sha256').update(subject).digest('hex')
  return `${subject.slice(0, MAX_PLAIN_SUBJECT_LENGTH - hash.length).toWellFormed()}~${hash}`
}

/** Formats a claim for a message. It may be forged, and nested too deeply for `JSON.stringify`. */
export function quoteClaim(value: unknown): string {
  if (value === undefined) return 'missing'
  const isNested = [value].flat().some((item) => typeof item === 'object' && item !== null)
  return isNested ? 'an object' : printable(JSON.stringify(value))
}

/** Escapes and truncates untrusted text, which reaches terminals, trailers and log entries. */
export function printable(text: string): string {
  const escaped = text
    .slice(0, MAX_QUOTED_LENGTH + 1)
    .replace(/[^ -~]/g, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`)
  return escaped.length > MAX_QUOTED_LENGTH ? `${escaped.slice(0, MAX_QUOTED_LENGTH)}...` : escaped
}
