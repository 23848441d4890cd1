import { type ErrorDetail, refusal } from '../../wire/error-detail.ts'

/** The caller of a request: a user name, rejected credentials, or undefined if anonymous. */
export type Identity = string | FailedLogin | undefined

/** Credentials that were not accepted. That matters only if access control is on when the request is executed. */
export interface FailedLogin {
  /** The placeholder stored in a log entry instead of a user name. It is not a valid user name. */
  readonly stored: string
  readonly refusal: ErrorDetail
}

function failedLogin(
  stored: string,
  message: string,
  code: 'UNAUTHENTICATED' | 'RESOURCE_EXHAUSTED' = 'UNAUTHENTICATED',
): FailedLogin {
  return Object.freeze({ stored, refusal: refusal(code, message) })
}

export const INVALID_LOGIN = failedLogin('', 'invalid user name or password')
export const INVALID_TOKEN = failedLogin(
  ' wrong token',
  "the token is invalid, or its user's password has changed: request a new token",
)
export const EXPIRED_TOKEN = failedLogin(' expired', 'the token has expired: request a new one')
export const THROTTLED_LOGIN = failedLogin(
  ' ',
  'too many password checks in progress: try again later',
  'RESOURCE_EXHAUSTED',
)

const FAILED_LOGINS = [INVALID_LOGIN, INVALID_TOKEN, EXPIRED_TOKEN, THROTTLED_LOGIN]

/** Undefined unless the caller has logged in. */
export function nameOf(identity: Identity): string | undefined {
  return typeof identity === 'string' ? identity : undefined
}

/** The form in which a log entry has an identity. */
export function storedFormOf(identity: Identity): string | undefined {
  return typeof identity === 'object' ? identity.stored : identity
}

/** Returns the refusal for a caller who is not one of the cluster's users. Also accepts the stored form. */
export function unauthenticated(identity: Identity): ErrorDetail {
  const stored = storedFormOf(identity)
  const failed = FAILED_LOGINS.find((each) => each.stored === stored)
  if (failed !== undefined) return { ...failed.refusal }
  return refusal(
    'UNAUTHENTICATED',
    stored === undefined
      ? 'authentication required: provide a user name and password, a token, or a certificate'
      : `there is no user ${JSON.stringify(stored)}`,
  )
}
