import {
  ConnectionError,
  ErrorCode,
  Flag,
  FrameType,
  MAX_FRAME_BYTES,
  MAX_WINDOW,
  Setting,
  FRAME_HEADER_BYTES,
} from './frames.ts'
import { Headers } from './headers.ts'
import type { ConnectionLimits, FloodLimit } from './limits.ts'
import { HeaderDecoder } from './hpack.ts'

/** Receives well-formed frames. Bytes are valid only during the call. */
export interface FrameHandler {
  /** @param length the payload length including padding, in bytes; 0 for all pieces of a frame but the first */
  data(stream: number, bytes: Buffer, from: number, to: number, length: number, ended: boolean): void
  /** @param isMalformed true if the frame makes the stream depend on itself, which is an error */
  headers(stream: number, headers: Headers, ended: boolean, isMalformed: boolean): void
  reset(stream: number, code: number): void
  /** The peer's initial window for each stream is `bytes`. Called at most once per SETTINGS frame. */
  initialWindow(bytes: number): void
  /** The peer allows this many concurrent streams. */
  maxStreams(count: number): void
  /** The peer's dynamic table holds at most `bytes` of headers. */
  headerTable(bytes: number): void
  /** Called after all settings in a SETTINGS frame have been reported. */
  settingsDone(): void
  settingsAcknowledged(): void
  ping(bytes: Uint8Array): void
  pong(): void
  /**
   * @param last the ID of the last stream that the peer processed
   * @param reason the peer's explanation
   */
  goAway(last: number, reason: string): void
  /** @param stream 0 for the connection */
  windowUpdate(stream: number, bytes: number): void
  /** The frame has an error that affects only this stream. */
  refuse(stream: number, code: number): void
}

/** Validates and decodes frames (RFC 9113, section 6). Throws ConnectionError if one is malformed. */
export class FrameParser {
  readonly #handler: FrameHandler
  readonly #flood: FloodLimit
  readonly #blocks: HeaderBlocks
  #hasSettings = false

  constructor(handler: FrameHandler, flood: FloodLimit, limits: ConnectionLimits) {
    this.#handler = handler
    this.#flood = flood
    this.#blocks = new HeaderBlocks(limits)
  }

  readonly onFrame = (
    type: number,
    flags: number,
    id: number,
    bytes: Buffer,
    from: number,
    to: number,
    length = to - from,
  ): void => {
    if (!this.#hasSettings) {
      if (type !== FrameType.Settings || has(flags, Flag.Ack))
        throw protocolError('the first frame is not SETTINGS')
      this.#hasSettings = true
    }
    if (this.#blocks.isOpen && (type !== FrameType.Continuation || id !== this.#blocks.stream)) {
      throw protocolError('header block interrupted by another frame')
    }
    switch (type) {
      case FrameType.Data:
        return this.#data(flags, id, bytes, from, to, length)
      case FrameType.Headers:
        return this.#headers(flags, id, bytes, from, to)
      case FrameType.Continuation:
        if (!this.#blocks.isOpen) throw protocolError('CONTINUATION without HEADERS')
        return this.#block(flags, bytes, from, to)
      case FrameType.Settings:
        return this.#settings(flags, id, bytes, from, to)
      case FrameType.WindowUpdate:
        assertLength('WINDOW_UPDATE', to - from, 4)
        this.#flood.add()
        return this.#handler.windowUpdate(id, bytes.readUInt32BE(from) & MAX_WINDOW)
      case FrameType.Ping:
        assertConnection('PING', id)
        assertLength('PING', to - from, 8)
        if (has(flags, Flag.Ack)) return this.#handler.pong()
        this.#flood.add()
        return this.#handler.ping(bytes.subarray(from, to))
      case FrameType.RstStream:
        assertStream('RST_STREAM', id)
        assertLength('RST_STREAM', to - from, 4)
        return this.#handler.reset(id, bytes.readUInt32BE(from))
      case FrameType.GoAway:
        assertConnection('GOAWAY', id)
        if (to - from < 8) throw new ConnectionError(ErrorCode.FrameSizeError, 'GOAWAY is too short')
        this.#flood.add()
        return this.#handler.goAway(
          bytes.readUInt32BE(from) & MAX_WINDOW,
          bytes.toString('utf8', from + 8, to),
        )
      case FrameType.Priority:
        return this.#priority(id, bytes, from, to)
      case FrameType.PushPromise:
        throw protocolError('server push is not allowed')
    }
    // Unknown frame types are ignored (section 5.5).
    this.#flood.add()
  }

  #data(flags: number, id: number, bytes: Buffer, from: number, to: number, length: number): void {
    assertStream('DATA', id)
    const ended = has(flags, Flag.EndStream)
    const [first, last] = has(flags, Flag.Padded) ? unpadded(bytes, from, to) : [from, to]
    if (first === last && !ended) this.#flood.add()
    this.#handler.data(id, bytes, first, last, length, ended)
  }

  #headers(flags: number, id: number, bytes: Buffer, from: number, to: number): void {
    assertStream('HEADERS', id)
    const [start, last] = has(flags, Flag.Padded) ? unpadded(bytes, from, to) : [from, to]
    let first = start
    let dependsOnItself = false
    if (has(flags, Flag.Priority)) {
      if (last - first < 5) throw new ConnectionError(ErrorCode.FrameSizeError, 'HEADERS is too short')
      dependsOnItself = (bytes.readUInt32BE(first) & MAX_WINDOW) === id
      first += 5
    }
    this.#blocks.begin(id, has(flags, Flag.EndStream), dependsOnItself)
    this.#block(flags, bytes, first, last)
  }

  /** Reads a header block fragment. Every block must be decoded, because later ones depend on it. */
  #block(flags: number, bytes: Buffer, from: number, to: number): void {
    const { stream, ended, isMalformed } = this.#blocks
    const headers = this.#blocks.add(has(flags, Flag.EndHeaders), bytes, from, to)
    if (headers !== undefined) this.#handler.headers(stream, headers, ended, isMalformed)
  }

  #settings(flags: number, id: number, bytes: Buffer, from: number, to: number): void {
    assertConnection('SETTINGS', id)
    const isAck = has(flags, Flag.Ack)
    if (isAck ? to > from : (to - from) % 6 !== 0) {
      throw new ConnectionError(ErrorCode.FrameSizeError, 'SETTINGS has an invalid length')
    }
    if (isAck) return this.#handler.settingsAcknowledged()
    this.#flood.add()
    // Report only the last window size: each change visits every open stream, and one frame could contain thousands.
    let window: number | undefined
    for (let at = from; at < to; at += 6) {
      const setting = bytes.readUInt16BE(at)
      const value = bytes.readUInt32BE(at + 2)
      this.#checkSetting(setting, value)
      if (setting === Setting.InitialWindowSize) window = value
      else if (setting === Setting.MaxConcurrentStreams) this.#handler.maxStreams(value)
      else if (setting === Setting.HeaderTableSize) this.#handler.headerTable(value)
    }
    if (window !== undefined) this.#handler.initialWindow(window)
    this.#handler.settingsDone()
  }

  /**
   * Validates a setting. MAX_FRAME_SIZE is otherwise ignored, because this side never sends frames above the default
   * size.
   */
  #checkSetting(setting: number, value: number): void {
    if (setting === Setting.EnablePush && value > 1) throw protocolError('ENABLE_PUSH is neither 0 nor 1')
    if (setting === Setting.MaxFrameSize && (value < MAX_FRAME_BYTES || value >= 2 ** 24)) {
      throw protocolError('MAX_FRAME_SIZE is out of range')
    }
    if (setting === Setting.InitialWindowSize && value > MAX_WINDOW) {
      throw new ConnectionError(ErrorCode.FlowControlError, 'INITIAL_WINDOW_SIZE is too large')
    }
  }

  #priority(id: number, bytes: Buffer, from: number, to: number): void {
    assertStream('PRIORITY', id)
    this.#flood.add()
    if (to - from !== 5) this.#handler.refuse(id, ErrorCode.FrameSizeError)
    else if ((bytes.readUInt32BE(from) & MAX_WINDOW) === id) this.#handler.refuse(id, ErrorCode.ProtocolError)
  }
}

function has(flags: number, flag: number): boolean {
  return (flags & flag) !== 0
}

function protocolError(message: string): ConnectionError {
  return new ConnectionError(ErrorCode.ProtocolError, message)
}

function assertLength(type: string, length: number, expected: number): void {
  if (length !== expected)
    throw new ConnectionError(ErrorCode.FrameSizeError, `${type} has an invalid length of ${length} bytes`)
}

function assertConnection(type: string, stream: number): void {
  if (stream !== 0) throw protocolError(`${type} must be sent on stream 0`)
}

function assertStream(type: string, stream: number): void {
  if (stream === 0) throw protocolError(`${type} must not be sent on stream 0`)
}

/** Returns the start and end of a padded frame's content. */
function unpadded(bytes: Buffer, from: number, to: number): [number, number] {
  const padding = bytes[from] ?? 0
  if (from === to || padding >= to - from) throw protocolError('the padding is longer than the frame')
  return [from + 1, to - padding]
}

/** Receives a frame whose payload spans `from` to `to` in `bytes`. The bytes are valid only during the call. */
type FrameCallback = (
  type: number,
  flags: number,
  stream: number,
  bytes: Buffer,
  from: number,
  to: number,
  length?: number,
) => void

/**
 * Splits received bytes into frames. A frame that arrives in a single chunk is not copied. Nor is DATA without padding:
 * each piece of it is reported as a frame of its own.
 */
export class FrameReader {
  readonly #onFrame: FrameCallback
  readonly #head = Buffer.alloc(FRAME_HEADER_BYTES)
  #headBytes = 0
  /** The payload of an incomplete frame, once its header is complete. */
  #payload: Buffer | undefined
  #payloadBytes = 0
  /** The bytes that are missing from an incomplete DATA frame whose pieces are reported. */
  #missingBytes = 0
  #stopped = false

  constructor(onFrame: FrameCallback) {
    this.#onFrame = onFrame
  }

  /** The stream ID of a partially received DATA frame with padding; 0 if there is none. */
  get arriving(): number {
    if (this.#payload === undefined || this.#head[3] !== FrameType.Data) return 0
    return this.#head.readUInt32BE(5) & 0x7fffffff
  }

  /** Ignores all further input. */
  stop(): void {
    this.#stopped = true
  }

  /** Reads the next chunk. Throws ConnectionError if a frame is too long, and propagates errors from `onFrame`. */
  read(chunk: Buffer): void {
    if (this.#stopped) return
    let at = this.#headBytes > 0 ? this.#readPartial(chunk, 0) : 0
    while (chunk.length - at >= FRAME_HEADER_BYTES && !this.#stopped) {
      const end = at + FRAME_HEADER_BYTES + lengthOf(chunk, at)
      if (end > chunk.length) break
      this.#emit(chunk, at, chunk, at + FRAME_HEADER_BYTES, end)
      at = end
    }
    if (at < chunk.length && !this.#stopped) this.#readPartial(chunk, at)
  }

  /** Starts or continues a frame that spans chunks. Returns the offset of the next one. */
  #readPartial(chunk: Buffer, from: number): number {
    const head = this.#head
    let at = from
    if (this.#headBytes < FRAME_HEADER_BYTES) {
      while (this.#headBytes < FRAME_HEADER_BYTES && at < chunk.length) head[this.#headBytes++] = chunk[at++]!
      if (this.#headBytes < FRAME_HEADER_BYTES) return at
      const length = lengthOf(head, 0)
      if (head[3] === FrameType.Data && !has(head[4]!, Flag.Padded)) this.#missingBytes = length
      else this.#payload = Buffer.allocUnsafe(length)
      this.#payloadBytes = 0
    }
    const payload = this.#payload
    if (payload === undefined) return this.#emitPiece(chunk, at)
    const copied = chunk.copy(payload, this.#payloadBytes, at)
    this.#payloadBytes += copied
    if (this.#payloadBytes < payload.length) return chunk.length
    this.#payload = undefined
    this.#headBytes = 0
    this.#emit(this.#head, 0, payload, 0, payload.length)
    return at + copied
  }

  #emitPiece(chunk: Buffer, from: number): number {
    const head = this.#head
    const to = Math.min(chunk.length, from + this.#missingBytes)
    // The first piece counts for the whole frame, so that flow control does not depend on where it was cut.
    const length = this.#missingBytes === lengthOf(head, 0) ? this.#missingBytes : 0
    this.#missingBytes -= to - from
    const isLast = this.#missingBytes === 0
    if (isLast) this.#headBytes = 0
    const stream = head.readUInt32BE(5) & 0x7fffffff
    if (isLast || to > from)
      this.#onFrame(FrameType.Data, isLast ? head[4]! : 0, stream, chunk, from, to, length)
    return to
  }

  #emit(head: Buffer, at: number, bytes: Buffer, from: number, to: number): void {
    this.#onFrame(head[at + 3]!, head[at + 4]!, head.readUInt32BE(at + 5) & 0x7fffffff, bytes, from, to)
  }
}

function lengthOf(head: Buffer, at: number): number {
  const length = (head[at]! << 16) | (head[at + 1]! << 8) | head[at + 2]!
  if (length <= MAX_FRAME_BYTES) return length
  throw new ConnectionError(ErrorCode.FrameSizeError, `a frame of ${length} bytes is too long`)
}

/** Extra bytes counted per header block fragment, for its memory overhead. This also bounds the number of fragments. */
const FRAGMENT_OVERHEAD = 256

/** Maximum size of a cached header block, in bytes. */
const MAX_CACHED_BLOCK_BYTES = 1024
/** Maximum number of cached header blocks. */
const MAX_CACHED_BLOCKS = 64

/**
 * Assembles and decodes a connection's header blocks. Clients send the same block many times, so decoded blocks are
 * cached by their bytes. What those bytes mean depends on the connection's dynamic table: after a change, the same
 * bytes could be another user's token. So every change to the table clears the cache.
 */
class HeaderBlocks {
  readonly #limits: ConnectionLimits
  readonly #decoder = new HeaderDecoder()
  readonly #cache = new Map<string, Headers>()
  #cacheVersion = 0
  #fragments: Buffer[] = []
  #bytes = 0
  /** True while a block is incomplete. */
  isOpen = false
  /** The stream that the block belongs to. */
  stream = 0
  /** True if the stream ends with the block. */
  ended = false
  /** True if the frame had an error that affects only the stream. */
  isMalformed = false

  constructor(limits: ConnectionLimits) {
    this.#limits = limits
  }

  begin(stream: number, ended: boolean, isMalformed: boolean): void {
    this.isOpen = true
    this.stream = stream
    this.ended = ended
    this.isMalformed = isMalformed
  }

  /**
   * Adds a fragment. Returns the headers if the block is `complete`. Throws ConnectionError if it is malformed or too
   * long.
   */
  add(complete: boolean, bytes: Buffer, from: number, to: number): Headers | undefined {
    const { sentHeaderBytes } = this.#limits
    this.#bytes += to - from + FRAGMENT_OVERHEAD
    if (this.#bytes > sentHeaderBytes) {
      const message = `header block exceeds ${sentHeaderBytes} bytes`
      throw new ConnectionError(ErrorCode.EnhanceYourCalm, message)
    }
    if (!complete) {
      this.#fragments.push(Buffer.from(bytes.subarray(from, to)))
      return undefined
    }
    this.isOpen = false
    this.#bytes = 0
    if (this.#fragments.length === 0) return this.#headersOf(bytes, from, to)
    const block = Buffer.concat([...this.#fragments, bytes.subarray(from, to)])
    this.#fragments = []
    return this.#headersOf(block, 0, block.length)
  }

  #headersOf(bytes: Buffer, from: number, to: number): Headers {
    const decoder = this.#decoder
    const { headerBytes } = this.#limits
    if (to - from > MAX_CACHED_BLOCK_BYTES) return new Headers(decoder.decode(bytes, from, to, headerBytes))
    if (this.#cacheVersion !== decoder.changes) {
      this.#cache.clear()
      this.#cacheVersion = decoder.changes
    }
    const cacheKey = bytes.toString('latin1', from, to)
    const cached = this.#cache.get(cacheKey)
    if (cached !== undefined) return cached
    const headers = new Headers(decoder.decode(bytes, from, to, headerBytes))
    // One-off blocks must not crowd out repeated ones.
    if (this.#cache.size === MAX_CACHED_BLOCKS) this.#cache.clear()
    if (this.#cacheVersion === decoder.changes) this.#cache.set(cacheKey, headers)
    return headers
  }
}
