import { systemClock } from '../../common/clock.ts'
import {
  AbortedError,
  InvalidArgumentError,
  OutcomeUnknownError,
  ResourceExhaustedError,
  TimeoutError,
  UnavailableError,
  type BalsaError,
} from '../../common/errors.ts'
import { DialedConnection, type DialOptions, splitAddress } from '../../rpc/dialed-connection.ts'
import { ClientStream } from '../../rpc/client-stream.ts'
import type { StreamStatus } from '../../rpc/message-stream.ts'
import { type LookupProblem, withLookupProblem } from '../../common/resolver.ts'
import { status, describeStatus } from '../../rpc/status.ts'
import { type ErrorDetail, errorIn } from '../../wire/errors/error-detail.ts'
import { WireError } from '../../wire/encoding/protobuf.ts'
import type { UnaryMethod } from '../../wire/services.ts'
import { refusalOf } from './refusals.ts'
import { dialUntilResponding, type PendingDial } from './responding-connection.ts'
import { retryWithNewToken } from '../access/credentials.ts'

/** The node definitely did not receive the request. */
export class UnreachedError extends UnavailableError {}

/** The error for a timeout before there was a connection. */
export function unreachedInTime(message: string, lookup: LookupProblem | undefined): UnreachedError {
  const diagnosis = lookup?.isPending ? 'LOOKUP_PENDING' : undefined
  return new UnreachedError(withLookupProblem(message, lookup), { diagnosis })
}

const ABORTED_MESSAGE = 'the call was aborted'

interface UnaryCallOptions extends DialOptions {
  /** True if the request modifies state. Errors then indicate whether it may have been applied. */
  readonly isWrite?: boolean
  /** Aborts the call with AbortedError, or with OutcomeUnknownError if it is a write that has already started. */
  readonly signal?: AbortSignal | undefined
}

/**
 * Sends one request to one node on a dedicated connection. The timeout uses the monotonic clock, unlike grpc-js
 * deadlines, which use the wall clock and expire immediately when it is set forward.
 *
 * @throws UnavailableError if the node does not respond within `timeoutMs`
 * @throws TimeoutError if the node reports that the operation timed out
 * @throws InvalidArgumentError if the node rejects the request, either side rejects the other's certificate, or the
 *   endpoint is not a Balsa node
 * @throws UnauthenticatedError or PermissionDeniedError if a node or proxy refuses the user
 * @throws ResourceExhaustedError if this process or machine has run out of file descriptors or ports. Any other error
 *   is a local bug.
 */
export async function unaryCall<Request, Response>(
  endpoint: string,
  method: UnaryMethod<Request, Response>,
  request: Request,
  timeoutMs: number,
  options: UnaryCallOptions = {},
): Promise<Response> {
  const bytes = await retryWithNewToken(options.headers, () =>
    roundTrip(endpoint, method.path, method.requestSerialize(request), timeoutMs, options),
  )
  try {
    return method.responseDeserialize(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length))
  } catch (error) {
    if (!(error instanceof WireError)) throw error
    throw new UnavailableError(`${endpoint} sent a response that is not valid for a Balsa node`, {
      cause: error,
      outcomeUnknown: options.isWrite ?? false,
    })
  }
}

function roundTrip(
  endpoint: string,
  path: string,
  request: Uint8Array,
  timeoutMs: number,
  options: UnaryCallOptions,
): Promise<Uint8Array> {
  const { isWrite = false, signal } = options
  const clock = systemClock({ keepAlive: true })
  return new Promise((resolve, reject) => {
    if (signal?.aborted) throw new AbortedError(ABORTED_MESSAGE, { cause: signal.reason })
    const fail = (reason: string): void =>
      reject(new UnavailableError(`${endpoint}: ${reason}`, { outcomeUnknown: isWrite }))
    let stream: ClientStream | undefined
    let dial: PendingDial | undefined
    let response: Uint8Array | undefined
    const closed = (failure: StreamStatus | undefined): void => {
      release()
      if (failure?.code === status.UNAVAILABLE && stream?.remoteIp !== undefined)
        options.hosts?.demote(splitAddress(endpoint).host, stream.remoteIp)
      if (failure !== undefined) reject(errorOf(endpoint, failure, errorIn(stream?.trailers), isWrite))
      else if (response === undefined) fail('the node ended the call without a response')
      else resolve(response)
    }
    const send = (connection: DialedConnection): void => {
      const listener = {
        message: (bytes: Uint8Array) => (response = bytes),
        // HAProxy resets a stream as refused even if a node has received it. Only GOAWAY can be trusted.
        closed: (failure: StreamStatus | undefined) =>
          closed(
            failure && stream!.isRefused && connection.isOpen ? { ...failure, unprocessed: false } : failure,
          ),
      }
      stream = new ClientStream(connection, path, { maxMessageBytes: options.maxMessageBytes }, listener)
      stream.send(request)
      stream.end()
    }
    const timer = clock.after(timeoutMs, () =>
      // If this process was stalled, the response may have arrived already. Handle that first.
      clock.soon(() => {
        const lookup = (stream ?? dial)?.lookupProblem
        const reason = `no response within ${Math.round(timeoutMs)} ms`
        // Nothing was sent without a connection, so the caller may try another endpoint.
        if (stream?.remoteIp === undefined) reject(unreachedInTime(`${endpoint}: ${reason}`, lookup))
        release()
        fail(reason)
      }),
    )
    const abort = (): void => {
      reject(new (isWrite ? OutcomeUnknownError : AbortedError)(ABORTED_MESSAGE, { cause: signal?.reason }))
      release()
    }
    const release = (): void => {
      timer.cancel()
      dial?.cancel()
      stream?.abort()
      signal?.removeEventListener('abort', abort)
    }
    signal?.addEventListener('abort', abort)
    if (isWrite) dial = dialUntilResponding(endpoint, options, clock, { responded: send, failed: closed })
    else send(new DialedConnection(endpoint, { ...options, closeWhenIdle: true }))
  })
}

function errorOf(
  endpoint: string,
  failure: StreamStatus,
  detail: ErrorDetail | undefined,
  isWrite: boolean,
): BalsaError {
  const reason = detail?.reason
  const outcomeUnknown = isWrite && detail?.notExecuted !== true
  const { code, details, diagnosis, local, unprocessed } = failure
  if (local) return new ResourceExhaustedError(`could not send the request to ${endpoint}: ${details}`)
  if (code === status.INVALID_ARGUMENT)
    return new InvalidArgumentError(`${endpoint}: ${details}`, { reason, diagnosis })
  if (unprocessed === true) return new UnreachedError(`${endpoint}: ${details}`, { diagnosis })
  const refusal = refusalOf(endpoint, failure)
  if (refusal !== undefined) return refusal
  if (code === status.DEADLINE_EXCEEDED)
    return new TimeoutError(`${endpoint}: ${details}`, { outcomeUnknown })
  return new UnavailableError(`${endpoint}: ${describeStatus({ code, details })}`, {
    reason,
    outcomeUnknown,
    diagnosis,
  })
}
