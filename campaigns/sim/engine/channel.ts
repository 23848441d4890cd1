import type { Field } from '../../../src/rpc/http2/hpack.ts'
import type { Dial, MessageStream, StreamStatus } from '../../../src/rpc/message-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import type { PeerChannel } from '../../../src/requests/peer-channels.ts'
import { callOver } from './unary.ts'

const CLOSED: StreamStatus = Object.freeze({ code: status.UNAVAILABLE, details: 'the channel was closed' })

/** A channel to a peer over the simulated network. */
export function simulatedChannel(
  dialWith: (headers?: readonly Field[]) => Dial,
  address: string,
): PeerChannel {
  /** Active streams and calls, each with a callback that reports its failure. */
  const open = new Map<Pick<MessageStream, 'abort'>, () => void>()
  return {
    address,
    stream(path, listener, headers) {
      const stream = dialWith(headers)(address, path, {
        message: (bytes) => listener.message(bytes),
        left: (bytes) => listener.left?.(bytes),
        closed: (reason) => open.delete(stream) && listener.closed(reason),
      })
      open.set(stream, () => listener.closed(CLOSED))
      return stream
    },
    call(path, request, _timeoutMs, listener, headers = []) {
      const call = callOver(dialWith(), address, path, request, headers, {
        succeeded: (response, trailers) => open.delete(call) && listener.succeeded(response, trailers),
        failed: (reason, trailers) => open.delete(call) && listener.failed(reason, trailers),
      })
      open.set(call, () => listener.failed(CLOSED, undefined))
      return { abort: () => open.delete(call) && call.abort() }
    },
    close() {
      for (const [stream, closed] of [...open]) {
        if (!open.delete(stream)) continue
        stream.abort()
        closed()
      }
    },
  }
}
