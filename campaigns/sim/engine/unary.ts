import { needsLeader } from '../../../src/rpc/caller-headers.ts'
import type { CallListener } from '../../../src/rpc/channel.ts'
import { Headers } from '../../../src/rpc/http2/headers.ts'
import { encodeHeaders, type Field, HeaderDecoder } from '../../../src/rpc/http2/hpack.ts'
import { concatParts } from '../../../src/rpc/message-framing.ts'
import type { Dial, MessageStream, StreamHandler } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import { OK_TRAILERS, trailers } from '../../../src/rpc/trailers.ts'
import type { UnaryHandler } from '../../../src/rpc/unary-call.ts'

// Each unary call uses its own connection, with one frame in each direction, so calls can overtake each other and
// fail independently.

const NO_BYTES = new Uint8Array(0)

/** Makes a unary call over the simulated network. No result follows an `abort`. */
export function callOver(
  dial: Dial,
  address: string,
  path: string,
  request: Uint8Array,
  headers: readonly Field[],
  listener: CallListener,
): Pick<MessageStream, 'abort'> {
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
 * Serves unary calls on the simulated network. They have no deadline, because the router would compare it with the
 * real clock. Clients cancel their calls instead.
 *
 * @param forwarded true on the peer port
 */
export function serveCalls(path: string, handler: UnaryHandler, forwarded: boolean): StreamHandler {
  return (stream) => {
    let isDone = false
    let onCancel: (() => void) | undefined
    const respond = (last: Buffer, response: Uint8Array): void => {
      if (isDone) return
      isDone = true
      stream.send(pack(last, response))
      stream.end()
    }
    stream.listen({
      message(frame) {
        const [headers, request] = unpack(frame)
        handler({
          path,
          request,
          forwarded,
          deadline: Infinity,
          needsLeader: needsLeader(headers),
          get congested() {
            return isDone
          },
          respond: (response, last = OK_TRAILERS) => respond(last, concatParts(response)),
          fail: (reason) => respond(trailers(reason), NO_BYTES),
          onCancel: (run) => void (onCancel = run),
        })
      },
      ended() {},
      closed() {
        if (isDone) return
        isDone = true
        onCancel?.()
      },
    })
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
