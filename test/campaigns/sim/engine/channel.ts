import type { Dial, MessageStream } from '../../../../src/rpc/message-stream.ts'
import { status } from '../../../../src/rpc/status.ts'
import type { PeerChannel } from '../../../../src/services/peer-channels.ts'

/** A channel to a peer over the simulated network. */
export function simulatedChannel(dial: Dial, address: string): PeerChannel {
  const open = new Map<MessageStream, () => void>()
  return {
    address,
    stream(path, listener) {
      const stream = dial(address, path, {
        message: (bytes) => listener.message(bytes),
        left: (bytes) => listener.left?.(bytes),
        closed: (why) => open.delete(stream) && listener.closed(why),
      })
      open.set(stream, () => listener.closed({ code: status.UNAVAILABLE, details: 'the channel was closed' }))
      return stream
    },
    call() {
      throw new Error('the simulated network has no unary calls')
    },
    close() {
      for (const [stream, closed] of [...open]) {
        open.delete(stream)
        stream.abort()
        closed()
      }
    },
  }
}
