import { status } from '../../rpc/status.ts'
import type { ErrorReason } from '../../common/errors.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'

/** An error worded exactly as in etcd, whose clients compare both the code and the text. */
export class EtcdError extends Error {
  override readonly name = 'EtcdError'
  /** The gRPC status code. */
  readonly code: number

  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}

const error = (code: number, text: string): EtcdError => new EtcdError(code, `etcdserver: ${text}`)
const { CANCELLED, FAILED_PRECONDITION, INVALID_ARGUMENT, NOT_FOUND, OUT_OF_RANGE, UNAVAILABLE } = status

/** The etcd 3.7 errors that Balsa uses (api/v3rpc/rpctypes/error.go). */
export const errors = Object.freeze({
  emptyKey: error(INVALID_ARGUMENT, 'key is not provided'),
  keyNotFound: error(INVALID_ARGUMENT, 'key not found'),
  valueProvided: error(INVALID_ARGUMENT, 'value is provided'),
  leaseProvided: error(INVALID_ARGUMENT, 'lease is provided'),
  tooManyOps: error(INVALID_ARGUMENT, 'too many operations in txn request'),
  duplicateKey: error(INVALID_ARGUMENT, 'duplicate key given in txn request'),
  invalidSortOption: error(INVALID_ARGUMENT, 'invalid sort option'),
  compacted: error(OUT_OF_RANGE, 'mvcc: required revision has been compacted'),
  futureRevision: error(OUT_OF_RANGE, 'mvcc: required revision is a future revision'),
  noSpace: error(status.RESOURCE_EXHAUSTED, 'mvcc: database space exceeded'),
  leaseNotFound: error(NOT_FOUND, 'requested lease not found'),
  leaseExists: error(FAILED_PRECONDITION, 'lease already exists'),
  leaseTooLong: error(OUT_OF_RANGE, 'too large lease TTL'),
  peerUrlExists: error(FAILED_PRECONDITION, 'Peer URLs already exists'),
  unhealthy: error(UNAVAILABLE, 'unhealthy cluster'),
  notEnoughStarted: error(FAILED_PRECONDITION, 're-configuration failed due to not enough started members'),
  badUrls: error(INVALID_ARGUMENT, 'given member URLs are invalid'),
  memberNotFound: error(NOT_FOUND, 'member not found'),
  notLearner: error(FAILED_PRECONDITION, 'can only promote a learner member'),
  learnerNotReady: error(
    FAILED_PRECONDITION,
    'can only promote a learner member which is in sync with leader',
  ),
  badTransferee: error(FAILED_PRECONDITION, 'bad leader transferee'),
  requestTooLarge: error(INVALID_ARGUMENT, 'request is too large'),
  tooManyRequests: error(status.RESOURCE_EXHAUSTED, 'too many requests'),
  noRootUser: error(FAILED_PRECONDITION, 'root user does not exist'),
  userExists: error(FAILED_PRECONDITION, 'user name already exists'),
  userEmpty: error(INVALID_ARGUMENT, 'user name is empty'),
  userNotFound: error(FAILED_PRECONDITION, 'user name not found'),
  roleExists: error(FAILED_PRECONDITION, 'role name already exists'),
  roleNotFound: error(FAILED_PRECONDITION, 'role name not found'),
  roleEmpty: error(INVALID_ARGUMENT, 'role name is empty'),
  authFailed: error(INVALID_ARGUMENT, 'authentication failed, invalid user ID or password'),
  permissionNotGiven: error(INVALID_ARGUMENT, 'permission not given'),
  permissionDenied: error(status.PERMISSION_DENIED, 'permission denied'),
  roleNotGranted: error(FAILED_PRECONDITION, 'role is not granted to the user'),
  permissionNotGranted: error(FAILED_PRECONDITION, 'permission is not granted to the role'),
  authNotEnabled: error(FAILED_PRECONDITION, 'authentication is not enabled'),
  invalidAuthToken: error(status.UNAUTHENTICATED, 'invalid auth token'),
  invalidAuthManagement: error(INVALID_ARGUMENT, 'invalid auth management'),
  noLeader: error(UNAVAILABLE, 'no leader'),
  /** The only kind of error after which etcd's Go client repeats a write. The write must not have been executed. */
  noConnection: new EtcdError(UNAVAILABLE, 'there is no connection available'),
  stopped: error(UNAVAILABLE, 'server stopped'),
  /** For a call that has been undone, so that its client can repeat it at another node. */
  withdrawn: error(UNAVAILABLE, 'server stopped'),
  timedOut: error(UNAVAILABLE, 'request timed out'),
  connectionLost: error(UNAVAILABLE, 'request timed out, possibly due to connection lost'),
  corrupt: error(status.DATA_LOSS, 'corrupt cluster'),
  responseTooLarge: new EtcdError(status.RESOURCE_EXHAUSTED, 'the response exceeds 4 GiB: set a limit'),
  stalled: new EtcdError(status.RESOURCE_EXHAUSTED, 'the client stopped reading the response'),
  canceled: error(CANCELLED, 'request canceled'),
})

/** Maps Balsa's error reasons to etcd errors. */
const BY_REASON: Readonly<Record<ErrorReason, EtcdError | undefined>> = Object.freeze({
  // Keep Balsa's message, which is the only thing that says what is wrong.
  INVALID_REQUEST: undefined,
  REQUEST_TOO_LARGE: errors.requestTooLarge,
  FUTURE_REVISION: errors.futureRevision,
  KEY_NOT_FOUND: errors.keyNotFound,
  LEASE_NOT_FOUND: errors.leaseNotFound,
  LEASE_EXISTS: errors.leaseExists,
  USER_NOT_FOUND: errors.userNotFound,
  USER_EXISTS: errors.userExists,
  ROLE_NOT_FOUND: errors.roleNotFound,
  ROLE_EXISTS: errors.roleExists,
  ROLE_NOT_GRANTED: errors.roleNotGranted,
  PERMISSION_NOT_GRANTED: errors.permissionNotGranted,
  NO_ROOT_USER: errors.noRootUser,
  ROOT_IN_USE: errors.invalidAuthManagement,
  LEARNER_NOT_READY: errors.learnerNotReady,
  CLUSTER_AT_RISK: errors.unhealthy,
  // Keep Balsa's message, which names the nodes.
  FEATURE_LEVEL_HELD: undefined,
  READ_ONLY: error(FAILED_PRECONDITION, 'this cluster follows another one and is read-only'),
  // Keep Balsa's message, which names the prefix and its limit.
  QUOTA_EXCEEDED: undefined,
  RATE_LIMITED: errors.tooManyRequests,
  TIME_NOT_RETAINED: undefined,
  MAX_HOLD_EXCEEDED: undefined,
  NOT_ARCHIVED: error(
    FAILED_PRECONDITION,
    'the archive still needs this history: see `balsa archive status`',
  ),
})

/**
 * Maps a Balsa error to an etcd error, by reason or else by code. If etcd has no equivalent, keeps Balsa's message.
 *
 * @param hasCredentials true if the caller presented credentials
 */
export function errorOf(
  { code, reason, message, lasting, notExecuted }: ErrorDetail,
  hasCredentials: boolean,
): EtcdError {
  const known = reason && BY_REASON[reason]
  if (known !== undefined) return known
  switch (code) {
    case 'INVALID_ARGUMENT':
      return new EtcdError(INVALID_ARGUMENT, message)
    case 'COMPACTED':
      return errors.compacted
    case 'RESOURCE_EXHAUSTED':
      if (reason === 'QUOTA_EXCEEDED') return new EtcdError(status.RESOURCE_EXHAUSTED, message)
      return lasting ? errors.noSpace : errors.tooManyRequests
    case 'UNAUTHENTICATED':
      return hasCredentials ? errors.invalidAuthToken : errors.userEmpty
    case 'PERMISSION_DENIED':
      return errors.permissionDenied
    case 'NOT_LEADER':
    case 'UNAVAILABLE':
      if (reason === 'FEATURE_LEVEL_HELD') return new EtcdError(FAILED_PRECONDITION, message)
      // Clients take "no leader" to mean that the request was not executed.
      return notExecuted ? errors.noLeader : errors.connectionLost
    case 'DAMAGED':
      return errors.corrupt
    case 'ABORTED':
      return errors.canceled
    default:
      return errors.timedOut
  }
}
