import { isMultipart, type OutgoingMessage, sizeOf } from '../../rpc/message-framing.ts'
import { status } from '../../rpc/status.ts'
import type { CallStatus } from '../../rpc/trailers.ts'
import type { UnaryHandler } from '../../rpc/unary-call.ts'
import type { Account } from '../../requests/rate-limits/account.ts'
import { EtcdError, errors } from './errors.ts'
import type { Method } from './messages.ts'
import { PacedResponse } from './read-job.ts'
import type { Caller, IncomingStream } from '../../rpc/message-stream.ts'
import type { Admission, CallClass } from '../../requests/admission.ts'
import { internalStatus } from '../../rpc/grpc-errors.ts'
import { unpooled } from '../../common/unpooled.ts'

/**
 * Handles a request. Resolves to the response: encoded bytes, a paced response, or an object with the non-empty
 * fields. Rejects with EtcdError.
 */
export type MethodHandler<Request = never> = (
  request: Request,
  caller: Caller,
  /** The size of the encoded request. */
  bytes: number,
) => Promise<object>

/** Creates the handler for a unary method. */
export function unaryHandler(method: Method, handle: MethodHandler): UnaryHandler {
  return (call) => {
    // A failure to encode the response, such as one too large for JSON, also affects only this call.
    const respond = async (): Promise<void> => {
      const response = await handle(decodeRequest<never>(method, call.request), call, call.request.length)
      if (response instanceof PacedResponse) await response.send(call)
      else call.respond(encodeResponse(method, response))
    }
    respond().catch((error: unknown) => call.fail(statusOf(error)))
  }
}

/** Like `unaryHandler`, for a method that may wait for a long time. */
export function blockingHandler(method: Method, handle: MethodHandler): UnaryHandler {
  const handleCall = unaryHandler(method, handle)
  return (call) => {
    call.request = unpooled(call.request)
    handleCall(call)
  }
}

/** Throws EtcdError if the message is malformed. */
export function decodeRequest<Request>(method: Method, bytes: Uint8Array): Request {
  try {
    return method.requestDeserialize(bytes as Buffer) as Request
  } catch (error) {
    throw new EtcdError(status.INTERNAL, `cannot decode the request: ${(error as Error).message}`)
  }
}

/** Encodes a response, unless it is already encoded. */
export function encodeResponse(method: Method, response: object): OutgoingMessage {
  return response instanceof Uint8Array || isMultipart(response)
    ? response
    : method.responseSerialize(response)
}

/** Maps an error to a status. An unexpected error fails only this call, because this layer is stateless. */
export function statusOf(error: unknown): CallStatus {
  if (!(error instanceof EtcdError)) return internalStatus(error)
  return {
    code: error.code,
    details: error.message,
    ...(error === errors.withdrawn && { shouldRepeat: true }),
  }
}

/** The server side of a stream, backed by either a gRPC stream or a JSON request. */
export interface EtcdStream extends IncomingStream {
  readonly context: { readonly headers: { get(name: string): string | undefined } }
  /** The total size of the messages passed to `send`. */
  readonly sentBytes: number
  /** See `WatchOutput`. */
  readonly progress?: number
  /** @param code the HTTP/2 error code */
  abort(code?: number): void
  /** Sends the response headers now instead of with the first message. */
  sendHeaders(): void
  send(message: OutgoingMessage): void
  /** Ends the stream after all queued messages. */
  finish(finalStatus: CallStatus): void
}

/** Sending pauses while more than this many bytes are unsent. */
const HIGH_WATER_BYTES = 1024 * 1024

/** Sends a response. Resolves when there is room for the next one. Rejects if the client has disconnected. */
export type Send = (response: OutgoingMessage) => Promise<void>

/** Creates the handler for a server-streaming method: one request, any number of responses. */
export function serverStreamHandler<Request>(
  admission: Admission,
  method: Method,
  callClass: CallClass,
  respond: (request: Request, caller: Caller, send: Send) => Promise<void>,
): (stream: EtcdStream) => void {
  return (stream) => {
    let account: Account | undefined
    let hasRequest = false
    let isClosed = false
    let resume = (): void => {}
    let cancelListener = (): void => {}
    const caller: Caller = {
      connection: stream.connection,
      address: stream.address,
      account: stream.account,
      peerName: stream.peerName,
      authorization: stream.authorization,
      span: stream.span,
      outlastsOutage: stream.outlastsOutage === true,
      onCancel: (listener) => void (cancelListener = listener),
    }
    const send: Send = async (response) => {
      if (isClosed) throw errors.canceled
      account?.bytes.take(sizeOf(response))
      stream.send(response)
      if (stream.unsentBytes > HIGH_WATER_BYTES) await new Promise<void>((resolve) => (resume = resolve))
    }
    const handle = async (bytes: Uint8Array): Promise<void> => {
      if (admission.limiter.isActive) {
        const ticket = await admission.admit(stream, callClass, bytes.length)
        if ((await ticket.refusal) !== undefined) throw errors.tooManyRequests
        if (isClosed) return
        account = ticket.account
      }
      await respond(decodeRequest<Request>(method, bytes), caller, send)
    }
    stream.listen({
      message(bytes) {
        // A second request would violate the protocol.
        if (hasRequest) return
        hasRequest = true
        handle(unpooled(bytes))
          .then(() => stream.end())
          .catch((error: unknown) => stream.finish(statusOf(error)))
      },
      left() {
        if (stream.unsentBytes <= HIGH_WATER_BYTES) resume()
      },
      ended() {},
      closed() {
        isClosed = true
        cancelListener()
        resume()
      },
    })
  }
}
