/** The leader's id and address, as known to a node that is not the leader. */
export interface LeaderHint {
  readonly id: string
  /** The address that the leader advertises. Empty if not known yet. */
  readonly clientAddress: string
  readonly term: number
}

/** The stable codes of all errors of calls. `docs/errors.md` explains each. */
export type ErrorCode =
  | 'UNAVAILABLE'
  | 'NOT_LEADER'
  | 'TIMEOUT'
  | 'OUTCOME_UNKNOWN'
  | 'INVALID_ARGUMENT'
  | 'RESOURCE_EXHAUSTED'
  | 'SESSION_EXPIRED'
  | 'COMPACTED'
  | 'DAMAGED'
  | 'ABORTED'
  | 'UNAUTHENTICATED'
  | 'PERMISSION_DENIED'
  | 'RESTORED'
  | 'WRONG_CLUSTER'
  | 'LOCKED'

/**
 * The stable reasons that tell errors of one code apart, each with that code. `docs/errors.md` explains them. Add reasons, but never
 * rename one: programs and other nodes go by them.
 */
export const REASONS = Object.freeze({
  INVALID_REQUEST: 'INVALID_ARGUMENT',
  REQUEST_TOO_LARGE: 'INVALID_ARGUMENT',
  FUTURE_REVISION: 'INVALID_ARGUMENT',
  KEY_NOT_FOUND: 'INVALID_ARGUMENT',
  LEASE_NOT_FOUND: 'INVALID_ARGUMENT',
  LEASE_EXISTS: 'INVALID_ARGUMENT',
  USER_NOT_FOUND: 'INVALID_ARGUMENT',
  USER_EXISTS: 'INVALID_ARGUMENT',
  ROLE_NOT_FOUND: 'INVALID_ARGUMENT',
  ROLE_EXISTS: 'INVALID_ARGUMENT',
  ROLE_NOT_GRANTED: 'INVALID_ARGUMENT',
  PERMISSION_NOT_GRANTED: 'INVALID_ARGUMENT',
  NO_ROOT_USER: 'INVALID_ARGUMENT',
  ROOT_IN_USE: 'INVALID_ARGUMENT',
  LEARNER_NOT_READY: 'UNAVAILABLE',
  CLUSTER_AT_RISK: 'UNAVAILABLE',
  READ_ONLY: 'PERMISSION_DENIED',
  NOT_ARCHIVED: 'RESOURCE_EXHAUSTED',
} as const satisfies Readonly<Record<string, ErrorCode>>)

export type ErrorReason = keyof typeof REASONS

/**
 * The gRPC status for each code in unary calls, for clients that do not know our codes. Several codes have the same
 * status; the code itself is in the error detail.
 */
export const GRPC_STATUS = Object.freeze({
  UNAVAILABLE: 'UNAVAILABLE',
  NOT_LEADER: 'FAILED_PRECONDITION',
  TIMEOUT: 'DEADLINE_EXCEEDED',
  OUTCOME_UNKNOWN: 'UNKNOWN',
  INVALID_ARGUMENT: 'INVALID_ARGUMENT',
  RESOURCE_EXHAUSTED: 'RESOURCE_EXHAUSTED',
  SESSION_EXPIRED: 'FAILED_PRECONDITION',
  COMPACTED: 'OUT_OF_RANGE',
  DAMAGED: 'DATA_LOSS',
  ABORTED: 'CANCELLED',
  UNAUTHENTICATED: 'UNAUTHENTICATED',
  PERMISSION_DENIED: 'PERMISSION_DENIED',
  RESTORED: 'FAILED_PRECONDITION',
  WRONG_CLUSTER: 'FAILED_PRECONDITION',
  LOCKED: 'FAILED_PRECONDITION',
} as const satisfies Record<ErrorCode, string>)

export interface BalsaErrorOptions {
  readonly cause?: unknown
  /** True if the operation may have happened although the call failed. */
  readonly outcomeUnknown?: boolean
  readonly reason?: ErrorReason | undefined
}

/** Marks the instances of each class below, in all copies of this module. */
const MARKS = new Map<unknown, symbol>()

/** The error of every failed call of Balsa. Tell errors apart by `code`, never by the message. */
export abstract class BalsaError extends Error {
  abstract readonly code: ErrorCode
  /** True if the same call may succeed later. */
  abstract readonly retryable: boolean
  /** If true, the operation may or may not have happened. If false, it did not and will not happen. */
  readonly outcomeUnknown: boolean
  /** Tells errors of the same code apart. Undefined if the code says it all. */
  readonly reason: ErrorReason | undefined

  constructor(message: string, options: BalsaErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.name = new.target.name
    this.outcomeUnknown = options.outcomeUnknown ?? false
    this.reason = options.reason
  }

  /**
   * Knows the errors of other copies of this module. A program may have several: those of `balsa` and `balsa-client`, and of each the
   * ES modules and the CommonJS file.
   *
   * @internal
   */
  static override [Symbol.hasInstance](value: unknown): boolean {
    const mark = MARKS.get(this)
    // A user's own subclass has no mark.
    if (mark === undefined) return super[Symbol.hasInstance](value)
    return typeof value === 'object' && value !== null && mark in value
  }
}

/** No leader is known, no majority can be reached, or no node answers. */
export class UnavailableError extends BalsaError {
  readonly code = 'UNAVAILABLE'
  readonly retryable = true
}

/** The asked node is not the leader. The client library follows the hint by itself. */
export class NotLeaderError extends BalsaError {
  readonly code = 'NOT_LEADER'
  readonly retryable = true
  readonly leader: LeaderHint | undefined

  constructor(message: string, options: BalsaErrorOptions & { leader?: LeaderHint | undefined } = {}) {
    super(message, options)
    this.leader = options.leader
  }
}

/** The call's deadline passed, and the operation did not happen. */
export class TimeoutError extends BalsaError {
  readonly code = 'TIMEOUT'
  readonly retryable = true
}

/** The call ended (deadline, abort, lost connection) after a write was sent. The write may have happened. */
export class OutcomeUnknownError extends BalsaError {
  readonly code = 'OUTCOME_UNKNOWN'
  readonly retryable = false

  constructor(message: string, options: BalsaErrorOptions = {}) {
    super(message, { ...options, outcomeUnknown: true })
  }
}

/** The request itself is wrong: a key too long, a value too large, a condition missing. */
export class InvalidArgumentError extends BalsaError {
  readonly code = 'INVALID_ARGUMENT'
  readonly retryable = false

  constructor(message: string, options: BalsaErrorOptions = {}) {
    super(message, { ...options, reason: options.reason ?? 'INVALID_REQUEST' })
  }
}

/** A limit was reached: too many waiting proposals, sessions or bytes. */
export class ResourceExhaustedError extends BalsaError {
  readonly code = 'RESOURCE_EXHAUSTED'
  readonly retryable = true
}

/** The store does not know the session, or no longer does. So nobody can tell whether an earlier try was applied. */
export class SessionExpiredError extends BalsaError {
  readonly code = 'SESSION_EXPIRED'
  readonly retryable = false
}

/** The requested revision has been compacted away. */
export class CompactedError extends BalsaError {
  readonly code = 'COMPACTED'
  readonly retryable = false
  /** The oldest revision that could still be read when the node answered. */
  readonly oldestRevision: number | undefined

  constructor(message: string, options: BalsaErrorOptions & { oldestRevision?: number | undefined } = {}) {
    super(message, options)
    this.oldestRevision = options.oldestRevision
  }
}

/** The data on disk differs from the data that was written. */
export class DamagedError extends BalsaError {
  readonly code = 'DAMAGED'
  readonly retryable = false
}

/** The caller ended the call, or the client was closed, before anything was sent. */
export class AbortedError extends BalsaError {
  readonly code = 'ABORTED'
  readonly retryable = false
}

/** The cluster asks who you are, and did not get a user that it knows with the right password. */
export class UnauthenticatedError extends BalsaError {
  readonly code = 'UNAUTHENTICATED'
  readonly retryable = false
}

/** The user lacks a right that the request needs. The message says which. */
export class PermissionDeniedError extends BalsaError {
  readonly code = 'PERMISSION_DENIED'
  readonly retryable = false
}

/**
 * The cluster was restored from a backup, or a new one was forced from what a node had left. Revisions that only the old
 * cluster had mean nothing any more, so a watch cannot go on. Read the present again, and watch from there.
 */
export class RestoredError extends BalsaError {
  readonly code = 'RESTORED'
  readonly retryable = false
}

/** The endpoints lead to a cluster that has nothing to do with the one that the client has worked with. */
export class WrongClusterError extends BalsaError {
  readonly code = 'WRONG_CLUSTER'
  readonly retryable = false
}

/** Somebody else has the lock or leads, and the caller did not want to wait any longer. Only the client library has this error. */
export class LockedError extends BalsaError {
  readonly code = 'LOCKED'
  readonly retryable = true
}

/** The task of `lock(name, task)` ran to its end, but perhaps not under the lock. */
export class LockLostError extends AbortedError {
  constructor(message: string, options: BalsaErrorOptions = {}) {
    super(message, { ...options, outcomeUnknown: true })
  }
}

// By names that a minifier keeps, unlike those of classes.
const MARKED = {
  BalsaError,
  UnavailableError,
  NotLeaderError,
  TimeoutError,
  OutcomeUnknownError,
  InvalidArgumentError,
  ResourceExhaustedError,
  SessionExpiredError,
  CompactedError,
  DamagedError,
  AbortedError,
  UnauthenticatedError,
  PermissionDeniedError,
  RestoredError,
  WrongClusterError,
  LockedError,
  LockLostError,
}
for (const [name, marked] of Object.entries(MARKED)) {
  const mark = Symbol.for(`balsa.${name}`)
  MARKS.set(marked, mark)
  Object.defineProperty(marked.prototype, mark, { value: true })
}

/** The reason why a node cannot start or had to stop, with the exit code of its process. */
export abstract class StopError extends Error {
  abstract readonly exitCode: number

  constructor(message: string, options: { cause?: unknown } = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.name = new.target.name
  }
}

/** A setting is wrong. The message says which one, and how to correct it. */
export class ConfigurationError extends StopError {
  readonly exitCode = 2
}

/** Something that the node needs is not there yet: its address, or the cluster that it joins. Later, the same start may succeed. */
export class NotReadyError extends StopError {
  readonly exitCode = 3
}

/** The data directory lost or changed something that was synced. The message says what, and what to do. */
export class DamagedDataError extends StopError {
  readonly exitCode = 4
}

/** A write to disk failed. It is unknown whether the data was written, so the node stops. */
export class DiskError extends StopError {
  readonly exitCode = 5
}

/** There is no space left on the device. */
export class DiskFullError extends StopError {
  readonly exitCode = 6
}

/** The data directory belongs to another node or cluster, or has another format version. */
export class WrongDirectoryError extends StopError {
  readonly exitCode = 7
}

/** See `OlderCopyError`. */
export interface OlderCopyOptions {
  readonly cause?: unknown
  /** True if the older copy is another node's, and the cluster has continued with it. Default: it is this node's. */
  readonly leftBehind?: boolean
}

/**
 * A data directory is an older copy of itself, without the promises that its node has made since. The message says
 * whose directory it is, and which command explains what to do.
 */
export class OlderCopyError extends StopError {
  readonly exitCode = 8
  /**
   * True if the copy is another node's. The cluster has continued with it, without the data in this node's directory.
   */
  readonly leftBehind: boolean
  /** The message without the advice. */
  readonly finding: string

  constructor(finding: string, options: OlderCopyOptions = {}) {
    super(`${finding} Run \`balsa recover --data DIR\` to see what to do.`, options)
    this.finding = finding
    this.leftBehind = options.leftBehind ?? false
  }
}

/** An invariant is broken. The node stops before it can do harm. */
export class BrokenInvariantError extends StopError {
  readonly exitCode = 70
}
