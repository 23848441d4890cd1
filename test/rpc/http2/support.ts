import { Duplex } from 'node:stream'
import { Connection, type ConnectionOptions } from '../../../src/rpc/http2/connection.ts'
import {
  encodeSettings,
  ErrorCode,
  FrameType,
  FRAME_HEADER_BYTES,
  PREFACE,
} from '../../../src/rpc/http2/frames.ts'
import type { Headers } from '../../../src/rpc/http2/headers.ts'
import { encodeHeaders } from '../../../src/rpc/http2/hpack.ts'
import type { Http2Stream, StreamListener } from '../../../src/rpc/http2/stream.ts'

/** A frame as written by the other side. */
export interface Frame {
  readonly type: number
  readonly flags: number
  readonly stream: number
  readonly payload: Buffer
}

/** Encodes a frame. */
export function frame(
  type: number,
  flags: number,
  stream: number,
  payload: Uint8Array = Buffer.alloc(0),
): Buffer {
  const head = Buffer.alloc(FRAME_HEADER_BYTES)
  head.writeUIntBE(payload.length, 0, 3)
  head[3] = type
  head[4] = flags
  head.writeUInt32BE(stream, 5)
  return Buffer.concat([head, payload])
}

/** Splits bytes into frames. Throws if the last frame is incomplete. */
export function framesOf(bytes: Buffer): Frame[] {
  const frames: Frame[] = []
  for (let at = 0; at < bytes.length;) {
    const end = at + FRAME_HEADER_BYTES + bytes.readUIntBE(at, 3)
    if (end > bytes.length) throw new Error('a frame is cut off')
    const payload = bytes.subarray(at + FRAME_HEADER_BYTES, end)
    frames.push({ type: bytes[at + 3]!, flags: bytes[at + 4]!, stream: bytes.readUInt32BE(at + 5), payload })
    at = end
  }
  return frames
}

/** Encodes 32-bit integers. */
export function uint32(...values: number[]): Buffer {
  const bytes = Buffer.alloc(4 * values.length)
  for (const [at, value] of values.entries()) bytes.writeUInt32BE(value, 4 * at)
  return bytes
}

/** The payload of a SETTINGS frame. */
export function settings(...pairs: [setting: number, value: number][]): Buffer {
  return encodeSettings(pairs)
}

/** The header block of a request. */
export const REQUEST: Buffer = encodeHeaders([
  [':method', 'POST'],
  [':scheme', 'http'],
  [':path', '/service/method'],
])

/** The first bytes that a client sends. */
export const GREETING: Buffer = Buffer.concat([PREFACE, frame(FrameType.Settings, 0, 0)])

/** An in-memory socket that records writes. While it is `stuck`, the other side reads nothing. */
export class MemorySocket extends Duplex {
  readonly #written: Buffer[] = []
  #stuck: (() => void) | undefined
  stuck = false

  /** Everything that was written. */
  get written(): Buffer {
    return Buffer.concat(this.#written)
  }

  get frames(): Frame[] {
    return framesOf(this.written)
  }

  /** Lets the other side read one write while the socket is stuck. */
  takeOne(): void {
    const done = this.#stuck
    this.#stuck = undefined
    done?.()
  }

  /** Lets the other side read everything again. */
  unstick(): void {
    this.stuck = false
    this.takeOne()
  }

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.#written.push(Buffer.from(chunk))
    if (this.stuck) this.#stuck = done
    else done()
  }
}

/** Records the events on one side of a stream. */
export class StreamRecorder implements StreamListener {
  readonly events: string[] = []

  headers(headers: Headers): void {
    this.events.push(`headers ${headers.fields.join()}`)
  }

  /** Merges consecutive data into one event, so that chunk boundaries do not matter. */
  data(bytes: Buffer, from: number, to: number): void {
    const text = bytes.toString('latin1', from, to)
    if (this.events.at(-1)?.startsWith('data ')) this.events.push(this.events.pop() + text)
    else this.events.push(`data ${text}`)
  }

  ended(): void {
    this.events.push('ended')
  }

  closed(code: number | undefined): void {
    this.events.push(`closed ${code}`)
  }
}

/** A stream's request and events, as seen by the server. */
export class RequestRecorder extends StreamRecorder {
  readonly stream: Http2Stream
  readonly request: Headers

  constructor(stream: Http2Stream, request: Headers) {
    super()
    this.stream = stream
    this.request = request
  }
}

/** The server side of a connection, which the test writes to directly. */
export class Accepted {
  readonly socket = new MemorySocket()
  readonly streams: RequestRecorder[] = []
  readonly connection: Connection

  /** @param onRequest called as each request starts */
  constructor(options: ConnectionOptions = {}, onRequest?: (heard: RequestRecorder) => void) {
    const listener = {
      closed: () => {},
      requested: (stream: Http2Stream, headers: Headers) => {
        const one = new RequestRecorder(stream, headers)
        this.streams.push(one)
        onRequest?.(one)
        return one
      },
    }
    this.connection = Connection.accept(this.socket, listener, options)
  }

  get isClosed(): boolean {
    return this.connection.isClosed
  }

  /** Feeds in bytes as if they came from the socket. */
  receive(...chunks: Uint8Array[]): void {
    this.connection.receive(Buffer.concat(chunks))
  }

  /** The error code name and message sent in GOAWAY. Undefined while the connection is open. */
  get goodbye(): string | undefined {
    const last = this.socket.frames.find(({ type }) => type === FrameType.GoAway)
    if (last === undefined) return undefined
    return `${codeName(last.payload.readUInt32BE(4))}: ${last.payload.toString('utf8', 8)}`
  }
}

/** The name of an `ErrorCode`. */
export function codeName(code: number): string {
  return Object.entries(ErrorCode).find(([, value]) => value === code)?.[0] ?? String(code)
}

/** Runs everything that is due in this turn of the event loop. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}
