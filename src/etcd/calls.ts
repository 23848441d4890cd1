import { isInParts, type Outgoing } from '../rpc/message-framing.ts'
import { status } from '../rpc/status.ts'
import type { CallStatus } from '../rpc/trailers.ts'
import type { UnaryHandler } from '../rpc/unary-call.ts'
import { EtcdError, errors } from './errors.ts'
import type { Method } from './messages.ts'
import { PacedResponse } from './read-job.ts'
import type { Caller, IncomingStream } from '../rpc/message-stream.ts'

/** Answers a request. Resolves to the response: encoded, paced, or as an object with the fields that are not empty. Rejects with EtcdError. */
export type Answer<Request = never> = (
  request: Request,
  caller: Caller,
  /** The size of the request. */
  bytes: number,
) => Promise<object>

/** Makes the handler of a unary method. */
export function unaryHandler(method: Method, answer: Answer): UnaryHandler {
  return (call) => {
    let request: unknown
    try {
      request = method.requestDeserialize(call.request as Buffer)
    } catch (error) {
      call.fail({ code: status.INTERNAL, details: `cannot decode the request: ${(error as Error).message}` })
      return
    }
    // Also what is wrong with the answer itself concerns only this call: it may be too long for JSON.
    const respond = async (): Promise<void> => {
      const response = await answer(request as never, call, call.request.length)
      if (response instanceof PacedResponse) await response.send(call)
      else call.answer(encoded(method, response))
    }
    respond().catch((error: unknown) => call.fail(statusOf(error)))
  }
}

/** Encodes a response, unless it is encoded. */
export function encoded(method: Method, response: object): Outgoing {
  return response instanceof Uint8Array || isInParts(response) ? response : method.responseSerialize(response)
}

/** The status for an error. One that nobody has expected concerns only this call: this layer has no state. */
export function statusOf(error: unknown): CallStatus {
  if (error instanceof EtcdError) return { code: error.code, details: error.message }
  return { code: status.INTERNAL, details: error instanceof Error ? error.message : String(error) }
}

/** The server's end of a stream: one of gRPC, or a request for JSON. */
export interface EtcdStream extends IncomingStream {
  readonly context: { readonly headers: { get(name: string): string | undefined } }
  /** Sends the response headers. Otherwise they are sent with the first message. */
  begin(): void
  send(message: Outgoing): void
  /** Ends the stream after all messages that were sent. */
  finish(last: CallStatus): void
}

/** A response waits while more than this is unsent, in bytes. */
const ENOUGH_BYTES = 1024 * 1024

/** Sends a response. Resolves when there is room for the next one. Rejects if the client is gone. */
export type Send = (response: Outgoing) => Promise<void>

/** Makes the handler of a method with one request and any number of responses. */
export function responsesHandler<Request>(
  method: Method,
  respond: (request: Request, caller: Caller, send: Send) => Promise<void>,
): (stream: EtcdStream) => void {
  return (stream) => {
    let hasAsked = false
    let isClosed = false
    let goOn = (): void => {}
    let gone = (): void => {}
    const caller: Caller = {
      connection: stream.connection,
      peerName: stream.peerName,
      authorization: stream.authorization,
      whenCancelled: (run) => void (gone = run),
    }
    const send: Send = async (response) => {
      if (isClosed) throw errors.canceled
      stream.send(response)
      if (stream.unsentBytes > ENOUGH_BYTES) await new Promise<void>((resolve) => (goOn = resolve))
    }
    const answer = async (bytes: Uint8Array): Promise<void> =>
      respond(method.requestDeserialize(bytes as Buffer) as Request, caller, send)
    stream.hear({
      message(bytes) {
        // More than one would break the protocol.
        if (hasAsked) return
        hasAsked = true
        answer(bytes).then(
          () => stream.end(),
          (error: unknown) => stream.finish(statusOf(error)),
        )
      },
      left() {
        if (stream.unsentBytes <= ENOUGH_BYTES) goOn()
      },
      ended() {},
      closed() {
        isClosed = true
        gone()
        goOn()
      },
    })
  }
}
