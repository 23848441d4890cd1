import { queueMicrotask } from '../../common/clock.ts'
import { ErrorCode, Flag, FrameType, MAX_FRAME_BYTES, uint32 } from './frames.ts'
import type { Headers } from './headers.ts'
import type { Sender, SendQueue, SendResult } from './send-queue.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import { SHARED_BYTES } from '../../wire/encoding/vector-writer.ts'

/** Receives a stream's events. They are never delivered synchronously from the stream's own methods. */
export interface StreamListener {
  /** Response headers or trailers have arrived. */
  headers(headers: Headers): void
  /** Data has arrived, between `from` and `to` in `bytes`. It is valid only during the call. */
  data(bytes: Buffer, from: number, to: number): void
  /** Part of a DATA frame has arrived. */
  arriving?(): void
  /** `bytes` of queued data have been sent. */
  left?(bytes: number): void
  /** The peer has ended its half of the stream. */
  ended(): void
  /**
   * The stream is closed. Called at most once, as the last event.
   *
   * @param code the reason, an `ErrorCode`; undefined if both sides ended the stream normally
   */
  closed(code: number | undefined): void
}

/** What a call needs of its stream, on either stack. */
export type CallStream = Pick<
  Http2Stream,
  | 'backlog'
  | 'data'
  | 'end'
  | 'flush'
  | 'flushIfLast'
  | 'headers'
  | 'isDisconnected'
  | 'isOpenEnded'
  | 'listen'
  | 'pause'
  | 'reset'
  | 'resume'
  | 'unsentBytes'
>

/** The connection that a stream belongs to. */
export interface StreamOwner {
  readonly sendQueue: SendQueue
  /** The size that each stream's receive window should have. */
  readonly window: { readonly bytes: number }
  readonly hasStreams: boolean
  readonly isClosed: boolean
  /** Tracks the queued bytes of all streams that have no backlog of their own. */
  readonly backlog: { add(bytes: number): void } | undefined
  /** Adjusts the total received data buffered by paused streams. */
  addHeldBytes(bytes: number): void
  /**
   * Removes a closed stream.
   *
   * @param reset true if this side reset it
   */
  forget(stream: Http2Stream, reset: boolean): void
}

/** The states of a stream (RFC 9113, section 5.1): `localEnded` is "half-closed (local)". */
type Stage = 'open' | 'localEnded' | 'remoteEnded' | 'closed'

/** A queued header block or chunk of data. */
interface QueuedChunk {
  readonly type: number
  bytes: Uint8Array
  /** The buffer that backs `bytes`, once more data has been appended. */
  buffer?: Buffer
  /** Ends this side's half of the stream. */
  readonly last: boolean
}

/** A frame with only part of a message counts as progress if it has at least this many bytes. */
const MIN_PROGRESS_BYTES = 1024

/** A window is replenished once half of it has been used, or this many bytes. */
export const MAX_UPDATE_BYTES = 256 * 1024

/** Extra bytes counted per chunk in memory, for the objects that hold it. */
const CHUNK_OVERHEAD = 256

/** An HTTP/2 stream, from its first headers until it closes. */
export class Http2Stream implements Sender {
  readonly id: number
  readonly #owner: StreamOwner
  readonly #sendQueue: SendQueue
  /** This side's full window size, in bytes. */
  #windowSize: number
  #listener: StreamListener | undefined
  #stage: Stage = 'open'
  isLocallyOpened = false
  isIdle = false
  /** True if it lasts for as long as the client likes. */
  isOpenEnded = false
  /** Tracks the queued bytes. Can be replaced until something is sent. */
  backlog: StreamOwner['backlog']
  /** Queued chunks, oldest first. */
  #queue: QueuedChunk[] = []
  /** The number of bytes of the first chunk already sent. */
  #sent = 0
  /** The number of queued data bytes. */
  #unsent = 0
  /** The number of data bytes that may currently be sent and received. */
  #sendWindow: number
  #receiveWindow: number
  /** The number of bytes processed since the last WINDOW_UPDATE. */
  #consumed = 0
  /** Data received while the stream is paused; undefined if it is not paused. */
  #held: Buffer[] | undefined
  /** Memory used by that data, in bytes. */
  heldBytes = 0
  /** True if the peer ended its half while the stream was paused. */
  #heldEnd = false
  /** The number of data bytes still expected, if the request has a content-length. */
  #expected: number | undefined

  /**
   * @param sendWindow the peer's initial window, in bytes
   * @param window this side's window, in bytes
   */
  constructor(id: number, owner: StreamOwner, sendWindow: number, window: number) {
    this.id = id
    this.#owner = owner
    this.#sendQueue = owner.sendQueue
    this.backlog = owner.backlog
    this.#sendWindow = sendWindow
    this.#receiveWindow = window
    this.#windowSize = window
  }

  /** The number of data bytes waiting to be sent. */
  get unsentBytes(): number {
    return this.#unsent
  }

  /** Sets the listener. If it is undefined, events are dropped. */
  listen(listener: StreamListener | undefined): void {
    this.#listener = listener
  }

  /** True once the whole connection has ended. */
  get isDisconnected(): boolean {
    return this.#owner.isClosed
  }

  get hasQueued(): boolean {
    return this.#queue.length > 0
  }

  // ---- sending ----

  /**
   * Opens the stream from this side with an encoded header block.
   *
   * @param last true if the request has no body
   */
  request(block: Uint8Array, last: boolean): void {
    this.isLocallyOpened = true
    if (this.#sendQueue.tryOpenStream()) {
      this.#sendQueue.headers(this.id, block, last)
      if (last) this.#endLocal()
      return
    }
    this.isIdle = true
    this.#enqueue({ type: FrameType.Headers, bytes: block, last })
  }

  /**
   * Sends an encoded header block.
   *
   * @param last true to end this side's half of the stream
   */
  headers(block: Uint8Array, last: boolean): void {
    if (!this.#canSend) return
    if (this.#queue.length > 0 || this.#sendQueue.full) {
      this.#enqueue({ type: FrameType.Headers, bytes: block, last })
      return
    }
    this.#sendQueue.headers(this.id, block, last)
    if (last) this.#endLocal()
  }

  /** Sends data in two parts. The second must not be modified afterward. */
  data(first: Uint8Array, second: Uint8Array): void {
    if (!this.#canSend) return
    const length = first.length + second.length
    // Receivers count empty frames as a flood.
    if (length === 0) return
    const sendQueue = this.#sendQueue
    const fits = length <= MAX_FRAME_BYTES && length <= this.#sendWindow && length <= sendQueue.sendWindow
    if (fits && this.#queue.length === 0 && !sendQueue.full) {
      this.#sendWindow -= length
      sendQueue.write(FrameType.Data, 0, this.id, first, second)
      sendQueue.madeProgress()
      return
    }
    // Copy the first part, because the caller reuses its memory.
    if (!this.#tryAppend(first))
      this.#enqueue({ type: FrameType.Data, bytes: new Uint8Array(first), last: false })
    if (!this.#tryAppend(second)) this.#enqueue({ type: FrameType.Data, bytes: second, last: false })
  }

  /**
   * Writes the connection's frames to its socket now. Data that is waiting for a window or for its turn stays queued.
   */
  flush(): void {
    this.#sendQueue.flush()
  }

  /** Like `flush`, if this was the connection's last stream, so that no other response could share the write. */
  flushIfLast(): void {
    if (!this.#owner.hasStreams) this.#sendQueue.flush()
  }

  /** Ends this side's half of the stream. */
  end(): void {
    if (!this.#canSend) return
    if (this.#queue.length > 0 || this.#sendQueue.full) {
      this.#enqueue({ type: FrameType.Data, bytes: NO_BYTES, last: true })
      return
    }
    this.#sendQueue.write(FrameType.Data, Flag.EndStream, this.id, NO_BYTES)
    this.#endLocal()
  }

  /**
   * Closes the stream immediately. No further events are delivered.
   *
   * @param code an `ErrorCode`
   */
  reset(code: number): void {
    if (this.#stage === 'closed') return
    if (!this.isIdle) this.#sendQueue.write(FrameType.RstStream, 0, this.id, Uint8Array.of(0, 0, 0, code))
    this.#listener = undefined
    this.#close(code, { reset: !this.isIdle })
  }

  /** Stops processing data. The peer must stop sending once the window is exhausted. */
  pause(): void {
    this.#held ??= []
  }

  resume(): void {
    if (this.#held !== undefined) queueMicrotask(this.#release)
  }

  sendNext(): SendResult {
    const chunk = this.#queue[0]
    if (chunk === undefined) return 'done'
    const sendQueue = this.#sendQueue
    if (chunk.type === FrameType.Headers) {
      this.#shift(chunk)
      this.isIdle = false
      sendQueue.headers(this.id, chunk.bytes, chunk.last)
      if (chunk.last) this.#endLocal()
      return 'sent'
    }
    const rest = chunk.bytes.length - this.#sent
    // New settings can make a window negative.
    const length = Math.max(0, Math.min(rest, MAX_FRAME_BYTES, this.#sendWindow, sendQueue.sendWindow))
    if (length === 0 && rest > 0) return this.#sendWindow <= 0 ? 'stream blocked' : 'connection blocked'
    const bytes = chunk.bytes.subarray(this.#sent, this.#sent + length)
    this.#sent += length
    this.#unsent -= length
    this.#sendWindow -= length
    const isDone = this.#sent === chunk.bytes.length
    if (isDone) this.#shift(chunk)
    sendQueue.write(FrameType.Data, isDone && chunk.last ? Flag.EndStream : 0, this.id, bytes)
    // A client that opens the window by a few bytes at a time causes work without progress.
    if (isDone || length >= MIN_PROGRESS_BYTES) sendQueue.madeProgress()
    this.backlog?.add(-length)
    if (isDone && chunk.last) this.#endLocal()
    this.#listener?.left?.(length)
    return 'sent'
  }

  // ---- receiving ----

  /** Grows the send window. Returns false if it overflows. */
  enlargeWindow(bytes: number): boolean {
    this.#sendWindow += bytes
    if (this.#sendWindow > 2 ** 31 - 1) return false
    if (this.#queue.length > 0) this.#sendQueue.enqueue(this)
    return true
  }

  /** Records the request's content-length, if it has one. */
  setContentLength(length: string | undefined): void {
    if (length !== undefined) this.#expected = Number(length)
  }

  /** Returns an `ErrorCode` if headers are not allowed in this state. */
  receiveHeaders(headers: Headers, ended: boolean): number | undefined {
    if (!this.#canReceive) return ErrorCode.StreamClosed
    this.#listener?.headers(headers)
    return ended ? this.#endRemote() : undefined
  }

  /**
   * Returns an `ErrorCode` if data is not allowed now.
   *
   * @param length the payload length including padding
   */
  receiveData(bytes: Buffer, from: number, to: number, length: number, ended: boolean): number | undefined {
    this.#receiveWindow -= length
    if (!this.#canReceive) return ErrorCode.StreamClosed
    if (this.#receiveWindow < 0) return ErrorCode.FlowControlError
    if (this.#expected !== undefined) this.#expected -= to - from
    if (this.#held === undefined) {
      if (to > from) this.#listener?.data(bytes, from, to)
      this.#consume(length, ended)
    } else {
      this.#held.push(Buffer.from(bytes.subarray(from, to)))
      this.#hold(to - from + CHUNK_OVERHEAD)
      this.#consumed += length - (to - from)
    }
    return ended ? this.#endRemote() : undefined
  }

  /** Returns an `ErrorCode` if the data does not match the content-length. */
  receiveEnd(): number | undefined {
    return this.#endRemote()
  }

  arriving(): void {
    if (this.#held === undefined) this.#listener?.arriving?.()
  }

  /**
   * Closes the stream because it was reset or the connection was lost.
   *
   * @param code an `ErrorCode`
   */
  abort(code: number): void {
    this.#close(code)
  }

  // ---- state ----

  get #canSend(): boolean {
    return this.#stage === 'open' || this.#stage === 'remoteEnded'
  }

  get #canReceive(): boolean {
    return (this.#stage === 'open' || this.#stage === 'localEnded') && !this.#heldEnd
  }

  #enqueue(chunk: QueuedChunk): void {
    this.#queue.push(chunk)
    if (chunk.type === FrameType.Data) this.#unsent += chunk.bytes.length
    this.backlog?.add(chunk.bytes.length + CHUNK_OVERHEAD)
    this.#sendQueue.enqueue(this)
  }

  /**
   * Appends data to the last queued chunk, if both are small. Otherwise a slow reader would get two frames for
   * each small message, and fall further behind. Returns false if the data needs its own chunk.
   */
  #tryAppend(bytes: Uint8Array): boolean {
    if (bytes.length === 0) return true
    const chunk = this.#queue.at(-1)
    if (chunk?.type !== FrameType.Data || chunk.last) return false
    const length = chunk.bytes.length + bytes.length
    if (length > MAX_FRAME_BYTES || bytes.length >= SHARED_BYTES) return false
    if (chunk.buffer === undefined && chunk.bytes.length >= SHARED_BYTES) return false
    if (chunk.buffer === undefined || chunk.buffer.length < length) {
      // The peer may never read it, and a view would keep a whole pool, which no backlog counts.
      chunk.buffer = Buffer.allocUnsafeSlow(Math.min(2 * length, MAX_FRAME_BYTES))
      chunk.buffer.set(chunk.bytes)
    }
    chunk.buffer.set(bytes, chunk.bytes.length)
    chunk.bytes = chunk.buffer.subarray(0, length)
    this.#unsent += bytes.length
    this.backlog?.add(bytes.length)
    return true
  }

  #shift({ type, bytes }: QueuedChunk): void {
    this.#queue.shift()
    this.#sent = 0
    this.backlog?.add(-CHUNK_OVERHEAD - (type === FrameType.Headers ? bytes.length : 0))
  }

  /** Returns consumed bytes to the peer's window: more if it should grow, and fewer if it should shrink. */
  #consume(length: number, ended: boolean): void {
    this.#consumed += length
    if (ended || this.#stage === 'closed') return
    if (this.#consumed < Math.min(this.#windowSize / 2, MAX_UPDATE_BYTES)) return
    this.#windowSize -= this.#consumed
    this.#consumed = 0
    const increment = this.#owner.window.bytes - this.#windowSize
    if (increment <= 0) return
    this.#sendQueue.write(FrameType.WindowUpdate, 0, this.id, uint32(increment))
    this.#receiveWindow += increment
    this.#windowSize += increment
  }

  #hold(bytes: number): void {
    this.heldBytes += bytes
    this.#owner.addHeldBytes(bytes)
  }

  readonly #release = (): void => {
    const held = this.#held ?? []
    this.#held = undefined
    while (held.length > 0 && !this.#isPaused && this.#stage !== 'closed') {
      const bytes = held.shift()!
      this.#hold(-bytes.length - CHUNK_OVERHEAD)
      this.#listener?.data(bytes, 0, bytes.length)
      this.#consume(bytes.length, this.#heldEnd)
    }
    // The listener paused the stream again. Nothing else has arrived in the meantime.
    if (this.#isPaused) this.#held = held
    else if (this.#heldEnd && this.#stage !== 'closed') this.#endRemote()
  }

  get #isPaused(): boolean {
    return this.#held !== undefined
  }

  #endLocal(): void {
    // Events must not be delivered synchronously from a method.
    if (this.#stage === 'remoteEnded') this.#close(undefined, { later: true })
    else {
      this.#stage = 'localEnded'
      if (!this.isLocallyOpened) queueMicrotask(() => this.#endRequest())
    }
  }

  /**
   * A complete response ends the stream, even if the client has not finished its request. grpc-js keeps the stream
   * open until it receives RST_STREAM (section 8.1).
   */
  #endRequest(): void {
    if (this.#stage !== 'localEnded') return
    this.#sendQueue.write(FrameType.RstStream, 0, this.id, new Uint8Array(4))
    this.#close(undefined, { reset: true })
  }

  #endRemote(): number | undefined {
    if (this.#expected !== undefined && this.#expected !== 0) return ErrorCode.ProtocolError
    if (this.#held !== undefined) {
      this.#heldEnd = true
      return undefined
    }
    const listener = this.#listener
    if (this.#stage === 'open') {
      this.#stage = 'remoteEnded'
      listener?.ended()
      return undefined
    }
    // Close first: the listener may call the stream's methods, which are then no-ops.
    this.#listener = undefined
    this.#close(undefined)
    listener?.ended()
    listener?.closed(undefined)
    return undefined
  }

  #close(code: number | undefined, { later: deferred = false, reset = false } = {}): void {
    if (this.#stage === 'closed') return
    this.#stage = 'closed'
    let queuedBytes = 0
    for (const { bytes } of this.#queue) queuedBytes += bytes.length + CHUNK_OVERHEAD
    this.backlog?.add(this.#sent - queuedBytes)
    this.#queue = []
    this.#sent = 0
    this.#unsent = 0
    this.#sendQueue.forget(this)
    if (this.heldBytes > 0) this.#hold(-this.heldBytes)
    const listener = this.#listener
    this.#listener = undefined
    if (deferred) queueMicrotask(() => listener?.closed(code))
    else listener?.closed(code)
    // Do this last: the connection may close with its last stream, and the listener must see whether it had been
    // lost.
    this.#owner.forget(this, reset)
  }
}
