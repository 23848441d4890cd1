import { queueMicrotask } from '../../clock.ts'
import { ErrorCode, Flag, FrameType, MAX_FRAME_BYTES, uint32 } from './frames.ts'
import type { Headers } from './headers.ts'
import type { Sender, Sending, Sent } from './sending.ts'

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

/** The connection that a stream belongs to. */
export interface StreamOwner {
  readonly sending: Sending
  /** Tracks the queued bytes of all streams that have no backlog of their own. */
  readonly backlog: { add(bytes: number): void } | undefined
  /** Adjusts the total received data buffered by paused streams. */
  held(bytes: number): void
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
interface Piece {
  readonly type: number
  bytes: Uint8Array
  /** The buffer that backs `bytes`, once more data has been appended. */
  room?: Buffer
  /** Ends this side's half of the stream. */
  readonly last: boolean
}

const NO_BYTES = new Uint8Array(0)

/** A frame with only part of a message counts as progress if it has at least this many bytes. */
const WORTHWHILE_BYTES = 1024

/** Extra bytes counted per chunk in memory, for the objects that hold it. */
const PIECE_OVERHEAD = 256

/** An HTTP/2 stream, from its first headers until it closes. */
export class Http2Stream implements Sender {
  readonly id: number
  readonly #owner: StreamOwner
  readonly #sending: Sending
  /** This side's full window size, in bytes. */
  readonly #window: number
  #listener: StreamListener | undefined
  #stage: Stage = 'open'
  isOurs = false
  isIdle = false
  /** Tracks the queued bytes. Can be replaced until something is sent. */
  backlog: StreamOwner['backlog']
  /** Queued chunks, oldest first. */
  #queue: Piece[] = []
  /** The number of bytes of the first chunk already sent. */
  #sent = 0
  /** The number of queued data bytes. */
  #unsent = 0
  /** The number of data bytes that may currently be sent and received. */
  #sendable: number
  #receivable: number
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
  constructor(id: number, owner: StreamOwner, sendable: number, window: number) {
    this.id = id
    this.#owner = owner
    this.#sending = owner.sending
    this.backlog = owner.backlog
    this.#sendable = sendable
    this.#receivable = window
    this.#window = window
  }

  /** The number of data bytes waiting to be sent. */
  get unsentBytes(): number {
    return this.#unsent
  }

  /** Sets the listener. If it is undefined, events are dropped. */
  hear(listener: StreamListener | undefined): void {
    this.#listener = listener
  }

  get isWaiting(): boolean {
    return this.#queue.length > 0
  }

  // ---- sending ----

  /**
   * Opens the stream from this side with an encoded header block.
   *
   * @param last true if the request has no body
   */
  request(block: Uint8Array, last: boolean): void {
    this.isOurs = true
    if (this.#sending.begin()) {
      this.#sending.headers(this.id, block, last)
      if (last) this.#endLocal()
      return
    }
    this.isIdle = true
    this.#wait({ type: FrameType.Headers, bytes: block, last })
  }

  /**
   * Sends an encoded header block.
   *
   * @param last true to end this side's half of the stream
   */
  headers(block: Uint8Array, last: boolean): void {
    if (!this.#maySpeak) return
    if (this.#queue.length > 0 || this.#sending.full) {
      this.#wait({ type: FrameType.Headers, bytes: block, last })
      return
    }
    this.#sending.headers(this.id, block, last)
    if (last) this.#endLocal()
  }

  /** Sends data in two parts. The second must not be modified afterward. */
  data(one: Uint8Array, other: Uint8Array): void {
    if (!this.#maySpeak) return
    const length = one.length + other.length
    // Receivers count empty frames as a flood.
    if (length === 0) return
    const sending = this.#sending
    const fits = length <= MAX_FRAME_BYTES && length <= this.#sendable && length <= sending.sendable
    if (fits && this.#queue.length === 0 && !sending.full) {
      this.#sendable -= length
      sending.write(FrameType.Data, 0, this.id, one, other)
      sending.madeProgress()
      return
    }
    // Copy the first part, because the caller reuses its memory.
    if (!this.#join(one)) this.#wait({ type: FrameType.Data, bytes: Uint8Array.from(one), last: false })
    if (!this.#join(other)) this.#wait({ type: FrameType.Data, bytes: other, last: false })
  }

  /**
   * Writes the connection's frames to its socket now. Data that is waiting for a window or for its turn stays queued.
   */
  flush(): void {
    this.#sending.flush()
  }

  /** Ends this side's half of the stream. */
  end(): void {
    if (!this.#maySpeak) return
    if (this.#queue.length > 0 || this.#sending.full) {
      this.#wait({ type: FrameType.Data, bytes: NO_BYTES, last: true })
      return
    }
    this.#sending.write(FrameType.Data, Flag.EndStream, this.id, NO_BYTES)
    this.#endLocal()
  }

  /**
   * Closes the stream immediately. No further events are delivered.
   *
   * @param code an `ErrorCode`
   */
  reset(code: number): void {
    if (this.#stage === 'closed') return
    if (!this.isIdle) this.#sending.write(FrameType.RstStream, 0, this.id, Uint8Array.of(0, 0, 0, code))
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

  sendNext(): Sent {
    const piece = this.#queue[0]
    if (piece === undefined) return 'done'
    const sending = this.#sending
    if (piece.type === FrameType.Headers) {
      this.#shift(piece)
      this.isIdle = false
      sending.headers(this.id, piece.bytes, piece.last)
      if (piece.last) this.#endLocal()
      return 'sent'
    }
    const rest = piece.bytes.length - this.#sent
    // New settings can make a window negative.
    const length = Math.max(0, Math.min(rest, MAX_FRAME_BYTES, this.#sendable, sending.sendable))
    if (length === 0 && rest > 0) return this.#sendable <= 0 ? 'stream blocked' : 'connection blocked'
    const bytes = piece.bytes.subarray(this.#sent, this.#sent + length)
    this.#sent += length
    this.#unsent -= length
    this.#sendable -= length
    const isDone = this.#sent === piece.bytes.length
    if (isDone) this.#shift(piece)
    sending.write(FrameType.Data, isDone && piece.last ? Flag.EndStream : 0, this.id, bytes)
    // A client that opens the window by a few bytes at a time causes work without progress.
    if (isDone || length >= WORTHWHILE_BYTES) sending.madeProgress()
    this.backlog?.add(-length)
    if (isDone && piece.last) this.#endLocal()
    this.#listener?.left?.(length)
    return 'sent'
  }

  // ---- receiving ----

  /** Grows the send window. Returns false if it overflows. */
  enlargeWindow(bytes: number): boolean {
    this.#sendable += bytes
    if (this.#sendable > 2 ** 31 - 1) return false
    if (this.#queue.length > 0) this.#sending.wait(this)
    return true
  }

  /** Records the request's content-length, if it has one. */
  begun(length: string | undefined): void {
    if (length !== undefined) this.#expected = Number(length)
  }

  /** Returns an `ErrorCode` if headers are not allowed in this state. */
  receiveHeaders(headers: Headers, ended: boolean): number | undefined {
    if (!this.#mayListen) return ErrorCode.StreamClosed
    this.#listener?.headers(headers)
    return ended ? this.#endRemote() : undefined
  }

  /**
   * Returns an `ErrorCode` if data is not allowed now.
   *
   * @param length the payload length including padding
   */
  receiveData(bytes: Buffer, from: number, to: number, length: number, ended: boolean): number | undefined {
    this.#receivable -= length
    if (!this.#mayListen) return ErrorCode.StreamClosed
    if (this.#receivable < 0) return ErrorCode.FlowControlError
    if (this.#expected !== undefined) this.#expected -= to - from
    if (this.#held === undefined) {
      if (to > from) this.#listener?.data(bytes, from, to)
      this.#consume(length, ended)
    } else {
      this.#held.push(Buffer.from(bytes.subarray(from, to)))
      this.#hold(to - from + PIECE_OVERHEAD)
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
  broken(code: number): void {
    this.#close(code)
  }

  // ---- state ----

  get #maySpeak(): boolean {
    return this.#stage === 'open' || this.#stage === 'remoteEnded'
  }

  get #mayListen(): boolean {
    return (this.#stage === 'open' || this.#stage === 'localEnded') && !this.#heldEnd
  }

  #wait(piece: Piece): void {
    this.#queue.push(piece)
    if (piece.type === FrameType.Data) this.#unsent += piece.bytes.length
    this.backlog?.add(piece.bytes.length + PIECE_OVERHEAD)
    this.#sending.wait(this)
  }

  /**
   * Appends data to the last queued chunk, if both fit in one frame. Otherwise a slow reader would get two frames for
   * each small message, and fall further behind. Returns false if the data needs its own chunk.
   */
  #join(bytes: Uint8Array): boolean {
    if (bytes.length === 0) return true
    const piece = this.#queue.at(-1)
    if (piece?.type !== FrameType.Data || piece.last) return false
    const length = piece.bytes.length + bytes.length
    if (length > MAX_FRAME_BYTES) return false
    if (piece.room === undefined || piece.room.length < length) {
      piece.room = Buffer.allocUnsafe(Math.min(2 * length, MAX_FRAME_BYTES))
      piece.room.set(piece.bytes)
    }
    piece.room.set(bytes, piece.bytes.length)
    piece.bytes = piece.room.subarray(0, length)
    this.#unsent += bytes.length
    this.backlog?.add(bytes.length)
    return true
  }

  #shift({ type, bytes }: Piece): void {
    this.#queue.shift()
    this.#sent = 0
    this.backlog?.add(-PIECE_OVERHEAD - (type === FrameType.Headers ? bytes.length : 0))
  }

  /** Returns consumed bytes to the peer's window. Sends a WINDOW_UPDATE only once half the window has been used. */
  #consume(length: number, ended: boolean): void {
    this.#consumed += length
    if (ended || this.#consumed < this.#window / 2 || this.#stage === 'closed') return
    this.#sending.write(FrameType.WindowUpdate, 0, this.id, uint32(this.#consumed))
    this.#receivable += this.#consumed
    this.#consumed = 0
  }

  #hold(bytes: number): void {
    this.heldBytes += bytes
    this.#owner.held(bytes)
  }

  readonly #release = (): void => {
    const held = this.#held ?? []
    this.#held = undefined
    while (held.length > 0 && !this.#isPaused && this.#stage !== 'closed') {
      const bytes = held.shift()!
      this.#hold(-bytes.length - PIECE_OVERHEAD)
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
      if (!this.isOurs) queueMicrotask(() => this.#endRequest())
    }
  }

  /**
   * A complete response ends the stream, even if the client has not finished its request. grpc-js keeps the stream
   * open until it receives RST_STREAM (section 8.1).
   */
  #endRequest(): void {
    if (this.#stage !== 'localEnded') return
    this.#sending.write(FrameType.RstStream, 0, this.id, new Uint8Array(4))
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

  #close(code: number | undefined, { later = false, reset = false } = {}): void {
    if (this.#stage === 'closed') return
    this.#stage = 'closed'
    let waits = 0
    for (const { bytes } of this.#queue) waits += bytes.length + PIECE_OVERHEAD
    this.backlog?.add(this.#sent - waits)
    this.#queue = []
    this.#sent = 0
    this.#unsent = 0
    this.#sending.forget(this)
    if (this.heldBytes > 0) this.#hold(-this.heldBytes)
    const listener = this.#listener
    this.#listener = undefined
    if (later) queueMicrotask(() => listener?.closed(code))
    else listener?.closed(code)
    // Do this last: the connection may close with its last stream, and the listener must see whether it had been
    // lost.
    this.#owner.forget(this, reset)
  }
}
