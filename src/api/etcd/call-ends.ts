// These functions replace methods of a call instead of wrapping it, because a call also fails itself, at its deadline.
// This way the RPC layer needs no hooks, which every call would pay for.
import type { IncomingStream } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import type { UnaryCall } from '../../rpc/unary-call.ts'

/** Calls `end` with the gRPC status of the call. It may be called again, but only the first status counts. */
export function onCallEnd(call: UnaryCall, end: (code: number) => void): void {
  const [respond, fail] = [call.respond.bind(call), call.fail.bind(call)]
  const respondInSlices = call.respondInSlices?.bind(call)
  // A call has only one cancel listener.
  let cancelListener: (() => void) | undefined
  call.onCancel(() => {
    end(status.CANCELLED)
    cancelListener?.()
  })
  call.onCancel = (listener) => void (cancelListener = listener)
  call.respond = (response, trailers) => {
    end(status.OK)
    respond(response, trailers)
  }
  call.fail = (failure) => {
    end(failure.code)
    fail(failure)
  }
  if (respondInSlices !== undefined)
    call.respondInSlices = (length) => {
      const body = respondInSlices(length)
      return {
        write: (bytes) => body.write(bytes),
        end() {
          end(status.OK)
          body.end()
        },
      }
    }
}

/** Like `onCallEnd`, for a stream that has no listener yet. */
export function onStreamEnd(stream: IncomingStream, end: (code: number) => void): void {
  const [abort, listen] = [stream.abort.bind(stream), stream.listen.bind(stream)]
  stream.abort = () => {
    end(status.CANCELLED)
    abort()
  }
  stream.listen = (listener) => {
    const closed = listener.closed.bind(listener)
    listener.closed = (failure) => {
      end(failure?.code ?? status.OK)
      closed(failure)
    }
    listen(listener)
  }
}
