import {
  type BalsaError,
  InvalidArgumentError,
  PermissionDeniedError,
  UnauthenticatedError,
} from '../../common/errors.ts'
import type { StreamStatus } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'

/** The endpoint does not have the method, though another node may. */
export class UnknownMethodError extends InvalidArgumentError {}

/**
 * Returns the error for a call or stream that would fail the same way again, because a proxy refuses it or the
 * endpoint is not a Balsa node. Returns undefined if a retry may succeed.
 */
export function refusalOf(
  endpoint: string,
  { code, details, diagnosis }: StreamStatus,
): BalsaError | undefined {
  switch (code) {
    case status.UNAUTHENTICATED:
      return new UnauthenticatedError(`${endpoint}: ${details}`, { diagnosis })
    case status.PERMISSION_DENIED:
      return new PermissionDeniedError(`${endpoint}: ${details}`, { diagnosis })
    case status.UNIMPLEMENTED:
      return new UnknownMethodError(
        `${endpoint} is not a Balsa client endpoint, or runs an older release: ${details}`,
        { diagnosis: 'OLDER_RELEASE' },
      )
    default:
      return undefined
  }
}
