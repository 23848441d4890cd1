import { isFromNode, needsLeader, tagIn, triesOtherNodes } from '../../../src/rpc/caller-headers.ts'
import type { CallListener } from '../../../src/rpc/channel.ts'
import { Headers } from '../../../src/rpc/http2/headers.ts'
import { encodeHeaders, type Field, HeaderDecoder } from '../../../src/rpc/http2/hpack.ts'
import { concatParts, type OutgoingMessage } from '../../../src/rpc/message-framing.ts'
import type { Dial, MessageStream, StreamHandler, IncomingStream } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import { OK_TRAILERS, trailers, type CallStatus } from '../../../src/rpc/trailers.ts'
import type { UnaryCall } from '../../../src/rpc/unary-call.ts'
import { CountedCall } from '../../../src/rpc/counted-call.ts'

// Each unary call uses its own connection, with one frame in each direction, so calls can overtake each other and
// fail independently.

const NO_BYTES = new Uint8Array(0)

/** Makes a unary call over the simulated network. No result follows an `abort`. `end` makes its deadline pass. */
export function callOver(
  dial: Dial,
  address: string,
  path: string,
  request: Uint8Array,
  headers: readonly Field[],
  listener: CallListener,
): Pick<MessageStream, 'abort' | 'end'> {
  let hasResponse = false
  const stream = dial(address, path, {
    message(frame) {
      hasResponse = true
      const [last, response] = unpack(frame)
      const code = Number(last.get('grpc-status'))
      if (code === status.OK) listener.succeeded(response, last)
      else listener.failed({ code, details: decodeURI(last.get('grpc-message') ?? '') }, last)
    },
    closed(reason = { code: status.INTERNAL, details: 'the response has no message' }) {
      if (!hasResponse) listener.failed(reason, undefined)
    },
  })
  stream.send(pack(encodeHeaders(headers), request))
  return stream
}

/**
 * Serves unary calls on the simulated network. They have no deadline. A client ends its side of the stream instead.
 *
 * @param forwarded true on the peer port
 */
export function serveCalls(
  path: string,
  handler: (call: UnaryCall & CountedCall) => void,
  forwarded: boolean,
): StreamHandler {
  return (stream) => {
    let call: SimulatedCall | undefined
    stream.listen({
      message: (frame) => handler((call = new SimulatedCall(stream, path, frame, forwarded))),
      ended: () => call?.expire(),
      closed: () => call?.cancel(),
    })
  }
}

class SimulatedCall extends CountedCall implements UnaryCall {
  readonly path: string
  readonly forwarded: boolean
  readonly isNode: boolean
  readonly tag: UnaryCall['tag']
  readonly deadline = Infinity
  readonly needsLeader: boolean
  readonly triesOtherNodes: boolean
  readonly address: string | undefined
  readonly account: UnaryCall['account']
  readonly authorization: string | undefined
  request: Uint8Array
  /** True once the call has ended. */
  congested = false
  cancelled = false
  disconnected = false
  readonly #stream: IncomingStream
  #cancelListener: (() => void) | undefined

  constructor(stream: IncomingStream, path: string, frame: Uint8Array, forwarded: boolean) {
    super()
    const [headers, request] = unpack(frame)
    this.#stream = stream
    this.path = path
    this.request = request
    this.forwarded = forwarded
    this.isNode = forwarded && isFromNode(headers)
    this.tag = forwarded ? tagIn(headers) : undefined
    this.address = forwarded ? undefined : stream.address
    this.account = stream.account
    this.authorization = headers.get('authorization')
    this.needsLeader = needsLeader(headers)
    this.triesOtherNodes = triesOtherNodes(headers)
  }

  respond(response: OutgoingMessage, last = OK_TRAILERS): void {
    this.#finish(status.OK, last, concatParts(response))
  }

  fail(reason: CallStatus): void {
    this.#finish(reason.code, trailers(reason, this.path), NO_BYTES)
  }

  onCancel(listener: () => void): void {
    this.#cancelListener = listener
  }

  expire(): void {
    if (this.congested) return
    this.cancelled = true
    this.fail({ code: status.DEADLINE_EXCEEDED, details: 'Deadline exceeded' })
    this.#cancelListener?.()
  }

  cancel(): void {
    if (this.congested) return
    this.congested = true
    this.cancelled = true
    this.disconnected = true
    this.reportEnd(status.CANCELLED)
    this.#cancelListener?.()
  }

  #finish(code: number, last: Buffer, response: Uint8Array): void {
    if (this.congested) return
    this.congested = true
    this.sentBytes = response.length
    this.reportEnd(code)
    this.#stream.send(pack(last, response))
    this.#stream.end()
  }
}

function pack(headers: Buffer, message: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.of(headers.length >> 8, headers.length & 0xff), headers, message])
}

function unpack(frame: Uint8Array): [Headers, Buffer] {
  const bytes = Buffer.from(frame)
  const end = 2 + bytes.readUInt16BE(0)
  return [new Headers(new HeaderDecoder().decode(bytes, 2, end, Infinity)), bytes.subarray(end)]
}
