import type { Readable } from 'node:stream'
import { FRAME_HEADER_BYTES, FrameType, Setting } from '../http2/frames.ts'

const SETTING_BYTES = 6

/** Reports the limit on streams in a server's first frame, if it has one. grpc-js does not reveal it. */
export function readStreamLimit(input: Readable, report: (maxStreams: number) => void): void {
  let bytes: Buffer = Buffer.alloc(0)
  const onData = (chunk: Buffer): void => {
    bytes = Buffer.concat([bytes, chunk])
    if (bytes.length < FRAME_HEADER_BYTES) return
    const end = FRAME_HEADER_BYTES + (bytes[3] === FrameType.Settings ? bytes.readUIntBE(0, 3) : 0)
    if (bytes.length < end) return
    input.off('data', onData)
    for (let at = FRAME_HEADER_BYTES; at + SETTING_BYTES <= end; at += SETTING_BYTES)
      if (bytes.readUInt16BE(at) === Setting.MaxConcurrentStreams) report(bytes.readUInt32BE(at + 2))
  }
  input.on('data', onData)
}
