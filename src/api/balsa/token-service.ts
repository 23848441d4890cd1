import type { AccessControl } from '../../kv/access/access-control.ts'
import { unauthenticated, bindingsOf, INVALID_TOKEN } from '../../kv/access/identity.ts'
import { grpcError, internalStatus } from '../../rpc/grpc-errors.ts'
import type { UnaryCall, UnaryHandler } from '../../rpc/unary-call.ts'
import { invalid, type ErrorDetail } from '../../wire/errors/error-detail.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import { MAX_TOKEN_TTL_MS } from '../../wire/access/token.ts'
import {
  issueTokenRequest,
  issueTokenResponse,
  type IssueTokenResponse,
} from '../../wire/unary/access-control.ts'
import type { Callers } from '../../requests/callers.ts'
import type { TokenSigner } from '../../requests/tokens/signer.ts'
import { type Clock, timeOfDay } from '../../common/clock.ts'

interface TokenServiceDeps {
  /** The current users, and the reason, if any, why this node's copy cannot be trusted. */
  readonly replica: {
    readonly accessControl: AccessControl
    readonly servingGuard: { readonly refusal: ErrorDetail | undefined }
  }
  readonly callers: Pick<Callers, 'userOf' | 'expiryOf' | 'hasToken' | 'tokenOf'>
  readonly signer: Pick<TokenSigner, 'issue'>
  readonly clock: Clock
}

const DEFAULT_TOKEN_SECONDS = 12 * 3600
export const MAX_TOKEN_SECONDS = MAX_TOKEN_TTL_MS / 1000

/**
 * `Kv.IssueToken`. Each node issues tokens on its own, based on the users it knows.
 *
 * @param failed called with the error if a call fails
 */
export function tokenHandler(deps: TokenServiceDeps, failed: (error: ErrorDetail) => void): UnaryHandler {
  return (call) => {
    issue(call, deps)
      .then((outcome) => {
        if ('token' in outcome) return call.respond(issueTokenResponse.encode(outcome))
        failed(outcome)
        call.fail(grpcError(outcome))
      })
      .catch((error) => call.fail(internalStatus(error)))
  }
}

async function issue(
  call: UnaryCall,
  { callers, clock, replica, signer }: TokenServiceDeps,
): Promise<IssueTokenResponse | ErrorDetail> {
  const seconds = requestedSeconds(call.request)
  if (typeof seconds === 'string') return invalid(seconds)
  const { refusal } = replica.servingGuard
  if (refusal !== undefined) return refusal
  // Read before the check: if the password changes in the meantime, the token must become invalid along with the old
  // password.
  const before = replica.accessControl
  // A node has every permission, but is not a user.
  const name = call.isNode ? undefined : await callers.userOf(call)
  const parent = callers.tokenOf(call)
  const accessControl = parent === undefined ? before : replica.accessControl
  if (accessControl.table.users.length === 0)
    return invalid('cannot issue a token: this cluster has no users')
  if (typeof name === 'string' && bindingsOf(name) !== undefined)
    return invalid('cannot issue a token: an external identity gets its tokens from its issuer')
  const stored = typeof name === 'string' ? accessControl.user(name)?.password : undefined
  if (typeof name !== 'string' || stored === undefined) return unauthenticated(name)
  if (stored.length === 0)
    return invalid(`cannot issue a token: ${name} has no password, and certificate login needs no token`)
  // The caller's token has ended since the check.
  if (parent === undefined && callers.hasToken(call)) return unauthenticated(INVALID_TOKEN)
  const requestedExpiryMs = Math.ceil(timeOfDay(clock) / 1000 + seconds) * 1000
  const expiresAtMs = Math.min(requestedExpiryMs, Math.floor(callers.expiryOf(call) / 1000) * 1000)
  const token = await signer.issue({ name, expiresAtMs }, stored, parent)
  return typeof token === 'string' ? { token, expiresAtMs } : token
}

/** Returns the requested token lifetime in seconds, or an error message if the request is invalid. */
function requestedSeconds(request: Uint8Array): number | string {
  try {
    const { ttlSeconds } = issueTokenRequest.decode(request)
    if (ttlSeconds > MAX_TOKEN_SECONDS)
      return `the maximum token lifetime is ${MAX_TOKEN_SECONDS} seconds (30 days)`
    return ttlSeconds === 0 ? DEFAULT_TOKEN_SECONDS : ttlSeconds
  } catch (error) {
    if (!(error instanceof WireError)) throw error
    return error.message
  }
}
