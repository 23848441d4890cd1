import { type ErrorDetail, refusal } from '../../wire/errors/error-detail.ts'

/** The caller of a request: a user name or an external identity, rejected credentials, or undefined if anonymous. */
export type CallerIdentity = string | FailedLogin | undefined

/** Credentials that were not accepted. That matters only if access control is on when the request is executed. */
export interface FailedLogin {
  /** The placeholder stored in a log entry instead of a user name. It is not a valid user name. */
  readonly stored: string
  readonly refusal: ErrorDetail
}

function failedLogin(stored: string, detail: ErrorDetail): FailedLogin {
  return Object.freeze({ stored, refusal: detail })
}

export const INVALID_LOGIN = failedLogin(
  '',
  refusal('UNAUTHENTICATED', 'invalid user name or password', 'LOGIN_INVALID'),
)
export const INVALID_TOKEN = failedLogin(
  ' wrong token',
  refusal(
    'UNAUTHENTICATED',
    "the token is invalid, or its user's password has changed: request a new token",
    'TOKEN_INVALID',
  ),
)
export const EXPIRED_TOKEN = failedLogin(
  ' expired',
  refusal('UNAUTHENTICATED', 'the token has expired: request a new one', 'TOKEN_INVALID'),
)
export const REVOKED_TOKEN = failedLogin(
  ' revoked',
  refusal('UNAUTHENTICATED', 'the token was revoked: request a new one', 'TOKEN_INVALID'),
)
export const THROTTLED_LOGIN = failedLogin(
  ' ',
  refusal('RESOURCE_EXHAUSTED', 'too many password checks in progress: try again later'),
)

/** For a caller who needs a login while access control is off. */
export const UNTRUSTED: ErrorDetail = refusal(
  'UNAUTHENTICATED',
  "a caller from another machine needs a certificate from the node's --tls-ca, or a login. Logins need access " +
    "control, which is off: run `balsa user add root` and `balsa auth enable` on a node's machine",
  'CLIENT_CERTIFICATE_REQUIRED',
)

const FAILED_LOGINS = [INVALID_LOGIN, INVALID_TOKEN, EXPIRED_TOKEN, REVOKED_TOKEN, THROTTLED_LOGIN]

/** In a log entry, these precede the message of a refusal that has no constant above. */
const REFUSED = ' !'
const UNDECIDED = ' ?'

/** @param isUndecided the token could not be checked, so the client should try again */
export function refusedToken(message: string, isUndecided = false): FailedLogin {
  return isUndecided
    ? failedLogin(UNDECIDED + message, refusal('UNAVAILABLE', message, 'TOKEN_UNDECIDED'))
    : failedLogin(REFUSED + message, refusal('UNAUTHENTICATED', message))
}

/** No name contains this. */
const SEPARATOR = '\x1f'

/**
 * The identity of a verified external token: its name, which is `ISSUER#SUBJECT`, and the ids of the bindings that it
 * matched. Those give it roles only for as long as they exist.
 */
export function externalIdentity(issuer: string, subject: string, bindings: readonly string[]): string {
  return withBindings(`${issuer}#${subject}`, bindings)
}

/** The inverse of `nameOf` and `bindingsOf`. */
export function withBindings(name: string, bindings: readonly string[]): string {
  return `${name}${SEPARATOR}${bindings.join(' ')}`
}

/** The ids of an external identity's bindings. Undefined for a user name. */
export function bindingsOf(identity: string): string[] | undefined {
  const at = identity.indexOf(SEPARATOR)
  return at < 0 ? undefined : identity.slice(at + 1).split(' ')
}

/** Undefined unless the caller has logged in. */
export function nameOf(identity: CallerIdentity): string | undefined {
  if (typeof identity !== 'string') return undefined
  const at = identity.indexOf(SEPARATOR)
  return at < 0 ? identity : identity.slice(0, at)
}

/** The form in which a log entry has an identity. */
export function storedFormOf(identity: CallerIdentity): string | undefined {
  return typeof identity === 'object' ? identity.stored : identity
}

/** Returns the refusal for a caller who is not one of the cluster's users. Also accepts the stored form. */
export function unauthenticated(identity: CallerIdentity): ErrorDetail {
  const stored = storedFormOf(identity)
  const failed = FAILED_LOGINS.find((each) => each.stored === stored)
  if (failed !== undefined) return { ...failed.refusal }
  if (stored?.startsWith(REFUSED) || stored?.startsWith(UNDECIDED))
    return refusedToken(stored.slice(REFUSED.length), stored.startsWith(UNDECIDED)).refusal
  if (stored !== undefined && bindingsOf(stored) !== undefined)
    return refusal(
      'PERMISSION_DENIED',
      `permission denied: no binding gives ${nameOf(stored)} a role`,
      'CALLER_UNBOUND',
    )
  if (stored !== undefined)
    return refusal('UNAUTHENTICATED', `there is no user ${JSON.stringify(stored)}`, 'CALLER_UNKNOWN')
  const message = 'authentication required: provide a user name and password, a token, or a certificate'
  return refusal('UNAUTHENTICATED', message, 'LOGIN_REQUIRED')
}
