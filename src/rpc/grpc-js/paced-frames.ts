import { type Readable, Transform } from 'node:stream'
import { FRAME_HEADER_BYTES, FrameType } from '../http2/frames.ts'

const MAY_END_CALL: ReadonlySet<number> = new Set([FrameType.Headers, FrameType.RstStream, FrameType.GoAway])

/**
 * Returns a server's bytes, with a turn of the event loop between data and a frame that may end a call. When a call
 * fails, a grpc-js client drops the messages that it has not delivered yet, and the last one often has the reason.
 */
export function pacedFrames(socket: Readable): Readable {
  const header = Buffer.alloc(FRAME_HEADER_BYTES)
  let headerBytes = 0
  let payloadLeft = 0
  let hasPassedData = false

  const pass = (bytes: Buffer, done: () => void): void => {
    for (let at = 0; at < bytes.length;) {
      const start = at + Math.min(payloadLeft, bytes.length - at)
      payloadLeft -= start - at
      at = start + bytes.copy(header, headerBytes, start)
      headerBytes += at - start
      if (headerBytes < FRAME_HEADER_BYTES) break
      const type = header.readUInt8(3)
      if (hasPassedData && MAY_END_CALL.has(type)) {
        hasPassedData = false
        headerBytes -= at - start
        if (start > 0) paced.push(bytes.subarray(0, start))
        return void setImmediate(pass, bytes.subarray(start), done)
      }
      hasPassedData ||= type === FrameType.Data
      headerBytes = 0
      payloadLeft = header.readUIntBE(0, 3)
    }
    paced.push(bytes)
    done()
  }

  const paced = new Transform({ transform: (bytes: Buffer, _encoding, done) => pass(bytes, done) })
  return socket
    .on('close', () => paced.end())
    .pipe(paced, { end: false })
    .on('error', () => {})
}
