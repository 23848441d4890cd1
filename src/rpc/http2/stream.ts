import { queueMicrotask } from '../../clock.ts'
import { ErrorCode, Flag, FrameType, MAX_FRAME_BYTES, uint32 } from './frames.ts'
import type { Headers } from './headers.ts'
import type { Sender, Sending, Sent } from './sending.ts'

/** Receives the events of a stream. None occurs during a call of the stream's own methods. */
export interface StreamListener {
  /** Response headers or trailers have arrived. */
  headers(headers: Headers): void
  /** Data has arrived: `bytes` from `from` up to `to`. They are valid only during the call. */
  data(bytes: Buffer, from: number, to: number): void
  /** A part of a DATA frame has arrived. */
  arriving?(): void
  /** `bytes` of the waiting data have been sent. */
  left?(bytes: number): void
  /** The other side has ended its half of the stream. */
  ended(): void
  /**
   * The stream is closed. Called at most once, as the last event.
   *
   * @param code the reason, an `ErrorCode`; undefined if both sides have ended the stream normally
   */
  closed(code: number | undefined): void
}

/** The connection of a stream. */
export interface StreamOwner {
  readonly sending: Sending
  /** Counts the bytes that wait to be sent on all streams without a backlog of their own. */
  readonly backlog: { add(bytes: number): void } | undefined
  /** Paused streams hold this many bytes more of the data that has arrived. */
  held(bytes: number): void
  /** The stream is closed. @param reset true if this side has reset it */
  forget(stream: Http2Stream, reset: boolean): void
}

/** The states of a stream (RFC 9113, section 5.1): `localEnded` is "half-closed (local)". */
type Stage = 'open' | 'localEnded' | 'remoteEnded' | 'closed'

/** A header block, or data, that waits to be sent. */
interface Piece {
  readonly type: number
  bytes: Uint8Array
  /** The memory at whose start the bytes lie, once more data has joined them. */
  room?: Buffer
  /** Ends this side's half of the stream. */
  readonly last: boolean
}

const NO_BYTES = new Uint8Array(0)

/** A frame with only a part of a message counts as progress if it has at least this many bytes. */
const WORTHWHILE_BYTES = 1024

/** A piece in memory counts this many bytes more than it has, because the objects around it take memory too. */
const PIECE_OVERHEAD = 256

/** A stream of a connection, from its first headers to its end. */
export class Http2Stream implements Sender {
  readonly id: number
  readonly #owner: StreamOwner
  readonly #sending: Sending
  /** The full window of this side, in bytes. */
  readonly #window: number
  #listener: StreamListener | undefined
  #stage: Stage = 'open'
  isOurs = false
  isIdle = false
  /** Counts the bytes that wait to be sent. Can be replaced until something is sent. */
  backlog: StreamOwner['backlog']
  /** The pieces that wait, the oldest first. */
  #queue: Piece[] = []
  /** The number of bytes of the first piece that have been sent. */
  #sent = 0
  /** The number of data bytes that wait. */
  #unsent = 0
  /** The numbers of data bytes that may be sent and received. */
  #sendable: number
  #receivable: number
  /** The number of bytes that were processed since the last WINDOW_UPDATE. */
  #consumed = 0
  /** The data that arrived while the stream was paused; undefined if it is not paused. */
  #held: Buffer[] | undefined
  /** The memory that this data takes, in bytes. */
  heldBytes = 0
  /** True if the other side has ended its half meanwhile. */
  #heldEnd = false
  /** The number of data bytes that must still arrive, if the request has a content-length. */
  #expected: number | undefined

  /** @param sendable the initial window of the other side, in bytes @param window that of this side */
  constructor(id: number, owner: StreamOwner, sendable: number, window: number) {
    this.id = id
    this.#owner = owner
    this.#sending = owner.sending
    this.backlog = owner.backlog
    this.#sendable = sendable
    this.#receivable = window
    this.#window = window
  }

  /** The number of data bytes that wait to be sent. */
  get unsentBytes(): number {
    return this.#unsent
  }

  /** Sets the listener. With undefined, events are dropped. */
  hear(listener: StreamListener | undefined): void {
    this.#listener = listener
  }

  get isWaiting(): boolean {
    return this.#queue.length > 0
  }

  // ---- sending ----

  /** Opens a stream of this side with an encoded header block. @param last the request has no data */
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

  /** Sends an encoded header block. @param last ends this side's half of the stream */
  headers(block: Uint8Array, last: boolean): void {
    if (!this.#maySpeak) return
    if (this.#queue.length > 0 || this.#sending.full) {
      this.#wait({ type: FrameType.Headers, bytes: block, last })
      return
    }
    this.#sending.headers(this.id, block, last)
    if (last) this.#endLocal()
  }

  /** Sends data that has two parts. The second must not change afterwards. */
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
    // The first part is copied, because its memory is used again.
    if (!this.#join(one)) this.#wait({ type: FrameType.Data, bytes: Uint8Array.from(one), last: false })
    if (!this.#join(other)) this.#wait({ type: FrameType.Data, bytes: other, last: false })
  }

  /** Writes the connection's frames to its socket now. Data that waits for a window or its turn still waits. */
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

  /** Closes the stream immediately. No event follows. @param code an `ErrorCode` */
  reset(code: number): void {
    if (this.#stage === 'closed') return
    if (!this.isIdle) this.#sending.write(FrameType.RstStream, 0, this.id, Uint8Array.of(0, 0, 0, code))
    this.#listener = undefined
    this.#close(code, { reset: !this.isIdle })
  }

  /** Stops processing data. The other side must stop sending when the window is used up. */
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

  /** Enlarges the other side's window. Returns false if it exceeds the largest window. */
  enlargeWindow(bytes: number): boolean {
    this.#sendable += bytes
    if (this.#sendable > 2 ** 31 - 1) return false
    if (this.#queue.length > 0) this.#sending.wait(this)
    return true
  }

  /** The request has begun. @param length its content-length */
  begun(length: string | undefined): void {
    if (length !== undefined) this.#expected = Number(length)
  }

  /** Returns an `ErrorCode` if headers are not allowed in this state. */
  receiveHeaders(headers: Headers, ended: boolean): number | undefined {
    if (!this.#mayListen) return ErrorCode.StreamClosed
    this.#listener?.headers(headers)
    return ended ? this.#endRemote() : undefined
  }

  /** Returns an `ErrorCode` if data is not allowed now. @param length the length of the payload with its padding */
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

  /** The stream was reset, or the connection was lost. @param code an `ErrorCode` */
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
   * Adds data to the last piece that waits, if both fit into a frame. Otherwise a reader that is behind would get two frames for each
   * small message, and fall further behind. Returns false if the data needs a piece of its own.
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

  /** Lets the other side send as many bytes again. Sends a WINDOW_UPDATE only when half the window has been used. */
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
    // A listener has paused the stream again. Nothing else has arrived meanwhile.
    if (this.#isPaused) this.#held = held
    else if (this.#heldEnd && this.#stage !== 'closed') this.#endRemote()
  }

  get #isPaused(): boolean {
    return this.#held !== undefined
  }

  #endLocal(): void {
    // No event may occur during a call of a method.
    if (this.#stage === 'remoteEnded') this.#close(undefined, { later: true })
    else {
      this.#stage = 'localEnded'
      if (!this.isOurs) queueMicrotask(() => this.#endRequest())
    }
  }

  /**
   * A complete answer ends the stream, even if the client has not finished the request. grpc-js keeps the stream open until it
   * receives RST_STREAM (section 8.1).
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
    // The listener may call methods of the stream. They do nothing any more.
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
    // The connection may close with its last stream. Until then, the listener can see whether it was lost.
    this.#owner.forget(this, reset)
  }
}
