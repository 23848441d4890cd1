// The keepalive of grpc-js cannot be used. It falls silent on a slow link, where an acknowledgment waits behind data,
// and it destroys a connection that is finishing its calls after a GOAWAY. So our pings travel between its frames.
import { Flag, FRAME_HEADER_BYTES, FrameType } from '../http2/frames.ts'

const PING_BYTES = 8

export const PING_FRAME = Buffer.alloc(FRAME_HEADER_BYTES + PING_BYTES)
PING_FRAME.set([0, 0, PING_BYTES, FrameType.Ping])

/** Removes the acknowledgments of pings from the input, because Node's HTTP/2 rejects those that it did not request. */
export class AckFilter {
  /** True if the last chunk had a part of a message. */
  sawData = false
  /** The start of a frame header. */
  #held: Buffer = Buffer.alloc(0)
  /** The rest of the current frame, in bytes. */
  #remaining: number
  #isAck = false
  #isData = false

  /** @param prefaceBytes the length of what precedes the first frame */
  constructor(prefaceBytes: number) {
    this.#remaining = prefaceBytes
  }

  filter(chunk: Buffer): Buffer {
    const bytes = this.#held.length > 0 ? Buffer.concat([this.#held, chunk]) : chunk
    const kept: Buffer[] = []
    let [from, at] = [0, 0]
    this.sawData = false
    while (at < bytes.length) {
      if (this.#remaining === 0) {
        if (bytes.length - at < FRAME_HEADER_BYTES) break
        this.#remaining = FRAME_HEADER_BYTES + bytes.readUIntBE(at, 3)
        this.#isData = bytes[at + 3] === FrameType.Data
        this.#isAck = bytes[at + 3] === FrameType.Ping && (bytes[at + 4]! & Flag.Ack) !== 0
      }
      const length = Math.min(this.#remaining, bytes.length - at)
      if (this.#isAck) {
        kept.push(bytes.subarray(from, at))
        from = at + length
      }
      this.sawData ||= this.#isData
      this.#remaining -= length
      at += length
    }
    this.#held = bytes.subarray(at)
    const last = bytes.subarray(from, at)
    return kept.length === 0 ? last : Buffer.concat([...kept, last])
  }
}
